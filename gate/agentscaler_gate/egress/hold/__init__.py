"""Decides whether the egress proxy holds a failing provider call, when it retries the call, and when it gives up.

To *hold* a call means that the proxy keeps the agent waiting and retries the call, instead of returning the provider's
error. That saves the run (the agent request) that would fail with its call.

A *call* is what the agent's code asks of a provider. The agent's SDK sends it as one *request*, and usually as up to
two more if it gets an error. Each time that the proxy sends a request on is an *attempt*.

Invariant: a call that may have reached the provider is sent again only if it changes nothing there, and every hold has
an end.

Start with `loop`, which takes one request through its attempts. It uses the other modules:

- `state`, `target_health` and `holds` have the state of one request, of one model and of the whole proxy.
- `outcomes` records the result of each attempt in that state.
- `sdk_retries` connects an SDK's retry with its earlier request.
- `retry_rules` decides whether a failure may be retried at all.
- `limits` and `deadline` decide when a hold ends.
- `hangs` decides whether a call is failed at once, because it would only wait for its timeout.
"""
