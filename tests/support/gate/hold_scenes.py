"""Short scenes with a real gate on a virtual clock. As a program, it prints what each scene observed."""

import asyncio
import json
import logging
import math
import random
import socket
import tempfile
import time
from collections import Counter
from contextlib import AsyncExitStack, suppress
from itertools import product
from logging.handlers import BufferingHandler
from pathlib import Path

from aiohttp import ClientError, ClientSession, ClientTimeout, TCPConnector, web
from yarl import URL

from harness.process import free_port
from harness.virtual_time import virtual_runner

HOST = "127.0.0.2"


class HoldingGate:
    """A gate between an agent that makes one call per run, and a provider that answers with `answer`."""

    def __init__(self, stack):
        self._stack, self.received, self.finished, self.failed = stack, Counter(), [], []
        self.responses = Counter()

    @property
    def now(self):
        return time.monotonic() - self._began

    async def start(self, answer, workers=64, work=None, **options):
        """Without `answer`, the provider drops connection attempts. `work` replaces the call of a run."""
        from agentscaler_gate.serve import Options, serve  # noqa: PLC0415 (modules bind the clock when imported)
        from agentscaler_gate.transport.address import Address  # noqa: PLC0415

        async def provider(request):
            prompt = (await request.json())["prompt"]
            self.received[prompt] += 1
            result = await answer(request, prompt)
            return web.json_response({}, status=result) if isinstance(result, int) else result

        async def agent(request):
            prompt = await request.text()
            status = await (work(prompt) if work else self.call(prompt, retries=2))
            (self.finished if status == 200 else self.failed).append(prompt)
            return web.Response(status=200 if status == 200 else 502)

        self._listen, admin, self._egress = (Address(HOST, free_port()) for _ in range(3))
        directory = Path(self._stack.enter_context(tempfile.TemporaryDirectory()))
        url = await self._serve(provider) if answer else self._full_backlog()
        options |= {"providers": {"main": url}, "egress_listen": self._egress}
        options = Options(await self._serve(agent), self._listen, admin, directory, workers, **options)
        self._stack.callback(asyncio.create_task(serve(options)).cancel)
        session = ClientSession(connector=TCPConnector(force_close=True), timeout=ClientTimeout())
        self._session = await self._stack.enter_async_context(session)
        await asyncio.sleep(2)
        self._began = time.monotonic()

    def _full_backlog(self):
        address = self._stack.enter_context(socket.create_server((HOST, 0), backlog=0)).getsockname()
        self._stack.enter_context(socket.create_connection(address))
        return URL(f"http://{HOST}:{address[1]}")

    async def _serve(self, handler):
        """Start a server that ignores disconnects."""
        runner, port = web.ServerRunner(web.Server(handler), shutdown_timeout=0.01), free_port()
        await runner.setup()
        await web.TCPSite(runner, HOST, port, reuse_address=True).start()
        self._stack.push_async_callback(runner.cleanup)
        return URL(f"http://{HOST}:{port}")

    async def call(self, prompt, *, timeout_seconds=600, retries=0, path="chat/completions", headers=(), **fields):
        """Call the provider as the OpenAI SDK does. Return the last status, or the kind of the last error."""
        url, body = f"http://{self._egress}/main/v1/{path}", {"model": "any", "prompt": prompt, **fields}
        timeout = ClientTimeout(sock_read=timeout_seconds)
        for attempt in range(retries + 1):
            await asyncio.sleep(min(attempt, 8))
            stated = {"x-stainless-retry-count": str(attempt), "x-stainless-read-timeout": str(timeout_seconds)}
            try:
                async with self._session.post(url, json=body, headers=stated | dict(headers), timeout=timeout) as reply:
                    await reply.read()
            except (TimeoutError, ClientError) as error:
                result = "timeout" if isinstance(error, TimeoutError) else "connection error"
                continue
            result = reply.status
            if (result < 500 and result != 429) or reply.headers.get("x-should-retry") == "false":
                break
        return result

    async def timed(self, awaitable):
        began = self.now
        return await awaitable, self.now - began

    async def run(self, prompt, after_seconds=0, patience_seconds=600):
        await asyncio.sleep(after_seconds)
        with suppress(TimeoutError):
            async with asyncio.timeout(patience_seconds):
                async with self._session.post(f"http://{self._listen}/run", data=prompt) as response:
                    self.responses[prompt] = response.status
        return self.now - after_seconds


