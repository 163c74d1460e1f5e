"""The gate's HTTP layer: listeners, connections and forwarding. It does not decide which request may run.

`port.py` listens, and `connection.py` serves one client within the bounds of `limits.py` and the memory budget of
`budget.py`. `agent.py` sends a request to the agent, and `http.py` streams the response back. Only this package uses
private names of aiohttp and asyncio.
"""
