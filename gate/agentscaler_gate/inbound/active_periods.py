"""Passes on a WebSocket or a subscription, and lets it hold a worker only while messages flow.

A WebSocket can stay open for hours. So can a *subscription*, which is a GraphQL response that waits for later results.
If each of them kept a worker, a few idle clients would block the pod. The gate therefore counts each *active period*,
in which messages flow, as one run, and frees the worker in between.

A *kind* is a group of similar requests, for which the gate remembers how they usually behave.

Example: a chat opens a WebSocket, asks a question, and receives tokens for 10 s. When the connection has fallen idle,
the first run ends and its worker is free. A second question, five minutes later, begins a second run at once, even if
all workers are busy.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from aiohttp import ClientResponse

from agentscaler_gate.inbound.exchange import Exchange
from agentscaler_gate.protocols.socket_activity import SocketActivity
from agentscaler_gate.transport.http import pass_on
from agentscaler_gate.transport.tunnel import tunnel
from agentscaler_runtime import Runtime
from agentscaler_runtime.kinds import Kind
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, MessageActivity

THINKING_SECONDS: Final = 8.0
"""How long the gate waits for the first token on a new, silent connection, before it treats the connection as idle.

A shorter time would release the worker of a chat that is still thinking. A longer one would let idle connections, such
as logins, block workers for longer.
"""


async def pass_on_websocket(runtime: Runtime, exchange: Exchange, response: ClientResponse) -> None:
    """Pass on the frames of a WebSocket in both directions, until one side closes it."""
    activity = SocketActivity()
    exchange.activity = activity
    with _counting_active_periods(runtime, activity, exchange):
        await tunnel(exchange.request, response, activity.from_client.feed, activity.from_agent.feed)


async def pass_on_subscription(runtime: Runtime, exchange: Exchange, upstream: ClientResponse, kind: Kind) -> None:
    """Pass on a GraphQL subscription. Like a WebSocket, it holds a worker only while results arrive."""
    activity = MessageActivity()
    is_compressed = "Content-Encoding" in upstream.headers
    activity.client_sent(0)  # a drain waits for the first result, as for the reply to a message

    def examine_chunk(chunk: bytes) -> None:
        # Every GraphQL result has the member "data", and no heartbeat does. A compressed chunk could be either.
        if is_compressed or b'"data"' in chunk:
            activity.agent_sent(HEARTBEAT_BYTES + 1)  # this size makes it count as a real message

    with _counting_active_periods(runtime, activity, exchange):
        await pass_on(exchange.request, upstream, exchange.response, examine_chunk)
    has_sent_result = activity.message_at > -math.inf
    if has_sent_result:
        kind.stop_idling()  # the agent sent a result and ended the stream, so this kind is an ordinary run


@contextmanager
def _counting_active_periods(runtime: Runtime, activity: MessageActivity, exchange: Exchange) -> Iterator[None]:
    """Run `_count_active_periods` in the background during the context, if the connection is a run."""
    exchange.progress.upgraded(activity)
    task = None if exchange.run is None else asyncio.create_task(_count_active_periods(runtime, activity, exchange))
    try:
        yield
    finally:
        if task is not None:
            task.cancel()


async def _count_active_periods(runtime: Runtime, activity: MessageActivity, exchange: Exchange) -> None:
    """Count each active period of a WebSocket or a subscription as one run.

    The first period uses the worker for which the request has waited. Each later one takes a worker without
    waiting, because heartbeats and cancellations would be stuck behind a queued message on the same connection.
    """
    timed = exchange.timed  # measures the first period, so that the gate learns whether this kind falls idle quickly
    waited_seconds = 0.0 if timed is None else await _wait_for_first_token(activity, timed.kind)
    await activity.wait_idle()
    if timed is not None:
        timed.started_at += waited_seconds  # the gate's own wait is not part of the run's duration
        timed.status = 101  # with a status, the duration counts toward whether this kind is quick
    await exchange.worker.aclose()  # ends the first run
    while True:
        await activity.wait_active()
        with runtime.unqueued_run(exchange.client):
            try:
                await activity.wait_idle()
            except asyncio.CancelledError:  # the connection has closed, which is a normal end of the run
                return


async def _wait_for_first_token(activity: MessageActivity, kind: Kind) -> float:
    """Keep the worker of a new connection while the agent may still be preparing its first token.

    A silent new connection is either a chat whose model is thinking, or a connection that is simply idle. The gate
    waits for `THINKING_SECONDS` to find out. It skips the wait for a *quick* kind, whose connections have usually
    fallen idle at once.

    Return the seconds by which this wait has prolonged the run.
    """
    seconds = 0.0 if kind.is_quick else THINKING_SECONDS
    if not isinstance(activity, SocketActivity):  # a subscription
        await asyncio.sleep(seconds)
        return seconds
    # On this kind of WebSocket, the agent is known to reply late to the first message. That message then keeps the
    # connection active until its reply is due, like any later message, so no further wait is needed.
    if kind.replies_late:
        return 0.0
    return await activity.outwait_opening(seconds, kind.replied_late)
