"""An agent for examples/aiecs.yaml. See docs/how-to/frameworks/aiecs.md."""

# ruff: noqa: ANN201, D101, D102, D103, E402, RUF012 (a short sample, which loads its settings first)

import json
from uuid import uuid4

from dotenv import load_dotenv

load_dotenv("/etc/agentscaler/aiecs.env", override=True)  # before the first import of aiecs

from aiecs.domain.agent import AgentConfiguration, HybridAgent
from aiecs.llm import OpenAIClient
from aiecs.tools.base_tool import BaseTool
from fastapi import FastAPI, HTTPException
from fastapi.responses import StreamingResponse


class Lookup(BaseTool):
    description = "Fetches the document with a key."
    parameters = {  # `op` selects the method
        "type": "object",
        "properties": {"op": {"type": "string", "enum": ["fetch"]}, "key": {"type": "string"}},
        "required": ["op", "key"],
    }

    def fetch(self, key: str) -> dict:
        return {"text": f"The document {key}"}


client = OpenAIClient()  # reads OPENAI_API_KEY and OPENAI_BASE_URL
tools = {"lookup": Lookup()}
app = FastAPI()


async def new_agent():
    config = AgentConfiguration(llm_model="gpt-4o", temperature=0)
    agent = HybridAgent(str(uuid4()), "librarian", client, tools, config)
    await agent.initialize()
    return agent


@app.post("/run")
async def run(body: dict):
    agent = await new_agent()
    result = await agent.execute_task({"description": body["question"]}, {})
    if not result["success"]:  # for example at the iteration limit, where AIECS raises no exception
        raise HTTPException(502, result["output"])
    return {"answer": result["output"]}


@app.post("/stream")
async def stream(body: dict):
    agent = await new_agent()
    events = agent.execute_task_streaming({"description": body["question"]}, {})
    lines = (f"data: {json.dumps(event, default=str)}\n\n" async for event in events)
    return StreamingResponse(lines, media_type="text/event-stream")


@app.get("/health")
async def health():
    return "ok"
