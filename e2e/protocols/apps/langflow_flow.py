"""A Langflow flow that sends the prompt to the model."""

import os

from lfx.components.input_output import ChatInput, ChatOutput
from lfx.components.openai import OpenAIModelComponent
from lfx.graph import Graph

prompt = ChatInput()
model = OpenAIModelComponent().set(
    input_value=prompt.message_response,
    openai_api_base=os.environ["OPENAI_BASE_URL"],
    api_key=os.environ["OPENAI_API_KEY"],
    model_name="gpt-4o-mini",
    stream=True,
)
graph = Graph(prompt, ChatOutput().set(input_value=model.text_response))