async def hang(stage):
    async def answer(*_):
        return await asyncio.sleep(50, 200)

    await stage.start(answer, never_hold=frozenset({"main"}))
    await asyncio.gather(*(stage.call(str(each), timeout_seconds=20) for each in range(30)))
    calls = {
        "probe": stage.call("probe", timeout_seconds=20),
        "same": stage.timed(stage.call("same", timeout_seconds=20)),
        "short": stage.call("short", timeout_seconds=10),
        "patient": stage.call("patient", timeout_seconds=60),
        "persistent": stage.call("persistent", timeout_seconds=20, headers={"x-stainless-retry-count": "3"}),
    }
    tasks = {}
    for name, call in calls.items():
        tasks[name] = asyncio.create_task(call)
        await asyncio.sleep(0.1)
    return {name: await task for name, task in tasks.items()}


async def hang_with_header(stage):
    async def answer(*_):
        return await asyncio.sleep(50, 200)

    await stage.start(answer)
    for count in (30, 3):
        calls = (stage.call("", timeout_seconds=20, headers={"X-Agentscaler-Max-Hold": "0"}) for _ in range(count))
        results = await asyncio.gather(*calls)
    return results


async def dropped(stage):
    await stage.start(None, never_hold=frozenset({"main/embeddings"}))
    held = stage.call("", headers={"X-Agentscaler-Max-Hold": "0"})
    return await asyncio.gather(stage.timed(stage.call("", path="embeddings")), stage.timed(held))


async def falls_back(stage, answer, errors):
    """Return the failed runs of 60, and the duration of the last. The agent handles only these errors."""

    async def work(prompt):
        return await asyncio.sleep(1, 200) if await stage.call(prompt, timeout_seconds=20) in errors else 502

    await stage.start(answer, work=work, never_hold=frozenset({"main"}))
    seconds = await asyncio.gather(*(stage.run(str(each), each) for each in range(60)))
    return len(stage.failed), min(seconds[-3:])


async def catches_timeouts(stage):
    return await falls_back(stage, outage(stage, 0, call_seconds=50), ["timeout"])


async def catches_connect_timeouts(stage):
    return await falls_back(stage, None, ["timeout"])


async def catches_both(stage):
    return await falls_back(stage, outage(stage, 0, call_seconds=50), ["timeout", "connection error"])


def outage(stage, seconds, call_seconds=1):
    async def answer(*_):
        return 503 if stage.now < seconds else await asyncio.sleep(call_seconds, 200)

    return answer


async def client_leaves(stage):
    await stage.start(outage(stage, 45))
    await stage.run("left", patience_seconds=20)
    await stage.run("sent again", after_seconds=5)
    await asyncio.sleep(30)
    return stage.finished


async def recovers_unnoticed(stage):
    """The provider recovers between the last attempt of a held call and the timeout of its run's client."""
    await stage.start(outage(stage, 19.9))
    await stage.run("left", patience_seconds=20)
    await asyncio.sleep(10)
    return stage.finished


async def clients_retry(stage):
    """Clients send a run again if it fails or takes 15 s. Return the runs that acted, with repetitions."""

    async def send(number):
        await stage.run(str(number), number / 2, patience_seconds=15)
        while stage.responses[str(number)] != 200:
            await stage.run(str(number), 1, patience_seconds=15)

    async def answer(*_):
        return 503 if 3 < stage.now < 35 else await asyncio.sleep(2, 200)

    await stage.start(answer)
    await asyncio.gather(*map(send, range(40)))
    await asyncio.sleep(10)
    return sorted(map(int, stage.finished))


async def stateful(stage):
    await stage.start(outage(stage, math.inf))
    await asyncio.gather(
        stage.call("path", path="agents/a1/messages"),
        stage.call("unknown", path="tickets/7/messages"),
        stage.call("field", conversation_id="c1"),
        stage.call("container", path="responses", tools=[{"type": "code_interpreter", "container": "c1"}]),
        stage.call("stateless", path="responses", tools=[{"type": "code_interpreter", "container": {"type": "auto"}}]),
    )
    return stage.received


