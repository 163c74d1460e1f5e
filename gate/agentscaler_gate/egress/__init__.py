"""The egress proxy: the part of the gate that forwards the agent's calls to its model providers.

During an outage or a rate limit, the proxy *holds* a failing call: it keeps the agent waiting and retries the call, so
that the run (the agent request) can finish. It also counts tokens, and can cache responses.

Start with `proxy`, which receives each call. `provider_call` sends it, `hold` decides on its retries, and `cache` may
answer it without the provider.
"""
