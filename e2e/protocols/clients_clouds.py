"""Programs that use clients of Gemini, Bedrock and OpenAI with their defaults. Usage: clients_clouds.py SCENARIO."""

import sys
from contextlib import ExitStack


def gemini() -> object:
    """Return the text of a response, or the status of its error."""
    from google import genai

    with genai.Client() as client:
        try:
            return client.models.generate_content(model="m", contents="Hello").text
        except genai.errors.APIError as error:
            return error.code


def bedrock(model: str) -> object:
    """Return the texts of a response, a stream and a response in the model's own format."""
    import anthropic
    import litellm

    request = {"max_tokens": 9, "messages": [{"role": "user", "content": "Hello"}]}
    whole = litellm.completion(f"bedrock/converse/{model}", **request)
    stream = litellm.completion(f"bedrock/converse/{model}", stream=True, **request)
    streamed = "".join(each.choices[0].delta.content or "" for each in stream)
    own = anthropic.AnthropicBedrock().messages.create(model=model, **request)
    return f"{whole.choices[0].message.content} {streamed} {own.content[0].text}"


def sockets(count: str) -> object:
    """Get a response on each of several sockets. Return the status of an HTTP call beside them, or of a refusal."""
    import openai
    from websockets.exceptions import InvalidStatus

    client = openai.OpenAI()
    with ExitStack() as stack:
        try:
            opened = [stack.enter_context(client.responses.connect()) for _ in range(int(count))]
        except InvalidStatus as error:
            return error.response.status_code
        for each in opened:
            each.response.create(model="m", input="Hello")
        for each in opened:
            assert [each.recv().type, each.recv().type] == ["response.created", "response.completed"]
        return client.responses.with_raw_response.create(model="m", input="Hello").status_code


print(globals()[sys.argv[1]](*sys.argv[2:]))
