"""The gate with real servers and clients, and under the sidecar's memory limit."""

from __future__ import annotations

import asyncio
import operator
import os
import re
import resource
import shutil
import socket
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from pathlib import Path

import httpx
import pytest
from aiohttp import ClientSession

from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port
from tests.support import ROOT
from tests.support.gate.stage import Gate, metric, metrics, until

pytestmark = pytest.mark.sends_requests

LIMIT_BYTES = 128 * 2**20
LIMITED = 'agent_gate_limited_total{limit="memory"}'
REFUSING_AGENT = """
require("http").createServer((request, response) => {
  response.writeHead(413, {Connection: "close"});
  response.end("too big", () => request.socket.destroy());
}).listen(process.argv[1], "127.0.0.1");
"""
NODE_CLIENT = """
fetch(process.argv[1], {method: "POST", body: Buffer.alloc(5e6)}).then(each => each.text()).then(console.log);
"""
needs_node_and_curl = pytest.mark.skipif(not all(map(shutil.which, ("node", "curl"))), reason="needs Node and curl")


def uvicorn(gate: Gate, host: str = "127.0.0.1") -> list[str]:
    options = [f"--host={host}", f"--port={gate.agent_port}", "--lifespan=off", "--no-access-log"]
    return [sys.executable, "-m", "uvicorn", "tests.support.gate.asgi_agent:app", *options]


@asynccontextmanager
async def running(gate: Gate, agent_argv: list[str]) -> AsyncIterator[ClientSession]:
    agent = Process(agent_argv, log=gate.directory / "agent.log", cwd=ROOT)
    agent.start()
    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/readyz", 200)
            yield session
    finally:
        gate.process.kill()
        agent.kill()


async def output(*argv: str) -> str:
    process = await asyncio.create_subprocess_exec(*argv, stdout=asyncio.subprocess.PIPE)
    return (await asyncio.wait_for(process.communicate(), WAIT_TIMEOUT_SECONDS))[0].decode().strip()


async def test_an_agent_that_listens_on_ipv6_only_is_reached(tmp_path: Path) -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")
    gate = Gate(tmp_path)
    async with running(gate, uvicorn(gate, "::")) as session, session.post(gate.url, data=b"abc") as response:
        assert await response.text() == "3"
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", gate.agent_port)


@needs_node_and_curl
async def test_curl_gets_the_413_of_a_node_agent_that_closes_early(tmp_path: Path) -> None:
    gate, upload = Gate(tmp_path), tmp_path / "upload"
    upload.write_bytes(bytes(20_000_000))
    async with running(gate, ["node", "-e", REFUSING_AGENT, str(gate.agent_port)]):
        for expect in ("Expect: 100-continue", "Expect:") * 15:
            curl = ["curl", "--silent", "--noproxy", "*", "--write-out", " %{http_code}", "--header", expect]
            assert await output(*curl, "--data-binary", f"@{upload}", gate.url) == "too big 413"


@needs_node_and_curl
async def test_clients_accept_a_status_line_that_starts_while_they_are_queued(tmp_path: Path) -> None:
    gate, upload = Gate(tmp_path, "--workers=1", "--run-path=/*", "--run-path=/"), tmp_path / "upload"
    upload.write_bytes(bytes(5_000_000))
    async with running(gate, uvicorn(gate)) as session, session.post(f"{gate.url}/stream") as first:
        curl = ["curl", "--silent", "--noproxy", "*", "--header", "Expect:", "--data-binary", f"@{upload}", gate.url]

        def blocking() -> str:
            return httpx.post(gate.url, content=upload.read_bytes(), timeout=WAIT_TIMEOUT_SECONDS, trust_env=False).text

        clients = asyncio.gather(
            output(*curl), output("node", "-e", NODE_CLIENT, gate.url), asyncio.to_thread(blocking)
        )
        await metric(session, gate, "agent_queue_depth", 3)
        await asyncio.sleep(2.5)  # two probes
        first.close()
        assert list(await clients) == ["5000000"] * 3


@contextmanager
def memory_cgroup() -> Iterator[Path | None]:
    """Create a cgroup with the sidecar's memory limit and no swap, or yield None if that is not permitted."""
    root = Path("/sys/fs/cgroup")
    v1 = (root / "memory").is_dir()
    directory = (root / "memory" if v1 else root) / f"agentscaler-test-{os.getpid()}"
    try:
        directory.mkdir()
        (directory / ("memory.limit_in_bytes" if v1 else "memory.max")).write_text(str(LIMIT_BYTES))
    except OSError:
        created = None
    else:
        created = directory
        with suppress(OSError):
            (directory / ("memory.swappiness" if v1 else "memory.swap.max")).write_text("0")
    try:
        yield created
    finally:
        with suppress(OSError):
            directory.rmdir()


