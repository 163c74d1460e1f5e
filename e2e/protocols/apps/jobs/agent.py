"""The agent that `adk api_server` serves under the name of this directory."""

from collections.abc import AsyncGenerator

from google.adk.agents import BaseAgent, InvocationContext
from google.adk.events import Event
from google.genai.types import Content, Part
from job import job


class Jobs(BaseAgent):
    async def _run_async_impl(self, ctx: InvocationContext) -> AsyncGenerator[Event, None]:
        result = await job(ctx.user_content.parts[0].text)
        yield Event(author=self.name, content=Content(role="model", parts=[Part(text=result)]))


root_agent = Jobs(name="jobs")