async def long_calls(stage):
    await stage.start(outage(stage, 10, call_seconds=45))
    return await stage.timed(asyncio.gather(*(stage.call(str(each)) for each in range(30))))


async def token(stage):
    async def answer(request, prompt):
        is_first = request.headers["x-stainless-retry-count"] == "0"
        return 503 if stage.now < 10 else 401 if is_first or prompt == "wrong key" else 200

    await stage.start(answer)
    return await asyncio.gather(stage.call("expires", retries=2), stage.call("wrong key", retries=2))


async def pings(stage):
    async def answer(request, _):
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        with suppress(ConnectionError):
            for event in [b": ping\n\n"] * 8 + [b"data: {}\n\n"]:
                await response.write(event)
                await asyncio.sleep(1)
        return response

    await stage.start(answer)
    return await stage.call("", timeout_seconds=4)


async def short_hold(stage):
    await stage.start(outage(stage, 70))
    calls = (stage.timed(stage.call(str(retries), timeout_seconds=60, retries=retries)) for retries in (2, 15))
    return await asyncio.gather(*calls)


async def tight_limit(stage):
    """Two runs per second send the same prompt. After 8 s, the limit falls from one call per second to a tenth."""
    free_at = 0

    async def answer(*_):
        nonlocal free_at
        if stage.now < free_at:
            return 429
        free_at = stage.now + (1 if stage.now < 8 else 10)
        return 200

    await stage.start(answer, workers=8)
    await asyncio.gather(*(stage.run("same", each / 2) for each in range(120)))
    return len(stage.finished), len(stage.failed)


async def late(stage):
    """Calls need 22 of their 30 s, and the provider refuses them from second 30 to 42."""
    paid = Counter()

    async def answer(_, prompt):
        if 30 <= stage.now < 42:
            return 503
        paid[prompt] += 1
        return await asyncio.sleep(22, 200)

    async def call(at_seconds):
        await asyncio.sleep(at_seconds)
        return await stage.call(str(at_seconds), timeout_seconds=30, retries=2)

    await stage.start(answer)
    return await asyncio.gather(*map(call, (0, 31, 32, 38))), list(paid.values())


async def other_model(stage):
    async def answer(request, _):
        return 503 if (await request.json())["model"] == "any" else 200

    await stage.start(answer)
    held = asyncio.create_task(stage.call("secret"))
    await asyncio.sleep(1)
    await stage.call("secret", model="other")
    return await stage.timed(held)


async def long_outage(stage):
    """Every call is held until its first attempt is over, and 30 of them are released in each minute."""

    async def call(number):
        await asyncio.sleep(2 * number)
        return await stage.call(f"secret {number}")

    await stage.start(outage(stage, math.inf))
    return await asyncio.gather(*map(call, range(45)))


async def partial_outage(stage):
    async def answer(_, prompt):
        fails = prompt.startswith("bad") or random.Random(f"{prompt} {stage.received[prompt]}").random() < 0.3
        return 500 if fails else await asyncio.sleep(1, 200)

    await stage.start(answer)
    await stage.run("bad before")
    *_, beside = await asyncio.gather(*(stage.run(str(n), n / 3) for n in range(120)), stage.timed(stage.run("bad", 5)))
    _, alone = await stage.timed(stage.run("bad after"))
    return {"failed": stage.failed, "sent": stage.received["bad before"], "beside": beside[1] - 5, "alone": alone}


async def waves(stage):
    async def answer(_, prompt):
        fails = prompt.startswith("bad") or (stage.now < 270 and stage.now % 90 >= 40)
        return 502 if fails else await asyncio.sleep(1, 200)

    await stage.start(answer)
    await asyncio.gather(*(stage.run(str(n), 3 * n) for n in range(90)))
    sent = stage.received.total()
    _, beside = await asyncio.gather(
        asyncio.gather(*(stage.run(f"good {n}", 3 * n) for n in range(20))),
        stage.timed(asyncio.gather(stage.run("bad 1"), stage.run("bad 2"))),
    )
    alone = [(await stage.timed(stage.run("bad")))[1] for _ in range(3)]
    return {"failed": stage.failed, "sent": sent, "beside": beside[1], "alone": alone}


