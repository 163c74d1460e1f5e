"""Visitors of chat pages. They print their times, which `pytest -rP` shows.

Usage: clients_pages.py URL ADMIN_URL SCENARIO AGENT_URL
"""
# ruff: noqa: PLC0415 (each scenario imports only its own SDK)

import asyncio
import shutil
import sys
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import aiohttp
import socketio
from playwright.async_api import async_playwright
from workers import LONG_SECONDS, NAMES, QUEUED, TIMEOUT_SECONDS, busy, expect, fill, metric, release, until

URL, ADMIN, SCENARIO, AGENT = sys.argv[1:]
LABELS = {URL: "with the gate", AGENT: "without the gate"}
USER = {"username": "ann", "password": "secret"}


@asynccontextmanager
async def browser(*, login: bool) -> AsyncIterator[Callable[[str], Awaitable[None]]]:
    """Yield a function that opens a page as a new visitor and waits for the greeting, which comes over a WebSocket."""
    chromium = shutil.which("chromium")
    assert chromium, "Install Chromium, so that `chromium` is on your PATH."
    only_local = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"  # the pages link to fonts
    async with async_playwright() as playwright:
        launched = await playwright.chromium.launch(executable_path=chromium, args=[only_local, "--disable-gpu"])

        async def visit(url: str) -> None:
            page = await launched.new_page(locale="en-US")
            page.set_default_timeout(1000 * TIMEOUT_SECONDS)
            started = time.monotonic()
            if login:
                assert (await page.request.post(f"{url}/login", form=USER)).ok
            await page.goto(url)
            await page.wait_for_function("() => document.body.innerText.includes('How can I help?')", polling=50)
            print(f"First screen {LABELS[url]}: {time.monotonic() - started:.2f} s", flush=True)
            await page.close()

        print("Warm-up. ", end="")
        await visit(AGENT)
        yield visit


async def streamlit(http: aiohttp.ClientSession) -> None:
    from streamlit.proto.BackMsg_pb2 import BackMsg
    from streamlit.proto.ForwardMsg_pb2 import ForwardMsg

    async def run_script(name: str, query: str = "") -> None:
        await tabs[name].send_bytes(BackMsg(rerun_script={"query_string": query}).SerializeToString())
        while not ForwardMsg.FromString(await tabs[name].receive_bytes()).HasField("script_finished"):
            pass

    async with browser(login=False) as visit:
        tabs = {name: await http.ws_connect(f"{URL}/_stcore/stream", protocols=["streamlit"]) for name in NAMES}
        await asyncio.gather(*map(run_script, NAMES))
        await expect(ADMIN, running=0, queued=0)
        async with busy(ADMIN, lambda name: run_script(name, f"job={name}"), queued=0):
            await visit(URL)
            await visit(AGENT)


class Tab:
    """Sends what Chainlit's page sends."""

    def __init__(self, http: aiohttp.ClientSession, url: str = URL) -> None:
        self.id, self._http, self._url = str(uuid.uuid4()), http, url
        self.socket = socketio.AsyncClient(reconnection=False, request_timeout=20, http_session=http)
        self._messages = asyncio.Queue()
        self.socket.on("new_message", self._messages.put)

    async def post(self, path: str, **options: object) -> dict:
        async with self._http.post(self._url + path, raise_for_status=True, **options) as response:
            return await response.json()

    async def open(self) -> None:
        await self.post("/set-session-cookie", json={"session_id": self.id})
        await self.connect()

    async def connect(self) -> None:
        auth = {"sessionId": self.id, "clientType": "webapp", "userEnv": "{}"}
        await self.socket.connect(
            self._url, socketio_path="/ws/socket.io", transports=["websocket"], auth=auth, wait_timeout=20
        )
        await self.socket.emit("connection_successful")
        await self._receive("How can I help?")

    async def chat(self, name: str) -> None:
        message = {"id": str(uuid.uuid4()), "name": "ann", "type": "user_message", "output": name, "createdAt": ""}
        await self.socket.emit("client_message", {"message": message})
        await self._receive("finished")

    async def _receive(self, text: str) -> None:
        while (await self._messages.get())["output"] != text:
            pass


async def chainlit(http: aiohttp.ClientSession) -> None:
    async with browser(login=True) as visit:
        await Tab(http, AGENT).post("/login", data=USER)  # the gate sees its first login when it is full
        tabs = [Tab(http) for _ in range(18)]
        await asyncio.gather(*(each.open() for each in tabs))
        await expect(ADMIN, running=0, queued=0)
        chats = await fill(ADMIN, lambda name: tabs.pop().chat(name))
        await visit(URL)
        await visit(AGENT)

    chats += [asyncio.create_task(each.chat(each.id)) for each in tabs]  # open tabs can exceed the limit
    await expect(ADMIN, running=len(chats), queued=0)
    tab = Tab(http)
    await tab.post("/login", data=USER)
    await tab.open()
    action = {"sessionId": tab.id, "action": {"name": "like", "payload": {}}}
    assert (await tab.post("/project/action", json=action))["response"] == "liked"
    form = aiohttp.FormData()
    form.add_field("file", b"hello", filename="a.txt", content_type="text/plain")
    assert (await tab.post(f"/project/file?session_id={tab.id}", data=form))["id"]
    await expect(ADMIN, running=len(chats), queued=0)
    release()
    await asyncio.gather(*chats)


async def chainlit_reconnect(http: aiohttp.ClientSession) -> None:
    """Open 60 tabs at once, as after a rollout. They must not open in batches that each wait for idle workers."""

    async def open_tabs(url: str, start: Callable[[Tab], Awaitable[None]] = Tab.open) -> list[float]:
        """Return the queue depths that the gate exported meanwhile."""
        started, depths = time.monotonic(), []
        tabs = asyncio.gather(*(start(Tab(http, url)) for _ in range(60)))
        await asyncio.sleep(0.2)
        await Tab(http, url).post("/login", data=USER)
        print(f"Login {LABELS[url]}: {time.monotonic() - started - 0.2:.2f} s")
        await until(lambda: depths.append(metric(ADMIN, QUEUED)) or tabs.done())
        await tabs
        print(f"60 tabs {LABELS[url]}: {time.monotonic() - started:.2f} s, at most {max(depths):.0f} queued")
        return depths

    await Tab(http, AGENT).post("/login", data=USER)
    await open_tabs(AGENT)
    depths = await open_tabs(URL)
    falling = {each for each in depths[depths.index(max(depths)) :] if each}
    assert len(falling) <= 3, f"the queue emptied in batches: {depths}"
    await asyncio.sleep(2 * LONG_SECONDS)  # until the tabs are idle, which no gauge shows for those that are no runs
    await expect(ADMIN, running=0, queued=0)
    # Only the sockets, because the workers limit a burst of quick POST requests in a pod without runs.
    assert not any(await open_tabs(URL, Tab.connect)), "sockets were queued although their kind is known to be idle"


async def main() -> None:
    cookies, timeout = aiohttp.CookieJar(unsafe=True), aiohttp.ClientTimeout(TIMEOUT_SECONDS)
    async with aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0), cookie_jar=cookies, timeout=timeout
    ) as http:
        await globals()[SCENARIO](http)


asyncio.run(main())
