"""The gate: a sidecar reverse proxy that limits, queues, measures and drains the runs of an agent in any language.

It is built on `agentscaler_runtime`. It imports no code of the operator.

`command.py` reads the flags of `flags.py`, and `serve.py` starts the process. The subpackages are:

- `inbound`: the proxy for the requests of clients to the agent.
- `egress`: the proxy for the agent's calls to model providers.
- `provider_wait`: the rules that keep new runs queued while a model provider fails.
- `peers`: the sharing of queued runs and sessions between the gates of a service.
- `standby`: the gate without an agent that receives requests while a service has no pods.
- `work`: the record of unfinished work, for which a drain waits.
- `protocols`: the conventions of agent protocols, such as MCP.
- `transport`: connections and HTTP forwarding.
"""

import sys
from pathlib import Path

# The wheel bundles the runtime. The gate uses the runtime's internals, so this copy takes precedence over a separately
# installed agentscaler-runtime, which may have another version. A source tree has no such directory.
_BUNDLED = Path(__file__).parent / "_bundled"
if _BUNDLED.is_dir():
    sys.path.insert(0, str(_BUNDLED))
