"""Parses and checks the options of `agentscaler gate`, and starts what they select.

The command has three modes. It normally runs the sidecar. With `--standby`, it runs a gate without an agent, which
holds the requests of a service that has been scaled to zero. With `--drain`, it asks a running gate to drain, and
exits.

Each mode imports its server only when it runs, because imports delay the start of every pod. The command uses argparse
because typer, which the other commands use, would add 11 MiB to every pod.
"""

from __future__ import annotations

import gc
import logging
import os
import re
import signal
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn

from agentscaler_gate import agent_proxy
from agentscaler_gate.defaults import (
    AGENT_IPS_VARIABLE,
    DRAIN_SECONDS,
    LARGEST_QUEUE,
    PODS_VARIABLE,
    PROXIES_VARIABLE,
    QUEUE_SIZE,
    RUN_METHODS,
    RUN_PATHS,
    SERVICE_VARIABLE,
    STANDBY_HOLD_SECONDS,
    TERMINATION_LOG,
    UID_VARIABLE,
    WORKERS,
)
from agentscaler_gate.drain import begin
from agentscaler_gate.transport.address import Address

if TYPE_CHECKING:
    from agentscaler_gate.serve import Options
    from agentscaler_runtime import Runs

_MAX_SECONDS: Final = 86_400
_GC_THRESHOLDS: Final = (5_000, 2, 4)
"""The thresholds of Python's garbage collector, which make it collect young objects less often.

With CPython's default of 700, the collector examines the requests in progress again and again, which takes 5 % of the
CPU time. The other two numbers keep full collections as frequent as with the defaults, so the reference cycles of a
long connection are freed no later.
"""
_DESCRIPTION: Final = (
    "Run the gate, a sidecar reverse proxy in front of an agent. It limits concurrent runs (agent requests), queues "
    "the excess, exports metrics, and drains in-flight runs before the pod terminates."
)


def gate(words: Sequence[str]) -> None:
    """Run `agentscaler gate` with these arguments. The caller handles `--patch`."""
    parsed = _read(words)
    gc.set_threshold(*_GC_THRESHOLDS)
    logging.basicConfig(level=logging.INFO, stream=sys.stderr, format="%(asctime)s %(levelname)s %(name)s %(message)s")
    listen, admin = (
        None if parsed.no_inbound else _address("--listen", parsed.listen),
        _address("--admin", parsed.admin),
    )
    if parsed.drain:
        if wrong := begin(admin.port):
            _fail(wrong)
        return
    if parsed.standby is not None:
        _stand_by(parsed, _address("--listen", parsed.listen), admin)
        return
    with _quick_imports():
        import asyncio  # noqa: PLC0415 (see the module)

        from yarl import URL  # noqa: PLC0415

        from agentscaler_gate.serve import Options, serve  # noqa: PLC0415

    url = URL(parsed.agent)
    if url.scheme != "http" or not url.host or url.path != "/":
        _fail(f"--agent: {parsed.agent!r} is not a valid agent URL. Use http://HOST:PORT, without a path.")
    options = Options(
        url, listen, admin, parsed.settings_dir, parsed.workers, parsed.queue_size, parsed.drain_seconds, _runs(parsed)
    )
    options = replace(_with_times(_with_peers(options, parsed), parsed), ignored_paths=tuple(parsed.ignore_path or ()))
    options = replace(options, caller_header=_caller_header(parsed), service=os.environ.get(SERVICE_VARIABLE, ""))
    options = replace(options, pod_ips=_pod_ips(), trusted_proxies=os.environ.get(PROXIES_VARIABLE, ""))
    if parsed.memory_limit is not None:
        options = replace(options, memory_limit_bytes=parsed.memory_limit * 2**20)
    if parsed.egress_listen is not None or parsed.provider or parsed.never_hold:
        options = _with_egress(options, parsed.egress_listen, parsed.provider, parsed.never_hold or ())
    if parsed.cache:
        options = _with_cache(options, parsed)
    try:
        asyncio.run(serve(options))
    except OSError as error:
        _fail(f"Cannot listen: {error}. Check --listen, --admin and --egress-listen.")


