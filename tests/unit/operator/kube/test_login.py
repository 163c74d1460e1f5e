"""How long kopf keeps using its credentials."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest
from kopf._cogs.structs.credentials import Vault
from kubernetes import client

from agentscaler.kube.watch.kopf_session import Session
from agentscaler.kube.watch.login import LOGIN_SECONDS, login


async def test_rotated_token_is_used_within_minutes(monkeypatch: pytest.MonkeyPatch) -> None:
    configuration = client.Configuration(host="https://127.0.0.1:1")
    file = ["bearer first"]
    hook = lambda its: its.api_key.update(BearerToken=file[0])  # noqa: E731
    monkeypatch.setattr(configuration, "refresh_api_key_hook", hook)
    now = time.time()
    first = login(configuration)
    assert first == login(configuration) or time.time() // LOGIN_SECONDS != now // LOGIN_SECONDS
    assert first.expiration is not None
    assert now < first.expiration.timestamp() <= time.time() + LOGIN_SECONDS

    file[0] = "bearer second"
    monkeypatch.setattr(time, "time", lambda: now - 2 * LOGIN_SECONDS)
    old = login(configuration)
    assert old.token == "second"
    assert Vault({"login": Session.of(old, print)}).is_empty()  # kopf logs in again before its next request


def test_sessions_are_equal_if_their_credentials_are() -> None:
    """Otherwise kopf would repeat a request with rejected credentials for ever, and without a pause."""
    first = login(client.Configuration(host="https://127.0.0.1:1"))
    sessions = [Session.of(each, print) for each in (first, replace(first), replace(first, token="rotated"))]
    assert sessions[0] == sessions[1] != sessions[2]
