"""Routes an agent's calls to model providers through the gate's egress proxy by rewriting its environment. Pure.

Model clients read their base URL from an environment variable. The agent's variable is set to the gate's address, and
its original definition is copied to the gate, which forwards to it. A URL that comes from a Secret or points to the
user's own proxy therefore keeps working, and the operator never has to read it.

Invariant: no call changes its destination. Only a variable that `env` sets is redirected, because the image, a `.env`
file or `envFrom` may give any other variable a value that the operator cannot see. A provider without such a variable
is *bypassed*: the agent calls it directly, and the gate gets `UNKNOWN_URL` for it. The gate's other arguments, such as
`--never-hold`, thus stay valid, and the arguments alone show which providers are bypassed.

To add a named provider:

1. Allow its name in the patterns for `spec.gate.providers` and `spec.gate.neverHold` in `api/gate.py`.
2. Add it to `PROVIDERS` below, with the variables from which its SDK reads the base URL.
3. Add it to `PROVIDERS` in `agentscaler_gate/egress/proxy.py`, if a gate without `--provider` should serve it.
4. Test it in `tests/unit/operator/sidecar/test_egress_variables.py`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from agentscaler.sidecar.args import EGRESS_PORT, NO_ARGS, GateArgs
from agentscaler.sidecar.env_from import NO_CONFIG_MAPS, ConfigMaps, copies, inherited
from agentscaler_gate.agent_proxy import LISTS, PLAIN_PROXIES, PROXIES, UNCHANGED_VARIABLE, exempt_localhost
from agentscaler_gate.defaults import UNKNOWN_URL

Body = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Provider:
    """A provider that can be selected by name."""

    variables: tuple[str, ...]
    """Variables from which clients read the base URL. The first one that `env` sets is used."""
    public: str
    """The URL that clients call if no variable is set."""
    version: str = ""
    """The path that clients expect at the end of the base URL."""


PROVIDERS: Final[Mapping[str, Provider]] = {
    # llama-index reads only the older variable.
    "openai": Provider(("OPENAI_BASE_URL", "OPENAI_API_BASE"), "https://api.openai.com", "/v1"),
    "anthropic": Provider(("ANTHROPIC_BASE_URL",), "https://api.anthropic.com"),
    "google": Provider(("GOOGLE_GEMINI_BASE_URL",), "https://generativelanguage.googleapis.com"),
}
_FOR_AZURE: Final = "For Azure OpenAI, set AZURE_OPENAI_ENDPOINT instead, and list that name in spec.gate.providers."
_PROXY_URL: Final = f"http://127.0.0.1:{EGRESS_PORT}/"
_LOCALHOST: Final = "127.0.0.1,localhost"
_AUTHORITIES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""CA certificate settings, which the gate needs behind a TLS-inspecting proxy."""
_REFERENCE: Final = re.compile(r"\$\(([^()]+)\)")


@dataclass(frozen=True, slots=True)
class Egress:
    """The arguments, variables and mounts that the gate container needs for the egress proxy."""

    args: GateArgs = NO_ARGS
    env: Sequence[Body] = ()
    mounts: Sequence[Body] = ()


def route_through_gate(agent: Body, providers: Sequence[str], config_maps: ConfigMaps = NO_CONFIG_MAPS) -> Egress:
    """Route the agent's calls to these providers through the gate. Modifies the container in place.

    Args:
        agent: The agent container.
        providers: Keys of `PROVIDERS`, or names of variables that contain another provider's base URL.
        config_maps: Those of its `envFrom` that could be read.
    """
    env = _Environment(agent)
    urls: list[str] = []
    addresses: dict[str, str] = {}
    for each in dict.fromkeys(providers):
        name = each.lower()
        variables = [variable for variable in _provider(each).variables if env.can_redirect(variable)]
        if not variables:
            urls.append(f"{name}={UNKNOWN_URL}")
            continue
        own = variables[0]
        urls.append(f"{name}=$({own})")
        # A second variable with another URL serves another client. Redirecting it would change where its prompts go.
        for variable in variables:
            if env.same(variable, own):
                slash = "/" if env.ends_with_slash(variable) else ""  # the agent may append a path to it
                addresses[variable] = f"{_PROXY_URL}{name}{slash}"
    args = GateArgs(egress_listen=f"127.0.0.1:{EGRESS_PORT}", providers=tuple(urls))
    if not addresses:
        return Egress(args)
    others = inherited(agent, config_maps, (*PROXIES, *LISTS, *_AUTHORITIES))
    seen = _Environment({"env": [*({"name": x.name, "value": x.value} for x in others.values()), *env.entries]})
    proxies = {name for name in env.names if name.upper() in PROXIES}
    authorities = {name for name in _AUTHORITIES if seen.has(name)}
    mounts = [each for each in agent.get("volumeMounts") or () if any(seen.is_below(a, each) for a in authorities)]
    needed = set(addresses)
    needed |= {name for name in authorities if env.has(name) or any(seen.is_below(name, each) for each in mounts)}
    needed |= proxies | {name for name in LISTS if env.has(name)}
    kept = [*(x.entry for x in others.values() if x.name in needed), *env.with_references(needed - others.keys())]
    # A variable in env hides that of a Secret, of a webhook or of the image. So a list is added only if it is needed.
    lists = LISTS if proxies or seen.may_proxy_localhost() else [name for name in LISTS if env.literal(name)]
    kept += copies(agent, (*PROXIES, *LISTS))
    if unchanged := ",".join(name for name in LISTS if name not in lists):
        kept.append({"name": UNCHANGED_VARIABLE, "value": unchanged})
    agent["env"] = env.changed(addresses, bypass_lists=lists)
    return Egress(args, kept, mounts)


