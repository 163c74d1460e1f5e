"""A LangGraph agent whose runs take ten minutes, served by FastAPI.

With NODE=sync, its node is not async. LangGraph then runs it in the event loop's default executor, a hidden pool.
"""

import os
import time
from typing import TypedDict

from fastapi import FastAPI
from langchain_openai import ChatOpenAI
from langgraph.graph import END, START, StateGraph

model = ChatOpenAI(model="gpt-4o")  # key and address come from the environment


class State(TypedDict):
    until: float


def call_model(state: State) -> State:
    model.invoke("What is the next step?")
    return state


async def await_model(state: State) -> State:
    await model.ainvoke("What is the next step?")
    return state


builder = StateGraph(State)
builder.add_node("model", call_model if os.environ["NODE"] == "sync" else await_model)
builder.add_edge(START, "model")
builder.add_conditional_edges("model", lambda state: "model" if time.monotonic() < state["until"] else END)
graph = builder.compile()

app = FastAPI()


@app.post("/run")
async def run() -> dict[str, bool]:
    await graph.ainvoke({"until": time.monotonic() + 600}, {"recursion_limit": 1000})
    return {"done": True}