def request(method: str, path: str, headers: bytes = b"") -> bytes:
    return f"{method} {path} HTTP/1.1\r\nHost: x\r\n".encode() + headers + b"\r\n"


async def flood(stack: ExitStack, port: int, count: int, data: bytes) -> None:
    """Open connections that send as much of the data as the kernel accepts, and never read."""
    for _ in range(count):
        sock = stack.enter_context(socket.socket())
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 200_000)
        sock.setblocking(False)
        with suppress(OSError):
            await asyncio.get_running_loop().sock_connect(sock, ("127.0.0.1", port))
            sock.send(data)


class UnforkedGate(Gate):
    """A gate without the operator's modules in its memory."""

    launcher = Process


@pytest.mark.full
async def test_the_gate_stays_inside_its_memory_limit(tmp_path: Path) -> None:
    """Each flood exceeds the memory budget. They hit one process in turn, so that fragmentation counts too."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    egress = free_port()
    gate = UnforkedGate(tmp_path, f"--egress-listen=127.0.0.1:{egress}")
    gate.process.argv.append(f"--provider=own=http://127.0.0.1:{gate.agent_port}")
    large = (b"X-Large: " + b"a" * 15_000 + b"\r\n") * 4
    floods = [
        (gate.listen_port, 500, request("GET", "/", large * 2)[:-2]),
        (gate.listen_port, 150, request("GET", "/", b"ab: cd\r\n" * 1_990)[:-2]),
        (gate.listen_port, 150, request("GET", "/", b"ab: cd\r\n" * 1_990)),
        (gate.admin, 150, request("GET", "/", b"ab: cd\r\n" * 1_990)[:-2]),
        (gate.listen_port, 500, request("GET", "/stream", large)),
        (gate.listen_port, 400, request("GET", "/download")),
        (gate.listen_port, 400, request("PUT", "/", b"Content-Length: 9000000\r\n") + bytes(300_000)),
        (egress, 300, request("GET", "/own/download")),
    ]
    with memory_cgroup() as cgroup:
        if cgroup is None:  # otherwise the gate would use the limit of the container that runs the tests
            gate.process.argv.append(f"--memory-limit={LIMIT_BYTES // 2**20}")
        else:
            gate.process.argv[:0] = ["sh", "-c", f'echo $$ > {cgroup}/cgroup.procs && exec "$@"', "sh"]
        async with running(gate, uvicorn(gate)) as session, session.post(f"{gate.url}/stream"):
            for port, count, data in floods:
                before = (await scrape(session, gate))[LIMITED]
                with ExitStack() as stack:
                    await flood(stack, port, count, data)
                    await until_metric(session, gate, LIMITED, partial(operator.lt, before))
                    await asyncio.sleep(1)  # lets the buffers fill
                await until_metric(session, gate, "agent_gate_memory_budget_ratio", lambda ratio: ratio < 0.01)
                await until(session, f"{gate.url}/", 200)
            assert (await metrics(session, gate))["agent_inflight_requests"] == 1, "the healthy run has survived"
            assert peak_bytes(gate) < LIMIT_BYTES
            assert "Traceback" not in gate.process.log.read_text()


def peak_bytes(gate: Gate) -> int:
    """Return the peak resident memory, without the file-backed pages that the kernel can reclaim."""
    sizes = dict(re.findall(r"(\w+):\s*(\d+) kB", Path(f"/proc/{gate.process.pid}/status").read_text()))
    return (int(sizes["VmHWM"]) - int(sizes["RssFile"])) * 1024


async def until_metric(session: ClientSession, gate: Gate, name: str, holds: Callable[[float], bool]) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not holds((await scrape(session, gate))[name]):  # noqa: ASYNC110 (another process sets it)
            await asyncio.sleep(0.1)


async def scrape(session: ClientSession, gate: Gate) -> dict[str, float]:
    """Return the metrics. A flood of the admin port can make it reject a scrape."""
    assert gate.process.alive
    lines = (await until(session, f"{gate.admin_url}/metrics", 200)).splitlines()
    return {name: float(value) for name, value in (each.rsplit(" ", 1) for each in lines if not each.startswith("#"))}
