"""A Haystack pipeline that sends the prompt to the model."""

from collections.abc import AsyncGenerator

from hayhooks import BasePipelineWrapper, async_streaming_generator
from haystack import Pipeline
from haystack.components.generators.chat import OpenAIChatGenerator
from haystack.dataclasses import ChatMessage


class PipelineWrapper(BasePipelineWrapper):
    def setup(self) -> None:
        self.pipeline = Pipeline()
        self.pipeline.add_component("model", OpenAIChatGenerator())

    def run_api(self, prompt: str) -> str:
        return self.pipeline.run(_input(prompt))["model"]["replies"][0].text

    async def run_chat_completion_async(self, model: str, messages: list[dict], body: dict) -> AsyncGenerator:  # noqa: ARG002
        return async_streaming_generator(pipeline=self.pipeline, pipeline_run_args=_input(messages[-1]["content"]))


def _input(prompt: str) -> dict:
    return {"model": {"messages": [ChatMessage.from_user(prompt)]}}
