"""The gate: a sidecar reverse proxy that limits, queues, measures and drains the runs of an agent in any language.

It is built on `agentscaler_runtime`. It imports no code of the operator.
"""

import sys
from pathlib import Path

# The wheel bundles the runtime. The gate uses the runtime's internals, so this copy takes precedence over a separately
# installed agentscaler-runtime, which may have another version. A source tree has no such directory.
_BUNDLED = Path(__file__).parent / "_bundled"
if _BUNDLED.is_dir():
    sys.path.insert(0, str(_BUNDLED))
