"""The inbound proxy: the path of a request from a client to the agent, and of its response back.

Start with `proxy.py`, which classifies each request and makes runs wait for a worker. `relay.py` then transfers the
request, and `exchange.py` holds its state. If the gate shares its queue with the gates of other pods, `sharing.py`
extends the proxy, and `peer_relays.py` extends the relay. Each of the other modules answers one question about the
requests that pass.
"""
