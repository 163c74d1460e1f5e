"""Peers that need no connections."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from agentscaler_gate.peers.members import Members, Peer
from agentscaler_gate.peers.protocol import Reply
from agentscaler_gate.peers.session_keys import MCP_HEADER, Session
from agentscaler_gate.peers.sessions import Sessions
from agentscaler_gate.peers.tasks import Tasks
from agentscaler_gate.transport.address import Address

A, B = Address("10.0.0.1", 80), Address("10.0.0.2", 80)


@pytest.fixture
async def tasks() -> AsyncIterator[Tasks]:
    yield (made := Tasks())
    await made.stop()


def ready(members: Members, address: Address) -> Peer:
    members.add(address, 0)
    peer = members.at(address)
    assert peer is not None
    members.record(peer, Reply(address.host), 0)
    return peer


def create(table: Sessions, value: str) -> Session:
    table.responded(None, "POST", 200, {MCP_HEADER: value})
    return table.named_in({MCP_HEADER: value})[0]
