"""Reads recorded loads and generates synthetic ones."""
