"""The graph that `langgraph dev` serves."""

from job import job
from langgraph.graph import START, StateGraph
from typing_extensions import TypedDict


class State(TypedDict):
    text: str


async def work(state: State) -> State:
    return {"text": await job(state["text"])}


graph = StateGraph(State).add_node(work).add_edge(START, "work").compile()
