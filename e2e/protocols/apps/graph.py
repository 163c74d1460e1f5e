"""The graphs that `langgraph dev` serves."""

from job import job
from langgraph.graph import START, StateGraph
from typing_extensions import TypedDict


class State(TypedDict):
    text: str


async def work(state: State) -> State:
    return {"text": await job(state["text"])}


async def echo(state: State) -> State:
    if state["text"] == "raise":
        raise RuntimeError("the database is down")
    return state


chat = StateGraph(State).add_node(echo).add_edge(START, "echo").compile()
graph = StateGraph(State).add_node(work).add_edge(START, "work").compile()
