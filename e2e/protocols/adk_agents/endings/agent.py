"""An ADK agent whose model ends with the finish reason that the prompt names."""

from collections.abc import AsyncGenerator

from google.adk.agents import LlmAgent
from google.adk.models import BaseLlm, LlmRequest, LlmResponse
from google.genai import types


class Model(BaseLlm):
    """Calls the tool, and then ends. The second word of the prompt is the size of the tool's result."""

    async def generate_content_async(self, llm_request: LlmRequest, **_: object) -> AsyncGenerator:
        reason, size = llm_request.contents[0].parts[0].text.split()
        if len(llm_request.contents) == 1:
            call = types.Part.from_function_call(name="fetch", args={"size": int(size)})
            candidate = types.Candidate(content=types.ModelContent([call]), finish_reason="STOP")
        else:
            candidate = types.Candidate(content=types.ModelContent("Hello") if reason == "STOP" else None)
            candidate.finish_reason = types.FinishReason(reason)
        yield LlmResponse.create(types.GenerateContentResponse(candidates=[candidate]))


def fetch(size: int) -> str:
    """Fetch a document."""
    return "a" * size


root_agent = LlmAgent(name="endings", model=Model(model="m"), tools=[fetch])
