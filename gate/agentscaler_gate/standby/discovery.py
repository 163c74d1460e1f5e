"""The standby's background tasks, which find the agent's pods and check that the standby can reach them.

The *standby* is a gate without an agent. It receives the requests of a service that has been scaled to zero, keeps them
in its `Parking` until the operator has started a pod, and then forwards them.

- `follow_list` reads the operator's list of pods. The operator writes the list to an annotation of the standby's pod,
  and the kubelet copies the annotation to a file.
- `follow_dns` finds pods in DNS if that list is not enough, for example while the operator is down.
- `check_path_to_pods` keeps a new standby unready until it has shown that it can reach the agent's pods.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from itertools import compress
from pathlib import Path
from typing import Final

from aiohttp import ClientError, ClientSession

from agentscaler_gate import standby_messages
from agentscaler_gate.peers.discovery import resolve
from agentscaler_gate.standby.parking import Parking
from agentscaler_gate.transport.address import Address

CONNECT_SECONDS: Final = 1.5
"""The timeout for connecting to a pod. The address of a deleted pod may not respond at all, not even with a refusal.

The time is long enough for TCP to retransmit one lost packet.
"""
_CHECK_TIMEOUT_SECONDS: Final = 2 * CONNECT_SECONDS
"""The timeout of a whole check of a pod: the time to connect, and as much again for the response."""
_BUSY_POLL_SECONDS: Final = 0.02
"""How often the file with the list is read while requests wait. It is short, because it adds to their wait."""
_IDLE_POLL_SECONDS: Final = 0.2
"""How often the file is read while no request waits. It is longer, to save CPU time."""
_LOOKUP_SECONDS: Final = 1.0
"""The time between two DNS queries, while the standby needs them."""
_RECHECK_SECONDS: Final = 1
"""The pause after a check that has reached no pod."""
_CHECKS_BEFORE_REPORT: Final = 5
"""The number of failed checks after which the standby reports that it cannot reach the agent's pods.

The first checks can fail harmlessly, because a network plugin may apply the policies of a new pod with a delay.
"""


async def follow_list(file: Path, parking: Parking) -> None:
    """Keep reading the operator's list of pods from its file, and let the waiting requests look for a pod."""
    while True:
        with suppress(OSError, UnicodeError):
            text = file.read_text()  # noqa: ASYNC240 (the volume is in memory)
            if (listed := standby_messages.Backends.decode(text)) is not None:
                parking.pods.follow(listed)
        parking.refresh()
        await asyncio.sleep(_IDLE_POLL_SECONDS if parking.is_empty else _BUSY_POLL_SECONDS)


async def follow_dns(name: Address, client: ClientSession, parking: Parking) -> None:
    """Keep finding ready pods in DNS, which works without the operator. `name` includes the port of their gates.

    An idle standby sends no queries. A DNS server would cache their empty answer, and so hide the first pod for a time.
    """
    while True:
        await asyncio.sleep(_LOOKUP_SECONDS)
        if parking.needs_lookup():
            pods = [Address(host, name.port) for host in sorted(await resolve(name.host))]
            is_reached = await asyncio.gather(*(_reaches(client, pod) for pod in pods))
            parking.pods.from_dns = tuple(compress(pods, is_reached))


async def check_path_to_pods(client: ClientSession, parking: Parking) -> None:
    """Return once the standby may become ready: it has reached a ready pod, or the service has none.

    The operator starts the standby before it stops the last pod. If a NetworkPolicy blocks the path between them, the
    standby could never forward a request. It then reports `is_cut_off`, and the operator keeps that pod.
    """
    # Without the operator's list, it is unknown whether the service has pods.
    while parking.pods.listed is None:  # noqa: ASYNC110 (only at the start)
        await asyncio.sleep(_IDLE_POLL_SECONDS)
    failures = 0
    while ready := parking.pods.listed.ready:
        if any(await asyncio.gather(*(_reaches(client, pod) for pod in ready))):
            break
        failures += 1
        parking.is_cut_off = failures >= _CHECKS_BEFORE_REPORT
        await asyncio.sleep(_RECHECK_SECONDS)
    parking.is_cut_off = False


async def _reaches(client: ClientSession, pod: Address) -> bool:
    """Return whether the gate of a pod answers a request of this standby.

    Opening a connection would not prove that. The proxy of a service mesh accepts every connection, even if its
    policies then deny the request.
    """
    url = f"http://{pod}{standby_messages.CHECK_PATH}"
    try:
        async with (
            asyncio.timeout(_CHECK_TIMEOUT_SECONDS),
            client.request(standby_messages.CHECK_METHOD, url, allow_redirects=False) as response,
        ):
            return standby_messages.CHECK_HEADER in response.headers
    except (ClientError, OSError):
        return False