def _stand_by(parsed: Namespace, listen: Address, admin: Address) -> None:
    """Run the standby, which holds requests while the service has no pods."""
    with _quick_imports():
        import asyncio  # noqa: PLC0415 (see the module)

        from agentscaler_gate.protocols.quiet import QuietRequests  # noqa: PLC0415
        from agentscaler_gate.standby.serve import Options, serve  # noqa: PLC0415

    options = Options(
        parsed.standby,
        listen,
        admin,
        _runs(parsed),
        QuietRequests(parsed.ignore_path or (), parsed.probe_path or ()),
        QUEUE_SIZE if parsed.queue_size is None else parsed.queue_size,
        STANDBY_HOLD_SECONDS if parsed.max_hold_seconds is None else parsed.max_hold_seconds,
        parsed.drain_seconds,
        None if parsed.memory_limit is None else parsed.memory_limit * 2**20,
        pods=_address(PODS_VARIABLE, pods) if (pods := os.environ.get(PODS_VARIABLE)) else None,
        uid=os.environ.get(UID_VARIABLE, ""),
    )
    try:
        asyncio.run(
            serve(replace(options, caller_header=_caller_header(parsed), service=os.environ.get(SERVICE_VARIABLE, "")))
        )
    except OSError as error:
        _fail(f"Cannot listen: {error}. Check --listen and --admin.")


def _pod_ips() -> tuple[str, ...]:
    from ipaddress import ip_address  # noqa: PLC0415 (see the module)

    try:
        return tuple(str(ip_address(each)) for each in os.environ.get(AGENT_IPS_VARIABLE, "").replace(",", " ").split())
    except ValueError as error:
        _keep_agent_from_starting(f"{AGENT_IPS_VARIABLE}: {error}. Set it to 127.0.0.1, or remove it.")


def _caller_header(parsed: Namespace) -> str | None:
    from agentscaler_gate.peers.sessions import is_session_header  # noqa: PLC0415 (see the module)

    name: str | None = parsed.caller_header
    if name is not None and parsed.no_inbound:
        _fail("--no-inbound cannot be combined with --caller-header.")
    if name is not None and not is_session_header(name):
        _fail(f"--caller-header: {name!r} cannot name a client. Use a header such as X-User-Id.")
    return name


def _runs(parsed: Namespace) -> Runs:
    from agentscaler_runtime import Runs  # noqa: PLC0415 (see the module)

    return Runs(tuple(each.upper() for each in parsed.run_method or RUN_METHODS), tuple(parsed.run_path or RUN_PATHS))


@contextmanager
def _quick_imports() -> Iterator[None]:
    """Avoid two costs while the context imports the server. Both would delay every new pod.

    On import, aiohttp loads the CA bundle twice for its default TLS contexts. The gate never uses those, because the
    proxy for model providers creates its own. The context therefore points aiohttp at an empty bundle.

    The garbage collector would examine the new modules again and again during the import, and later pause all requests
    to do so. The context turns it off, and then exempts the imported objects from all later collections.
    """
    bundle = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
        if bundle is None:
            del os.environ["SSL_CERT_FILE"]
        else:
            os.environ["SSL_CERT_FILE"] = bundle


