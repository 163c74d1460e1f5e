"""The work of every agent in these tests. It reports its progress with files in the working directory."""

import asyncio
from pathlib import Path


async def job(name: str) -> str:
    """Create `started-NAME`, wait for the file `release`, and create `finished-NAME`."""
    await asyncio.to_thread(Path(f"started-{name}").touch)
    while not await asyncio.to_thread(Path("release").exists):  # noqa: ASYNC110 (another process creates the file)
        await asyncio.sleep(0.05)
    await asyncio.to_thread(Path(f"finished-{name}").touch)
    return f"done {name}"