async def unlucky_prompt(stage):
    async def answer(_, prompt):
        failures = 11 if prompt == "unlucky" else int(prompt) % 2
        return 500 if stage.received[prompt] <= failures else await asyncio.sleep(0.1, 200)

    await stage.start(answer)
    # Another call succeeds between any two retries, whatever their jitter.
    await asyncio.gather(*(stage.run(str(n), n / 4) for n in range(120)), stage.run("unlucky", 6))
    return stage.failed


async def unlucky_at_light_load(stage):
    """One call arrives in 5 s. After 20 successes, an outage begins in which three calls need a retry."""

    async def answer(_, prompt):
        failures = {"20": 1, "21": 2, "22": 1, "23": 8}.get(prompt, 0)
        return 500 if stage.received[prompt] <= failures else await asyncio.sleep(1, 200)

    await stage.start(answer)
    await asyncio.gather(*(stage.run(str(n), 5 * n) for n in range(32)))
    return stage.failed


async def lone_overload(stage):
    """One call gets a 503 for 25 s, and one a 529. All other calls succeed at once."""

    async def answer(_, prompt):
        is_overloaded = prompt in ("503", "529") and stage.now < 25
        return int(prompt) if is_overloaded else await asyncio.sleep(0.6, 200)

    await stage.start(answer)
    await asyncio.gather(stage.run("503"), stage.run("529"), *(stage.run(str(n), 2 * n) for n in range(15)))
    return stage.failed


async def bad_prompts(stage):
    """Count how often a prompt that always fails is sent, by its status, the other traffic and its client."""

    async def answer(_, prompt):
        if prompt.startswith("bad"):
            return int(prompt.split()[1])
        return 500 if prompt.startswith("cured") and stage.received[prompt] == 1 else await asyncio.sleep(0.1, 200)

    async def traffic(gap_seconds):
        while True:
            await stage.call("good")
            await asyncio.sleep(gap_seconds)

    await stage.start(answer)
    clients = {"numbered": {}, "unnumbered": {"x-stainless-retry-count": ""}}
    for status, gap_seconds, client in product((500, 502), (0.3, 6), clients):
        prompt = f"bad {status} {gap_seconds} {client}"
        others = asyncio.create_task(traffic(gap_seconds))
        await stage.call(f"cured before {prompt}", retries=2)
        await stage.call(prompt, retries=2, headers=clients[client])
        await asyncio.gather(*(stage.call("good") for _ in range(10)))  # the breaker forgets this failure
        others.cancel()
    return {prompt: count for prompt, count in stage.received.items() if prompt.startswith("bad")}


async def uncounted_retries(stage):
    async def answer(*_):
        return await asyncio.sleep(0.1, 502 if stage.now < 20 else 200)

    await stage.start(answer)
    return await asyncio.gather(
        *(stage.call(each, retries=2, headers={"x-stainless-retry-count": ""}) for each in "ab")
    )


async def play(scene):
    """Return what a scene observed, and the log of its holds."""
    random.seed(0)
    logger, lines = logging.getLogger("agentscaler_gate.egress.hold_end"), BufferingHandler(10_000)
    logger.setLevel(logging.INFO)
    logger.handlers = [lines]
    async with AsyncExitStack() as stack:
        return await scene(HoldingGate(stack)), [each.getMessage() for each in lines.buffer]


if __name__ == "__main__":
    logging.getLogger().setLevel(logging.ERROR)
    scenes = (hang, hang_with_header, client_leaves, stateful, long_calls, token, pings, short_hold)
    scenes += (tight_limit, late, dropped, catches_timeouts, catches_connect_timeouts, catches_both)
    scenes += (recovers_unnoticed, clients_retry, other_model, long_outage, partial_outage, waves, uncounted_retries)
    scenes += (unlucky_prompt, unlucky_at_light_load, lone_overload, bad_prompts)
    with virtual_runner() as runner:
        print(json.dumps({each.__name__: runner.run(play(each)) for each in scenes}))
