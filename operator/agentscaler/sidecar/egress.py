"""Routes an agent's calls to model providers through the gate's egress proxy by rewriting its environment. Pure.

Model clients read their base URL from an environment variable. The agent's variable is set to the gate's address, and
its original definition is copied to the gate, which forwards to it. A URL that comes from a Secret or points to the
user's own proxy therefore keeps working, and the operator never has to read it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from agentscaler.sidecar.args import EGRESS_PORT, NO_ARGS, GateArgs
from agentscaler.sidecar.env_from import NO_CONFIG_MAPS, ConfigMaps, copies, inherited
from agentscaler_gate.agent_proxy import LISTS, PLAIN_PROXIES, PROXIES, UNCHANGED_VARIABLE, exempt_localhost

Body = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Provider:
    """A provider that can be selected by name."""

    variables: tuple[str, ...]
    """Variables from which clients read the base URL. The first one that the container sets is used."""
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
_AZURE: Final = re.compile(r"AZURE_OPENAI_\w+|AZURE_API_BASE|OPENAI_API_VERSION")
"""Variables that show an Azure client. Such clients call a URL in OpenAI's variables, or refuse to start beside one."""
_FOR_AZURE: Final = "For Azure OpenAI, set AZURE_OPENAI_ENDPOINT instead, and list that name in spec.gate.providers."
_LOCALHOST: Final = "127.0.0.1,localhost"
_AUTHORITIES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""CA certificate settings, which the gate needs behind a TLS-inspecting proxy."""
_REFERENCE: Final = re.compile(r"\$\(([^()]+)\)")


class EgressError(ValueError):
    """The container's calls cannot be routed through the gate. The message says why and what to do."""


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
        providers: Keys of `PROVIDERS`, or names of variables that hold another provider's base URL.
        config_maps: Those of its `envFrom` that could be read.

    Raises:
        EgressError: The base URL cannot be determined from the container spec.
    """
    env = _Environment(agent)
    urls, needed, addresses = list[str](), set[str](), dict[str, str]()
    for each in dict.fromkeys(providers):
        known = PROVIDERS.get(each) or Provider((each,), "")
        name = each.lower()
        own = next((variable for variable in known.variables if env.has(variable)), None)
        if own is None and (agent.get("envFrom") or not known.public):
            raise EgressError(_unknown(agent, known))
        if own is not None and not env.is_certain(own, has_env_from=bool(agent.get("envFrom"))):
            raise EgressError(
                f"container {agent['name']} takes {own} from an optional key, or builds it from variables that "
                "envFrom may provide, so the gate might not get the same URL. Set the full URL in env, or take it from "
                "a required key."
            )
        needed |= {own} if own else set()
        urls.append(f"{name}={f'$({own})' if own else known.public}")
        path = "" if own else known.version
        # A second variable with another URL serves another client. Redirecting it would change where its prompts go.
        same = [variable for variable in known.variables if env.has(variable) and env.same(variable, own or "")]
        if each != "openai" or not env.shows_azure():
            same += [variable for variable in known.variables if not env.has(variable)]
        for variable in same:
            slash = "/" if (env.literal(variable) or "").endswith("/") else ""  # the agent may append a path to it
            addresses[variable] = f"http://127.0.0.1:{EGRESS_PORT}/{name}{path}{slash}"
    others = inherited(agent, config_maps, (*PROXIES, *LISTS, *_AUTHORITIES))
    seen = _Environment({"env": [*({"name": x.name, "value": x.value} for x in others.values()), *env.entries]})
    proxies = {name for name in env.names if name.upper() in PROXIES}
    authorities = {name for name in _AUTHORITIES if seen.has(name)}
    mounts = [each for each in agent.get("volumeMounts") or () if any(seen.is_below(a, each) for a in authorities)]
    needed |= {name for name in authorities if env.has(name) or any(seen.is_below(name, each) for each in mounts)}
    needed |= proxies | {name for name in LISTS if env.has(name)}
    kept = [*(x.entry for x in others.values() if x.name in needed), *env.with_references(needed - others.keys())]
    # A variable in env hides that of a Secret, of a webhook or of the image. So a list is added only if it is needed.
    lists = LISTS if proxies or seen.may_proxy_localhost() else [name for name in LISTS if env.literal(name)]
    kept += copies(agent, (*PROXIES, *LISTS))
    if unchanged := ",".join(name for name in LISTS if name not in lists):
        kept.append({"name": UNCHANGED_VARIABLE, "value": unchanged})
    agent["env"] = env.changed(addresses, bypass_lists=lists)
    return Egress(GateArgs(egress_listen=f"127.0.0.1:{EGRESS_PORT}", providers=tuple(urls)), kept, mounts)


def calls_forward_proxy(container: Body) -> bool:
    """Return whether a container of a pod is sure to send its calls for the egress proxy to a forward proxy.

    A webhook can add or replace the variables when the pod is created, so the template does not show this.
    """
    env = _Environment(container)
    if not env.has_plain_proxy():
        return False
    if not any((env.literal(name) or "").startswith(f"http://127.0.0.1:{EGRESS_PORT}/") for name in env.names):
        return False
    lists = [env.literal(name) for name in LISTS if env.has(name)] or [None if container.get("envFrom") else ""]
    return not exempt_localhost(each for each in lists if each is not None)


def assumed_variables(args: GateArgs) -> tuple[str, ...]:
    """Return the base URL variables that were unset in `env`, so that a gate forwards to the provider's public URL.

    The image or a `.env` file may set them to another URL, which the operator cannot see and the pod's `env` overrides.
    """
    return tuple(each.variables[0] for name, each in PROVIDERS.items() if args.provider_urls.get(name) == each.public)


def assumed_url_warning(variables: Sequence[str]) -> str:
    """Return the warning for the result of `assumed_variables`."""
    urls = {each.variables[0]: each.public + each.version for each in PROVIDERS.values()}
    return (
        f"The agent container does not set {' or '.join(variables)} in env, so the gate sends its prompts and API key "
        f"to {' and '.join(urls[each] for each in variables)}. This overrides any URL in the image or in a .env file. "
        "Set the URL that the agent should call in env, even if it is the public one."
    ) + _azure_advice(variables)


def _azure_advice(variables: Sequence[str]) -> str:
    return f" {_FOR_AZURE}" if PROVIDERS["openai"].variables[0] in variables else ""


def _unknown(agent: Body, provider: Provider) -> str:
    variable = provider.variables[0]
    if not provider.public:
        return f"container {agent['name']} does not set {variable}. Set it in env to the provider's base URL."
    return (
        f"container {agent['name']} uses envFrom, so the operator cannot tell whether {variable} is set. "
        f"Set the base URL explicitly in env, for example {variable}: {provider.public}{provider.version}."
    ) + _azure_advice([variable])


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

    def shows_azure(self) -> bool:
        """Return whether a variable of an Azure OpenAI client is set."""
        return any(self.has(name) for name in self.names if _AZURE.fullmatch(name))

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
        """Return whether two variables are sure to hold the same URL."""
        first, second = self._by_name[name], self._by_name[other]
        values = [str(each.get("value", "")).rstrip("/") for each in (first, second)]
        refers = values[0] == f"$({other})" or values[1] == f"$({name})"
        return refers or (values[0] == values[1] and first.get("valueFrom") == second.get("valueFrom"))

    def is_certain(self, name: str, *, has_env_from: bool) -> bool:
        """Return whether a variable is sure to resolve fully, and to the same value in another container.

        Args:
            name: The variable's name.
            has_env_from: Whether the container gets further variables from `envFrom`.
        """
        entries = self.with_references({name})
        optional = any(source.get("optional") for each in entries for source in (each.get("valueFrom") or {}).values())
        named = {other for each in entries for other in _REFERENCE.findall(str(each.get("value", "")))}
        return not optional and not (has_env_from and named - self._by_name.keys())

    def is_below(self, name: str, mount: Body) -> bool:
        """Return whether a variable holds a path inside a mount."""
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
