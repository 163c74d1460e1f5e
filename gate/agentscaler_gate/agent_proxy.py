"""The agent's forward proxy variables, as the gate gets them when its pod starts.

The operator cannot read Secrets, a ConfigMap can change, and a webhook adds variables only to pods. So only the gate
sees the values that apply. The template gives it the same sources as the agent, through variables that an older gate
ignores.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

PLAIN_PROXIES: Final = ("HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy")
"""The proxies for plain HTTP, which the egress proxy serves."""
PROXIES: Final = (*PLAIN_PROXIES, "HTTPS_PROXY", "https_proxy")
LISTS: Final = ("NO_PROXY", "no_proxy")
"""The lists of hosts that bypass the proxy. Clients differ in which spelling they prefer."""
UNCHANGED_VARIABLE: Final = "AGENTSCALER_CHECK_LISTS"
"""Names the lists that the agent has as the gate does, because the operator has not added localhost to them."""
REFUSAL: Final = (
    "The pod has HTTP_PROXY or ALL_PROXY, and NO_PROXY or no_proxy lacks 127.0.0.1. The agent could send its provider "
    "calls to that forward proxy instead of the gate, with their API key in clear text. Add 127.0.0.1 to the list in "
    "the Secret, ConfigMap or webhook that sets the proxy, or set NO_PROXY and no_proxy in the agent container's env."
)
_COPY: Final = re.compile(rf"AGENTSCALER_({'|'.join((*PROXIES, *LISTS))})_(\d+)")


def copy_name(variable: str, position: int) -> str:
    """Return the gate's name for a variable from the source at this position of the agent's `envFrom`."""
    return f"AGENTSCALER_{variable}_{position}"


def from_sources(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the agent gets from `envFrom`. A later source wins, and `env` hides all of them."""
    copies = sorted((int(x[2]), x[1], value) for name, value in environment.items() if (x := _COPY.fullmatch(name)))
    return {name: value for _, name, value in copies if name not in environment}


def exempt_localhost(lists: Iterable[str]) -> bool:
    """Return whether every one of these lists keeps calls to 127.0.0.1 off the proxy."""
    return all(each == "*" or "127.0.0.1" in each for each in lists)


def proxies_localhost(environment: Mapping[str, str]) -> bool:
    """Return whether the gate's variables show that the agent's calls for it can go to a forward proxy."""
    if UNCHANGED_VARIABLE not in environment or not any(map(environment.get, PLAIN_PROXIES)):
        return False
    unchanged = environment[UNCHANGED_VARIABLE].split(",")
    lists = [value for name in LISTS if (value := environment.get(name) if name in unchanged else "127.0.0.1")]
    # A reference that is left names a variable that only the agent has, so that list is unknown.
    return not exempt_localhost(each for each in lists or [""] if "$(" not in each)
