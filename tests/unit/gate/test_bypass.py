"""Detection of clients that bypass the gate, from the kernel's table of connections."""

from __future__ import annotations

import asyncio
import os
import socket
import sys
from itertools import chain, repeat

import pytest
from prometheus_client import CollectorRegistry
from yarl import URL

from agentscaler_gate.inbound import bypass
from agentscaler_gate.inbound.bypass import TABLES, foreign, is_long_request, through_linkerd
from agentscaler_gate.transport.socket_diag import State, TcpSocket, tcp_sockets
from harness.process import wait_until

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
REST = "00000000:00000000 00:00000000 00000000     0        0 1 1 0000000000000000 20 4 30 10 -1"
# 8000 is 1F40 in hex. 10.244.0.5 is the pod, and 10.244.0.1 is another host.
POD, OTHER, LOOPBACK = "0500F40A", "0100F40A", "0100007F"
HOSTS = ("127.0.0.2", "10.1.2.3")
MAPPED = "0000000000000000FFFF0000"


def table(*connections: tuple[str, str, str]) -> str:
    lines = [f"{n:4}: {local} {remote} {state} {REST}\n" for n, (local, remote, state) in enumerate(connections)]
    return HEAD + "".join(lines)


@pytest.mark.skipif("sys.byteorder != 'little'", reason="the samples are of such a machine")
def test_only_clients_outside_the_pod_bypass_the_gate() -> None:
    text = table(
        (f"{POD}:1F40", f"{OTHER}:C350", "01"),
        (f"{POD}:1F40", f"{OTHER}:C351", "06"),  # closed already
        (f"{POD}:3AE8", f"{OTHER}:C352", "01"),  # to the gate
        (f"{LOOPBACK}:1F40", f"{LOOPBACK}:C353", "01"),  # from the gate
        (f"{POD}:1F40", f"{POD}:C354", "01"),  # from another container
        (f"{POD}:C355", f"{OTHER}:1F40", "01"),  # an outgoing call of the agent
        ("00000000:1F40", "00000000:0000", "0A"),  # the agent listens
    )
    assert list(foreign(text.splitlines(), 8000)) == [(f"{POD}:1F40", f"{OTHER}:C350")]


@pytest.mark.skipif("sys.byteorder != 'little'", reason="the samples are of such a machine")
def test_clients_behind_istios_proxy_bypass_the_gate() -> None:
    proxy = "0600007F"
    text = table((f"{POD}:1F40", f"{proxy}:E94F", "01"), (f"{proxy}:E94F", f"{POD}:1F40", "01"))
    assert list(foreign(text.splitlines(), 8000)) == [(f"{POD}:1F40", f"{proxy}:E94F")]


@pytest.mark.skipif("sys.byteorder != 'little'", reason="the samples are of such a machine")
def test_ipv6_listener_shows_clients_of_both_families() -> None:
    text = table(
        (f"{MAPPED}{POD}:1F40", f"{MAPPED}{OTHER}:C350", "01"),
        (f"{MAPPED}{LOOPBACK}:1F40", f"{MAPPED}{LOOPBACK}:C351", "01"),
        ("00000000000000000000000001000000:1F40", "00000000000000000000000001000000:C352", "01"),
        ("000080FE000000000000000005000000:1F40", "000080FE000000000000000006000000:C353", "01"),
    )
    assert [remote[-4:] for _, remote in foreign(text.splitlines(), 8000)] == ["C350", "C353"]


def test_the_table_of_this_kernel_is_read() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as agent,
        socket.create_connection(agent.getsockname(), source_address=("127.0.0.2", 0)) as client,
    ):
        port = agent.getsockname()[1]
        text = TABLES[0].read_text()
        assert list(foreign(text.splitlines(), port)) == []
        here, elsewhere = (f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}" for host in HOSTS)
        ((_, remote),) = foreign(text.replace(here, elsewhere).splitlines(), port)
        assert remote == f"{elsewhere}:{client.getsockname()[1]:04X}"


