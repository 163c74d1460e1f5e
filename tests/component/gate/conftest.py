"""Fixtures for all tests of the gate."""

import logging

import pytest
from aiohttp import http_writer


@pytest.fixture(autouse=True)
def _process_settings(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give a gate in this process the log level of its command, and undo its changes to aiohttp afterwards."""
    for name in ("agentscaler_gate", "agentscaler_runtime"):
        caplog.set_level(logging.INFO, name)
    monkeypatch.setattr(http_writer, "_serialize_headers", http_writer._serialize_headers)
    monkeypatch.setattr(logging.getLogger("aiohttp.server"), "filters", [])
    # A sample reads the socket table of the whole machine, which is too slow for every virtual second.
    monkeypatch.setattr("agentscaler_gate.inbound.bypass.SAMPLE_SECONDS", 3600.0)
