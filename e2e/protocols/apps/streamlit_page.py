"""A page that streams an answer until the job in its query string ends."""

import asyncio

import streamlit as st
from job import job


async def answer(name: str) -> None:
    work = asyncio.create_task(job(name))
    while not work.done():
        st.text("token")
        await asyncio.sleep(0.5)


st.title("How can I help?")
if "job" in st.query_params:
    asyncio.run(answer(st.query_params["job"]))
