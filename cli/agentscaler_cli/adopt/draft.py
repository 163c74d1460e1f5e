"""An AgentDeployment under construction. It is valid at every step, and collects notes on what it leaves out."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, Final

from agentscaler.api.crd import API_VERSION, KIND
from agentscaler.api.spec import MAX_REPLICAS, SpecError, parse_spec
from agentscaler.files.manifest_objects import at
from agentscaler.files.yaml_files import dumped
from agentscaler_cli.terminal.notes import Note, wrapped

Body = dict[str, Any]

_SETTINGS: Final = ("replicas", "workers", "cache", "circuitBreaker")


class AdoptError(ValueError):
    """An autoscaler cannot be converted at all. The message names the object and the fix."""


class UnsupportedError(ValueError):
    """One part of an autoscaler has no equivalent. The message says why and what to do instead."""


@dataclass(frozen=True, slots=True)
class PodMetric:
    """A metric that the autoscaler compares with a target per pod. Only Prometheus shows whether the pods export it."""

    origin: str
    name: str
    matchers: dict[str, str]
    """As in `signals.overrides`."""
    target: int | None
    """None unless it is a positive whole number."""


class Draft:
    """An AgentDeployment in which every setting is in mode Recommend.

    Args:
        source: The kind and name of the object that is converted.
        metadata: The metadata of the AgentDeployment.
        target: Its `scaleTargetRef`.

    Attributes:
        input: What a search has found as the input, or "" without a search.
        input_notes: What the user has to do about that input.
        checks: What the conversion asks the user to do.
        input_checks: Those of the checks that a search for the input can replace.
        warnings: What the cluster or the workload shows.
        next_step: What follows once the manifest is applied, if that is known.
        pod_metrics: The autoscaler's candidates for a gauge of the runs.
        ingress_metric: The metric of an ingress proxy on which the autoscaler scales, or "".

    Raises:
        AdoptError: The target is not valid.
    """

    def __init__(self, source: str, metadata: Body, target: Body) -> None:
        self.source = source
        self.metadata = metadata
        self.spec: Body = {"scaleTargetRef": target, "tuning": {name: {"mode": "Recommend"} for name in _SETTINGS}}
        self.spec["tuning"]["replicas"] |= {"min": None, "max": None}  # so that they are printed first
        self.omissions: list[tuple[str, str]] = []
        self.input = ""
        self.input_notes: Sequence[Note] = ()
        self.checks: list[str] = []
        self.input_checks: list[str] = []
        self.warnings: list[Note] = []
        self.next_step: Note | None = None
        self.pod_metrics: list[PodMetric] = []
        self.ingress_metric = ""
        try:
            parse_spec(self.spec)
        except SpecError as error:
            raise AdoptError(f"{source}: {error}") from None

    @property
    def replicas(self) -> Mapping[str, Any]:
        """`spec.tuning.replicas` so far."""
        return {name: value for name, value in self.spec["tuning"]["replicas"].items() if value is not None}

    def carry(self, origin: str, path: str, value: Any) -> bool:
        """Set a field of the spec, unless that makes it invalid, and return whether it was set.

        Args:
            origin: The part of the source that the value comes from.
            path: The field, such as `tuning.replicas.min`.
            value: Its value. None sets nothing.
        """
        if value is None:
            return False
        *parents, name = path.split(".")
        parent = spec = deepcopy(self.spec)
        for each in parents:
            parent = parent.setdefault(each, {})
        parent[name] = value
        try:
            parse_spec(spec)
        except SpecError as error:
            self.omit(origin, f"{error}. Set a valid value yourself.")
            return False
        self.spec = spec
        return True

    def remove(self, path: str) -> None:
        """Remove a field that the spec has, such as `tuning.cache`."""
        *parents, name = path.split(".")
        del at(self.spec, *parents)[name]

    def add_input_check(self, step: str) -> None:
        """Add a check that is about the input."""
        self.checks.append(step)
        self.input_checks.append(step)

    def carry_bound(self, origin: str, name: str, value: Any) -> None:
        """Set `min` or `max` of the replicas, within the supported range."""
        if isinstance(value, int) and value > MAX_REPLICAS:
            self.omit(origin, f"{value} is above the supported {MAX_REPLICAS} replicas, so {name} is {MAX_REPLICAS}.")
            value = MAX_REPLICAS
        self.carry(origin, f"tuning.replicas.{name}", value)

    def omit(self, origin: str, why: str) -> None:
        """Record a part of the source that is not carried over, and what to do instead."""
        self.omissions.append((origin, why))

    def omit_unknown(self, origin: str, fields: Mapping[str, Any], known: Iterable[str]) -> None:
        """Record the fields that the conversion did not read."""
        for name in sorted(fields.keys() - set(known)):
            self.omit(f"{origin}.{name}", "An AgentDeployment has no such field. Check whether you need it.")

    @property
    def summary(self) -> str:
        """The source and the input."""
        return f"Converted from {self.source}. {self.input}".rstrip()

    def notes(self) -> list[Note]:
        """Return what the user has to know or to do now. It would go stale in a file."""
        return [*dict.fromkeys(self.warnings), *self.input_notes, *map(Note, self.checks)]

    def body(self) -> Body:
        """Return the object."""
        spec = {name: value for name, value in self.spec.items() if name != "tuning"}  # tuning is printed last
        spec["tuning"] = {**self.spec["tuning"], "replicas": self.replicas}
        return {"apiVersion": API_VERSION, "kind": KIND, "metadata": self.metadata, "spec": spec}

    def text(self) -> str:
        """Return the manifest, below one comment on its input and one for each omission."""
        comments = [self.summary, *(f"Not carried over: {origin}: {why}" for origin, why in self.omissions)]
        return "\n".join([*(f"# {line}" for each in comments for line in wrapped(each)), dumped(self.body())])


def mapping(value: Any, origin: str) -> Body:
    """Return the fields of an optional mapping that are not null.

    Raises:
        AdoptError: The value is not a mapping.
    """
    if not isinstance(value, dict | None):
        raise AdoptError(f"{origin} must be a mapping: check its indentation")
    return {name: each for name, each in (value or {}).items() if each is not None}


def mappings(value: Any, origin: str) -> list[Body]:
    """Return an optional list of mappings.

    Raises:
        AdoptError: The value is not such a list.
    """
    if not isinstance(value, list | None):
        raise AdoptError(f"{origin} must be a list: start each entry with a dash")
    return [mapping(each, f"{origin}[{index}]") for index, each in enumerate(value or ())]
