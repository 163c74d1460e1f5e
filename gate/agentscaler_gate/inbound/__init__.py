"""The inbound proxy: the path of a request from a client to the agent, and of its response back.

Start with `proxy.py`, which classifies each request. `runner.py` makes a run wait for a worker. `relay.py` then
transfers the request, and `exchange.py` contains its state. If the gate shares its queue with the gates of other pods,
`sharing.py` extends the proxy, and `peer_relays.py` extends the relay. The other modules watch the requests that pass:

- `progress.py` learns what work a drain must wait for.
- `overload.py` collects signs that the agent is full, with the help of `refusals.py` and `probes.py`.
- `nested.py` ends deadlocks between runs that call their own service.
- `bypass.py` finds clients that skip the gate.
"""
