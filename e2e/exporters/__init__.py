"""Tests of exporter recognition with the real libraries."""
