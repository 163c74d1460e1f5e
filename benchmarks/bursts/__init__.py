"""Bursts, hangs and slow pods in the simulator, beside another commit."""