def build_parser() -> ArgumentParser:
    """Return the parser for the options of `agentscaler gate`."""
    parser = ArgumentParser("agentscaler gate", "agentscaler gate [OPTIONS]", _DESCRIPTION, allow_abbrev=False)

    def option(names: str, metavar: str, text: str, default: object = None, **more: Any) -> None:
        """Add an option to the latest group."""
        text = text if default is None else f"{text} Default: {default}."
        group.add_argument(*names.split(), metavar=metavar, help=text, default=default, **more)

    group = parser.add_argument_group("Inbound proxy")
    option("--agent", "URL", "URL of the agent, as http://HOST:PORT.", "http://127.0.0.1:8080")
    option("--listen --door", "HOST:PORT", "Address on which the gate accepts client requests.", ":15080")
    option("--admin", "HOST:PORT", "Address on which the gate serves /metrics, /readyz and /livez.", ":15091")
    option(
        "--settings-dir",
        "DIR",
        "Directory that contains tuning.json. Default: $AGENTSCALER_SETTINGS_DIR, or /etc/agentscaler if it is unset.",
        type=Path,
    )
    option(
        "--workers",
        "NUMBER",
        "Maximum number of concurrent runs. A value in tuning.json overrides it.",
        WORKERS,
        type=int,
    )
    option(
        "--queue-size",
        "NUMBER",
        "Maximum number of runs that wait for a worker. Further runs are rejected with status 503. Default: "
        f"{QUEUE_SIZE}, or as many as start in 30 seconds, up to {LARGEST_QUEUE}.",
        type=int,
    )
    option(
        "--caller-header",
        "NAME",
        "Header that names the client of a run. Other clients then pass one client's batch. Default: runs are "
        "served in order of arrival.",
    )
    option(
        "--run-timeout-seconds",
        "SECONDS",
        "Maximum duration of a run after it has left the queue. It then gets status 504. Default: no limit.",
        type=float,
    )
    option(
        "--memory-limit",
        "MIB",
        "Memory in MiB that the gate may use. Default: the memory limit of its container, or if there is none, 128 "
        "without --cache and 256 with it.",
        type=int,
    )
    option(
        "--run-method",
        "METHOD",
        "HTTP method of the requests that count as runs. Can be repeated. Default: POST.",
        action="append",
    )
    option(
        "--run-path",
        "PATH",
        "Path pattern of the requests that count as runs, for example '/v1/*'. Can be repeated. Default: all paths.",
        action="append",
    )
    option(
        "--drain-seconds",
        "SECONDS",
        "Minimum time for which the gate still accepts new connections after SIGTERM.",
        float(DRAIN_SECONDS),
        type=float,
    )

    group = parser.add_argument_group("Egress proxy for model providers")
    option(
        "--egress-listen --line",
        "HOST:PORT",
        "Address of the egress proxy, which serves each model provider under /NAME and holds calls during a provider "
        "outage. Default: no egress proxy.",
    )
    group.add_argument(
        "--no-inbound",
        action="store_true",
        help="Accept no client requests and run only the egress proxy, for a queue worker. Requires --egress-listen.",
    )
    option(
        "--provider",
        "NAME=URL",
        "Model provider that the egress proxy serves. Can be repeated. Default: openai, anthropic and google.",
        action="append",
    )
    option(
        "--never-hold",
        "NAME[/embeddings]",
        "Provider whose errors the agent handles itself. Its calls, or only its embedding calls, are not held or "
        "retried, and no run waits for them. Can be repeated.",
        action="append",
    )
    option(
        "--call-timeout-seconds",
        "SECONDS",
        "Maximum duration of one attempt of a provider call, including its response. Default: no limit.",
        type=float,
    )
    option(
        "--max-hold-seconds",
        "SECONDS",
        "Maximum time for which a provider call is held and retried. Default: half of the client's timeout, or 60 if "
        f"the client states none. With --standby, it applies to requests and defaults to {STANDBY_HOLD_SECONDS}.",
        type=float,
    )
    option(
        "--max-run-wait-seconds",
        "SECONDS",
        "Maximum time for which a new run waits for a failing provider. For a rate limit, it waits at most 20. With 0, "
        "an open circuit breaker rejects runs at once. Default: --max-hold-seconds, or 60.",
        type=float,
    )
    group.add_argument(
        "--cache",
        action="store_true",
        help="Cache the responses of model providers in memory. Requires --egress-listen. tuning.json sets the size "
        "and the TTL, which default to 64 MiB and 15 minutes.",
    )
    option(
        "--cache-calls",
        "CALLS",
        "The calls that --cache applies to: 'deterministic' for embeddings and for generation with temperature 0 and "
        "no tools, or 'all' for generation at any temperature and with function tools too. Default: deterministic.",
        choices=("deterministic", "all"),
    )

    group = parser.add_argument_group("Shared queue and sessions")
    option(
        "--peers",
        "HOST:PORT,...",
        "Addresses at which the gates of this service accept requests. They share their queues and route sessions to "
        "each other. A name stands for all its IP addresses, and the gate's own address may be included. Default: the "
        "gate works alone.",
        action="append",
    )
    option(
        "--session-header",
        "NAME",
        "Header that names a session, in addition to Mcp-Session-Id. Can be repeated.",
        action="append",
    )
    option(
        "--session-idle-seconds",
        "SECONDS",
        "Time after which an unused session no longer counts as live.",
        600.0,
        type=float,
    )
    option(
        "--session-drain-seconds",
        "SECONDS",
        "Maximum time for which a drain waits for sessions that are in use. Requires --peers.",
        20.0,
        type=float,
    )

    group = parser.add_argument_group("Sleep")
    option(
        "--ignore-path",
        "PATH",
        "Path pattern of requests that neither wake the service nor keep it awake. Can be repeated.",
        action="append",
    )
    option(
        "--standby",
        "FILE",
        "Run without an agent: hold up to --queue-size requests, and forward them to the pods that the file lists. The "
        "operator starts such a gate while a service sleeps.",
        type=Path,
    )
    option(
        "--probe-path",
        "PATH",
        "Path of a probe of the agent. --standby answers it itself if it is named like a health check. Can be "
        "repeated.",
        action="append",
    )

    group = parser.add_argument_group("One-time actions")
    group.add_argument(
        "--drain", action="store_true", help="Start draining the local gate on the --admin port, and exit."
    )
    option(
        "--patch",
        "deployment/NAME",
        "Print a patch that adds the gate to an adopted Deployment, for `kubectl patch --patch-file`, and exit.",
    )
    group.add_argument(
        "--namespace", "-n", help="Namespace of the Deployment for --patch. Default: that of the current context."
    )
    return parser


