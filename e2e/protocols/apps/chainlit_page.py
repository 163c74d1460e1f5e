"""A chat with a login and an action button. An answer streams until its job ends."""

import asyncio

import chainlit as cl
from job import job


@cl.password_auth_callback
async def login(name: str, _password: str) -> cl.User:
    return cl.User(identifier=name)


@cl.on_chat_start
async def greet() -> None:
    await cl.Message("How can I help?").send()


@cl.action_callback("like")
async def like(_action: cl.Action) -> str:
    return "liked"


@cl.on_message
async def answer(message: cl.Message) -> None:
    reply, work = cl.Message(""), asyncio.create_task(job(message.content))
    while not work.done():
        await reply.stream_token("token ")
        await asyncio.sleep(0.5)
    await cl.Message("finished").send()
