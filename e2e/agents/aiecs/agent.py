"""An agent on AIECS, served by FastAPI. `/run` calls the model once, and `/lookup` also calls a blocking tool."""

import json
import time
from typing import ClassVar
from uuid import uuid4

from dotenv import load_dotenv

load_dotenv("/etc/agentscaler/aiecs.env", override=True)  # before AIECS reads its settings

from aiecs.domain.agent import AgentConfiguration, HybridAgent, LLMAgent
from aiecs.llm import OpenAIClient
from aiecs.tools.base_tool import BaseTool
from aiecs.tools.tool_executor import ExecutorConfig
from fastapi import FastAPI, HTTPException

TOOL_SECONDS = 8
"""With AIECS's timeout of 30 seconds, a thread serves three such calls in a row, and the fourth times out."""


class Lookup(BaseTool):
    description = "Fetches the document with a key."
    parameters: ClassVar = {  # `op` selects the method
        "type": "object",
        "properties": {"op": {"type": "string", "enum": ["fetch"]}, "key": {"type": "string"}},
        "required": ["op", "key"],
    }

    def fetch(self, key: str) -> dict[str, str]:
        time.sleep(TOOL_SECONDS)
        return {"text": f"The document {key}"}


client = OpenAIClient()  # key and address come from the environment
tool = Lookup()
app = FastAPI()


@app.post("/run")
async def run() -> dict[str, object]:
    agent = LLMAgent(str(uuid4()), "weather", client, AgentConfiguration(llm_model="gpt-4o"))
    await agent.initialize()
    result = await agent.execute_task({"description": "What is the weather in Lisbon?"}, {})
    return {"answer": result["output"]}


@app.post("/lookup")
async def lookup() -> dict[str, object]:
    agent = HybridAgent(str(uuid4()), "librarian", client, {"lookup": tool}, AgentConfiguration(llm_model="gpt-4o"))
    await agent.initialize()
    result = await agent.execute_task({"description": "Fetch the document about Lisbon."}, {})
    if not result["success"]:
        raise HTTPException(502, result["output"])
    steps = json.dumps(result["reasoning_steps"], default=str)
    return {"found": "The document Lisbon" in steps, "timed_out": "timed out" in steps}


@app.get("/health")
async def health() -> dict[str, object]:
    return ExecutorConfig().model_dump()