def _read(words: Sequence[str]) -> Namespace:
    parser = build_parser()
    parsed = parser.parse_args(words)
    if parsed.workers < 1:
        parser.error("--workers must be at least 1.")
    if parsed.memory_limit is not None and parsed.memory_limit < 64:
        parser.error("--memory-limit must be at least 64.")
    if parsed.queue_size is not None and parsed.queue_size < 0:
        parser.error("--queue-size must be at least 0.")
    for name in ("drain_seconds", "session_idle_seconds", "session_drain_seconds"):
        if not getattr(parsed, name) >= 0:  # also rejects NaN
            parser.error(f"--{name.replace('_', '-')} must be at least 0.")
    _check_times(parser, parsed)
    if parsed.cache_calls is not None and not parsed.cache:
        parser.error("--cache-calls requires --cache.")
    if parsed.standby is not None and (parsed.egress_listen is not None or parsed.peers):
        parser.error("--standby cannot be combined with --egress-listen or --peers.")
    if parsed.no_inbound and parsed.egress_listen is None:
        parser.error("--no-inbound requires --egress-listen, for example --egress-listen=127.0.0.1:15081.")
    if parsed.no_inbound and (parsed.peers or parsed.session_header or parsed.run_method or parsed.run_path):
        parser.error("--no-inbound cannot be combined with --peers, --session-header, --run-method or --run-path.")
    return parsed


def _check_times(parser: ArgumentParser, parsed: Namespace) -> None:
    for name in ("run_timeout_seconds", "call_timeout_seconds", "max_hold_seconds", "max_run_wait_seconds"):
        flag = f"--{name.replace('_', '-')}"
        seconds = getattr(parsed, name)
        if seconds is None:
            continue
        if not 0 <= seconds <= _MAX_SECONDS:  # also rejects NaN
            parser.error(f"{flag} must be between 0 and {_MAX_SECONDS}.")
        if "timeout" in name and not seconds:
            parser.error(f"{flag} must be more than 0. For no limit, leave it out.")
        # One of these options applies to the requests of clients. All others apply to calls to model providers.
        of_requests = name == ("run_timeout_seconds" if parsed.standby is None else "max_hold_seconds")
        if not of_requests and parsed.egress_listen is None:
            parser.error(f"{flag} requires --egress-listen, for example --egress-listen=127.0.0.1:15081.")


