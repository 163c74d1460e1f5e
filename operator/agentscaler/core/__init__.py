"""The decision core. It is pure: it reads no clock, performs no I/O and depends on no framework."""