def calls_forward_proxy(container: Body) -> bool:
    """Return whether a container of a pod is sure to send its calls for the egress proxy to a forward proxy.

    A webhook can add or replace the variables when the pod is created, so the template does not show this.
    """
    env = _Environment(container)
    if not env.has_plain_proxy():
        return False
    if not redirected_variables(container):
        return False
    lists = [env.literal(name) for name in LISTS if env.has(name)] or [None if container.get("envFrom") else ""]
    return not exempt_localhost(each for each in lists if each is not None)


def redirected_variables(container: Body) -> list[str]:
    """Return the variables of a container that point at the egress proxy."""
    env = _Environment(container)
    return [name for name in env.names if (env.literal(name) or "").startswith(_PROXY_URL)]


def bypassed_providers(args: GateArgs) -> tuple[str, ...]:
    """Return the names, in lower case, of the providers whose calls a gate does not get because it lacks their URL."""
    return tuple(name for name, url in args.provider_urls.items() if url == UNKNOWN_URL)


def bypass_warning(args: GateArgs, providers: Sequence[str]) -> str:
    """Return a request for the URLs that a gate lacks, or an empty string.

    Args:
        args: The gate's arguments.
        providers: `spec.gate.providers`.
    """
    names = [each for each in dict.fromkeys(providers) if each.lower() in bypassed_providers(args)]
    if not names:
        return ""
    variables = " and ".join(_provider(each).variables[0] for each in names)
    warning = (
        f"Calls to {' and '.join(names)} bypass the egress proxy, so the gate does not hold, limit, cache or count "
        f"them. Set {variables} in the agent container's env to the full URL that the agent calls, even if it is the "
        "public one. Use a value or a required key. An optional key or a variable of envFrom is not enough."
    )
    return f"{warning} {_FOR_AZURE}" if "openai" in names else warning


def _provider(name: str) -> Provider:
    return PROVIDERS.get(name) or Provider((name,), "")