def _with_times(options: Options, parsed: Namespace) -> Options:
    waits = (parsed.max_run_wait_seconds, parsed.max_hold_seconds, options.max_run_wait_seconds)
    return replace(
        options,
        run_timeout_seconds=parsed.run_timeout_seconds,
        call_timeout_seconds=parsed.call_timeout_seconds,
        max_hold_seconds=parsed.max_hold_seconds,
        max_run_wait_seconds=next(each for each in waits if each is not None),
    )


def _with_egress(
    options: Options, address: str | None, provider: list[str] | None, never_hold: Sequence[str]
) -> Options:
    from agentscaler_gate.egress.proxy import PROVIDERS, parse_never_hold, parse_providers  # noqa: PLC0415
    from agentscaler_gate.egress.upstream import forward_proxy  # noqa: PLC0415

    if address is None:
        flag = "--provider" if provider else "--never-hold"
        _fail(f"{flag} requires the egress proxy. Enable it, for example with --egress-listen=127.0.0.1:15081.")
    options = replace(options, egress_listen=_address("--egress-listen", address))
    try:
        options = replace(options, providers=parse_providers(provider) if provider else PROVIDERS)
    except ValueError as error:
        _fail(f"--provider: {error}")
    try:
        options = replace(options, never_hold=parse_never_hold(never_hold, options.providers))
    except ValueError as error:
        _fail(f"--never-hold: {error}")
    os.environ.update(agent_proxy.from_sources(os.environ))
    if agent_proxy.proxies_localhost(os.environ):
        _keep_agent_from_starting(agent_proxy.REFUSAL)
    try:
        for name, url in options.providers.items():
            forward_proxy(name, url)
    except ValueError as error:
        _keep_agent_from_starting(str(error))
    return options


def _with_cache(options: Options, parsed: Namespace) -> Options:
    from agentscaler_gate.egress.cache.request import Scope  # noqa: PLC0415 (see the module)

    if options.egress_listen is None:
        _fail("--cache requires the egress proxy. Enable it, for example with --egress-listen=127.0.0.1:15081.")
    return replace(options, cache=Scope(parsed.cache_calls or Scope.DETERMINISTIC))


def _with_peers(options: Options, parsed: Namespace) -> Options:
    from agentscaler_gate.peers.sessions import is_session_header  # noqa: PLC0415 (see the module)

    peers = tuple(_address("--peers", each.strip()) for value in parsed.peers or () for each in value.split(","))
    for peer in peers:
        if not peer.port or not re.fullmatch(r"[\w.:%-]+", peer.host):
            _fail(f"--peers: '{peer}' is not the address of a gate. Use HOST:PORT, for example 10.0.0.2:15080.")
    for name in parsed.session_header or ():
        if not is_session_header(name):
            _fail(f"--session-header: {name!r} cannot name a session. Use a header such as X-Session-Id.")
    return replace(
        options,
        peers=peers,
        session_headers=tuple(parsed.session_header or ()),
        session_idle_seconds=parsed.session_idle_seconds,
        session_drain_seconds=parsed.session_drain_seconds,
    )


def _address(option: str, text: str) -> Address:
    try:
        return Address.parse(text)
    except ValueError as error:
        _fail(f"{option}: {error}")


def _keep_agent_from_starting(text: str) -> NoReturn:
    """Report a configuration error in such a way that the agent's container does not start.

    Exiting is not enough: the kubelet can regard a sidecar that has exited as started, and go on to start the agent.
    The gate therefore writes the error to the termination log. Its `postStart` hook finds the text there and fails, and
    the gate waits until the kubelet stops it. Outside Kubernetes there is no such log, and the gate just exits.
    """
    if os.access(TERMINATION_LOG, os.W_OK):
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        Path(TERMINATION_LOG).write_text(text)
        signal.sigwait({signal.SIGTERM})
    _fail(text)


def _fail(text: str) -> NoReturn:
    sys.stderr.write(f"Error: {text}\n")
    sys.exit(2)
