"""A call to the Pipecat bot. Usage: pipecat_caller.py URL NAME.

It creates `started-NAME` when its audio comes back, and `finished-NAME` when that still works after the release.
"""

import asyncio
import sys
from pathlib import Path

from pipecat.frames.protobufs.frames_pb2 import AudioRawFrame, Frame
from websockets.asyncio.client import ClientConnection, connect

URL, NAME = sys.argv[1:]
AUDIO = Frame(audio=AudioRawFrame(audio=b"\x01\x10" * 640, sample_rate=16000, num_channels=1))
AUDIO_SECONDS = 0.04


async def speak(connection: ClientConnection) -> None:
    while True:
        await connection.send(AUDIO.SerializeToString())
        await asyncio.sleep(AUDIO_SECONDS)


async def call() -> None:
    async with connect(URL, open_timeout=None) as connection:
        microphone = asyncio.create_task(speak(connection))
        async for message in connection:
            if Frame.FromString(message).HasField("audio"):
                await asyncio.to_thread(Path(f"started-{NAME}").touch)
                if await asyncio.to_thread(Path("release").exists):
                    await asyncio.to_thread(Path(f"finished-{NAME}").touch)
                    break
        microphone.cancel()


asyncio.run(call())