class _Environment:
    """The variables in a container's `env`."""

    def __init__(self, container: Body) -> None:
        self.entries: list[Body] = list(container.get("env") or ())
        self._by_name = {each["name"]: each for each in self.entries}
        self._has_env_from = bool(container.get("envFrom"))

    @property
    def names(self) -> Sequence[str]:
        return tuple(self._by_name)

    def has(self, name: str) -> bool:
        """Return whether a variable is set and not empty. Clients treat an empty URL as unset."""
        entry = self._by_name.get(name, {})
        return bool(entry.get("value") or entry.get("valueFrom"))

    def has_plain_proxy(self) -> bool:
        """Return whether a forward proxy is set for plain HTTP."""
        return any(self.has(name) for name in self.names if name.upper() in PLAIN_PROXIES)

    def may_proxy_localhost(self) -> bool:
        """Return whether that proxy is set, and some list of exemptions is missing, unknown or lacks localhost."""
        lists = [self.literal(name) or "" for name in LISTS if self.has(name)] or [""]
        return self.has_plain_proxy() and not exempt_localhost(lists)

    def literal(self, name: str) -> str | None:
        """Return a variable's value, or None if it comes from a source or from another variable."""
        entry = self._by_name.get(name, {})
        value = str(entry.get("value") or "")
        return None if entry.get("valueFrom") or "$(" in value else value

    def same(self, name: str, other: str) -> bool:
        """Return whether two variables are sure to contain the same URL."""
        first, second = self._by_name[name], self._by_name[other]
        values = [str(each.get("value", "")).rstrip("/") for each in (first, second)]
        earlier, later = sorted((name, other), key=self.names.index)  # Only a reference to an earlier entry resolves.
        refers = str(self._by_name[later].get("value", "")).rstrip("/") == f"$({earlier})"
        return refers or (values[0] == values[1] and first.get("valueFrom") == second.get("valueFrom"))

    def ends_with_slash(self, name: str) -> bool:
        return str(self._by_name[name].get("value", "")).endswith("/")

    def can_redirect(self, name: str) -> bool:
        """Return whether the gate can get a variable's URL, and the agent can do with the gate's address instead."""
        is_usable = not self._is_start_of_other_url(name) and not self._has_more_than_address(name)
        return self.has(name) and self._is_certain(name) and is_usable

    def _has_more_than_address(self, name: str) -> bool:
        """Return whether a URL has credentials, a query or a fragment. The gate does not start with such a URL."""
        values = (str(each.get("value", "")) for each in self.entries if each["name"] == name)
        return any(re.search(r"://[^/]*@|[?#]", value) for value in values)

    def _is_certain(self, name: str) -> bool:
        """Return whether a variable is sure to resolve fully, and to the same value in another container."""
        defined: set[str] = set()
        for entry in self.with_references({name}):
            if any(source.get("optional") for source in (entry.get("valueFrom") or {}).values()):
                return False
            # Kubernetes resolves a reference from the earlier entries of `env`, and otherwise from `envFrom`.
            if self._has_env_from and not defined.issuperset(_REFERENCE.findall(str(entry.get("value", "")))):
                return False
            defined.add(entry["name"])
        return True

    def _is_start_of_other_url(self, name: str) -> bool:
        """Return whether another variable adds more than a path to this one, as in `$(LLM_URL):9000`."""
        extension = re.compile(rf"\$\({re.escape(name)}\)[\w:.-]")
        is_extended = any(extension.search(str(each.get("value", ""))) for each in self.entries)
        return is_extended and not self.ends_with_slash(name)

    def is_below(self, name: str, mount: Body) -> bool:
        """Return whether a variable contains a path inside a mount."""
        file, place = str(self._by_name[name].get("value", "")), str(mount["mountPath"]).rstrip("/")
        return file == place or file.startswith(f"{place}/")

    def with_references(self, names: set[str]) -> list[Body]:
        """Return these variables and all that they refer to, in their original order."""
        names, pending = set(names), list(names)
        while pending:
            more = set(_REFERENCE.findall(str(self._by_name[pending.pop()].get("value", ""))))
            more = {name for name in more if name in self._by_name} - names
            names |= more
            pending += more
        return [dict(each) for each in self.entries if each["name"] in names]

    def changed(self, values: Mapping[str, str], *, bypass_lists: Sequence[str]) -> list[Body]:
        """Return all variables with these values replaced. The order is kept for `$(VAR)` references."""
        new = {name: [{"name": name, "value": value}] for name, value in values.items()}
        new |= {name: list(self._no_proxy(name)) for name in bypass_lists}
        updated = [part for each in self.entries for part in new.pop(each["name"], [each])]
        return [*updated, *(part for parts in new.values() for part in parts)]

    def _no_proxy(self, name: str) -> Iterator[Body]:
        """Add localhost to the hosts that bypass the proxy. Clients read either spelling of the name."""
        # Kubernetes leaves a reference to an unset variable as it is, and such an entry matches no host.
        unknown = {"value": ",".join(f"$({each})" for each in LISTS) if self._has_env_from else ""}
        own = next((self._by_name[each] for each in (name, name.swapcase()) if self.has(each)), unknown)
        if "valueFrom" in own:
            copy = f"AGENTSCALER_{name}"
            yield {"name": copy, "valueFrom": own["valueFrom"]}
            own = {"value": f"$({copy})"}
        others = str(own["value"]).removesuffix(_LOCALHOST).removesuffix(",")
        is_everything = others == "*"  # Some clients accept the wildcard only as the whole value.
        yield {"name": name, "value": others if is_everything else f"{others},{_LOCALHOST}".lstrip(",")}
