"""Reads the signals of many objects from Prometheus and assesses their health."""