async def test_short_direct_request_is_reported_at_the_next_scrape(monkeypatch: pytest.MonkeyPatch) -> None:
    looks = chain([set(), {("a", "b")}, {("a", "b")}], repeat(set()))
    monkeypatch.setattr(bypass, "_foreign_connections", lambda _: next(looks))
    monkeypatch.setattr(bypass, "SAMPLE_SECONDS", 0.001)
    registry = CollectorRegistry()
    reported: list[float | None] = []
    async with bypass.watched(URL("http://127.0.0.1:8000"), registry):
        while not reported or reported[-1] == 1 or 1 not in reported:
            reported.append(registry.get_sample_value("agent_bypassing_connections"))
            await asyncio.sleep(0)
    assert reported.count(1) > 1, "it is reported for a limited time"


@pytest.mark.parametrize(
    ("sent", "received", "expected"),
    [
        pytest.param(0.1, None, False, id="first request has just been sent"),
        pytest.param(2.0, None, True, id="first request waits"),
        pytest.param(0.1, 2.5, False, id="next probe has just been sent"),
        pytest.param(2.0, 2.5, True, id="next request waits"),
        pytest.param(2.5, 2.5, False, id="idle after an instant probe"),
        pytest.param(2.5, 2.3, False, id="idle after a slower probe"),
        pytest.param(5.0, 0.1, True, id="streamed response"),
    ],
)
def test_probe_on_a_reused_connection_is_not_a_long_request(
    sent: float, received: float | None, *, expected: bool
) -> None:
    assert is_long_request(TcpSocket(2102, 50_000, 8000, True, sent, received)) is expected


def test_only_linkerds_connections_to_its_own_agent_count(monkeypatch: pytest.MonkeyPatch) -> None:
    run = TcpSocket(2102, 50_000, 8000, within_pod=True, sent_seconds_ago=5.0, received_seconds_ago=None)
    others = [
        run._replace(uid=65_532),  # of the gate or another container
        run._replace(remote_port=15_080),  # to the gate
        run._replace(within_pod=False),  # an outgoing call of the agent
        run._replace(received_seconds_ago=5.0),  # a finished probe
    ]
    listed = {State.LISTEN: [run._replace(local_port=4143)], State.ESTABLISHED: [run, *others]}
    monkeypatch.setattr(bypass, "tcp_sockets", listed.get)
    assert through_linkerd(8000) == 1
    listed[State.LISTEN] = [run._replace(local_port=9000)]
    assert through_linkerd(8000) == 0
    listed[State.LISTEN] = [run._replace(local_port=4143)]
    monkeypatch.setattr(os, "geteuid", lambda: run.uid)
    assert through_linkerd(8000) == 0


async def test_request_through_linkerd_is_reported_from_this_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bypass, "SAMPLE_SECONDS", 0.02)
    registry = CollectorRegistry()
    with (
        socket.create_server(("127.0.0.1", 0)) as proxy,
        socket.create_server(("127.0.0.1", 0)) as agent,
        socket.create_connection(agent.getsockname()) as client,
    ):
        monkeypatch.setattr(bypass, "LINKERD_PORT", proxy.getsockname()[1])
        monkeypatch.setattr(os, "geteuid", lambda: -1)  # this process is both the gate and the proxy
        client.sendall(b"request")
        async with asyncio.timeout(30), bypass.watched(URL(f"http://127.0.0.1:{agent.getsockname()[1]}"), registry):
            while registry.get_sample_value("agent_bypassing_connections") != 1:  # noqa: ASYNC110 - a gauge has no event
                await asyncio.sleep(0.01)


def test_kernel_reports_when_a_socket_last_sent_and_received() -> None:
    with socket.create_server(("127.0.0.1", 0)) as agent, socket.create_connection(agent.getsockname()) as client:
        ports = (client.getsockname()[1], agent.getsockname()[1])

        def listed() -> TcpSocket:
            return next(each for each in tcp_sockets(State.ESTABLISHED) if (each.local_port, each.remote_port) == ports)

        client.sendall(b"request")
        wait_until(lambda: listed().sent_seconds_ago >= 0.05, 30, "the request to age")
        assert (listed().uid, listed().within_pod, listed().received_seconds_ago) == (os.geteuid(), True, None)
        with agent.accept()[0] as accepted:
            accepted.sendall(b"response")
            client.recv(1)
            answered = listed()
    assert answered.received_seconds_ago is not None
    assert answered.received_seconds_ago < answered.sent_seconds_ago


def test_forbidden_netlink_lists_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    def forbidden(*_: int) -> None:
        raise PermissionError

    monkeypatch.setattr(socket, "socket", forbidden)
    assert through_linkerd(8000) == 0
