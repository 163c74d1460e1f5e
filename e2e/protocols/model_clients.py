"""Programs that call Anthropic's API, and know only its base URL variable. Usage: model_clients.py SCENARIO."""

import asyncio
import sys
from typing import Any

MESSAGES = [{"role": "user", "content": "Hello"}]
REQUEST: dict[str, Any] = {"model": "large", "max_tokens": 100, "messages": MESSAGES}


async def anthropic_calls(*kinds: str) -> list[object]:
    """Make one call of each kind, and return its text, its token count or the name of its error."""
    import anthropic

    client = anthropic.AsyncAnthropic()

    async def call(kind: str) -> object:
        try:
            if kind == "stream":
                async with client.messages.stream(**REQUEST) as stream:
                    return await stream.get_final_text()
            if kind == "count":
                return (await client.messages.count_tokens(model="large", messages=MESSAGES)).input_tokens
            return (await client.messages.create(**REQUEST)).content[0].text
        except anthropic.APIError as error:
            return type(error).__name__

    return [await call(each) for each in kinds]


async def litellm_calls(calls: str, max_hold: str = "") -> list[object]:
    """Call the model `large`, whose fallback is `small`, and return the texts of the responses."""
    from litellm import Router

    headers = {"X-Agentscaler-Max-Hold": max_hold} if max_hold else {}
    router = Router(
        model_list=[
            {"model_name": "large", "litellm_params": {"model": "anthropic/large", "extra_headers": headers}},
            {"model_name": "small", "litellm_params": {"model": "anthropic/small"}},
        ],
        fallbacks=[{"large": ["small"]}],
    )
    return [(await router.acompletion(**REQUEST)).choices[0].message.content for _ in range(int(calls))]


print(*asyncio.run({"anthropic": anthropic_calls, "litellm": litellm_calls}[sys.argv[1]](*sys.argv[2:])))
