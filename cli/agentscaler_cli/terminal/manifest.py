"""Reads AgentDeployments from files, with the checks that the API server applies."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

import yaml

from agentscaler.api.crd import API_VERSION, KIND, NAME_RULES, ObjectName
from agentscaler.api.size import excess
from agentscaler.api.spec import AgentDeploymentSpec, SpecError, parse_spec
from agentscaler.core.constraints.schedules import zone
from agentscaler.core.model.policy import Policy
from agentscaler.files.manifest_objects import closest
from agentscaler.files.text_files import read_text, source_of
from agentscaler.files.yaml_files import documents, objects_in, single_kind, split, stated_kinds, syntax_error
from agentscaler.policy.resolve import resolve
from agentscaler_cli.terminal.errors import CliError

SUFFIXES = (".yaml", ".yml", ".json")
_TOP_LEVEL_KEYS = ("apiVersion", "kind", "metadata", "spec", "status")


def is_manifest(name: str) -> bool:
    """Return whether an argument names a manifest file instead of a built-in policy."""
    return name.lower().endswith(SUFFIXES)


def read_objects(file: Path, kinds: Collection[str]) -> list[dict[str, Any]]:
    """Read the Kubernetes objects in a YAML or JSON file, or on standard input if its name is `-`.

    Args:
        file: The file.
        kinds: The kinds of interest. An object of another kind may have no other field than `kind`.

    Raises:
        CliError: The file is unreadable.
    """
    source = source_of(file)
    name = source or "standard input"
    try:
        parts = split(read_text(source))
        text = "".join(_abridged(each, kinds) for each in parts)
        values = documents(text)
    except IsADirectoryError:
        remedy = "pass a file, or pipe in the output of `helm template` or `kubectl kustomize` with `-f -`"
        raise CliError(f"{name} is a directory: {remedy}", exit_code=2) from None
    except (OSError, ValueError) as error:
        raise CliError(f"{name}: {error}", exit_code=2) from error
    except yaml.YAMLError as error:
        raise CliError(f"{name} is not YAML: {syntax_error(error, text)}", exit_code=2) from error
    # YAML keeps the last value of a repeated key, so joined files would lose all objects but one.
    if any(len(stated_kinds(each)) > 1 for each in parts):
        raise CliError(f"{name}: a document has two objects: separate them with a line `---`", exit_code=2)
    return list(objects_in(values))


def _abridged(document: str, kinds: Collection[str]) -> str:
    """Reduce a document of no interest to its kind and its number of lines, because a CRD takes long to parse."""
    kind = single_kind(document)
    return document if kind is None or kind in kinds else f"--- {{kind: '{kind}'}}" + "\n" * document.count("\n")


def read_manifest(file: Path, name: str | None = None) -> dict[str, Any]:
    """Read and validate the AgentDeployment in a file.

    Args:
        file: YAML or JSON with one or more documents, which may be lists as `kubectl get -o yaml` writes them.
        name: Selects the object if the file has several. If None, the file must have exactly one.

    Raises:
        CliError: The file is unreadable, has no single matching AgentDeployment, or that object is invalid.
    """
    found = [each for each in read_objects(file, (KIND,)) if each["kind"] == KIND]
    named = [each for each in found if name is not None and _name(each) == name]
    chosen = named if len(found) > 1 and named else found
    if len(chosen) != 1:
        names = closest(name or "", (str(_name(each)) for each in found)) or "none"
        raise CliError(f"{file}: expected exactly one AgentDeployment, found {names}", exit_code=2)
    if problems := [*_envelope_problems(chosen[0]), *_spec_problems(chosen[0])]:
        raise CliError(f"{file}: the manifest is not valid: {'; '.join(problems)}", exit_code=2)
    return chosen[0]


def _name(body: dict[str, Any]) -> object:
    metadata = body.get("metadata")
    return metadata.get("name") if isinstance(metadata, dict) else None


def _envelope_problems(body: dict[str, Any]) -> Iterator[str]:
    """Yield what the API server would reject outside `spec`."""
    for key in body:
        if key not in _TOP_LEVEL_KEYS:
            yield f"{key}: unknown top-level field: indent it under spec or metadata, or remove it"
    if body.get("apiVersion", API_VERSION) != API_VERSION:
        yield f"apiVersion: must be {API_VERSION}"
    name = _name(body)
    if not isinstance(body.get("metadata") or {}, dict):
        yield "metadata: must be a mapping, such as {name: my-agent}"
    elif isinstance(name, str):
        named = ObjectName(name, isinstance(body.get("spec"), dict) and "scaleTargetRef" in body["spec"])
        yield from (rule.message for rule in NAME_RULES if rule.holds is not None and not rule.holds(named))
    elif name is not None:
        yield "metadata.name: must be a string: put it in quotes"


def _spec_problems(body: dict[str, Any]) -> Iterator[str]:
    """Yield the errors in `spec`, including unknown time zones, whose schedules would be ignored silently."""
    if too_large := excess(body.get("spec") or {}):
        yield too_large
        return
    try:
        spec = parse_spec(body.get("spec") or {})
    except SpecError as error:
        yield str(error)
        return
    for index, schedule in enumerate(resolve(spec).policy.replicas.schedules):
        if zone(schedule.time_zone) is None:
            yield (
                f"spec.tuning.replicas.schedules[{index}].timeZone: unknown time zone {schedule.time_zone}: "
                "use an IANA name such as Europe/Berlin"
            )


def spec_of(body: dict[str, Any]) -> AgentDeploymentSpec:
    """Parse the spec of an object.

    Raises:
        CliError: The spec is invalid. The message names each invalid field.
    """
    try:
        return parse_spec(body.get("spec") or {})
    except SpecError as error:
        raise CliError(f"the manifest is not valid: {error}", exit_code=2) from error


def policy_of(body: dict[str, Any]) -> Policy:
    """Return the policy that the operator would follow for an object, with all defaults filled in.

    Raises:
        CliError: The spec is invalid.
    """
    return resolve(spec_of(body)).policy
