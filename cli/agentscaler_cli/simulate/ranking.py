"""Compare several policies on several traces. `agentscaler simulate` and `backtest` are built on this."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Any, Final

from agentscaler.core.model import policy as core
from agentscaler_cli.simulate import policies
from agentscaler_cli.simulate.baselines.clairvoyant import static_replicas
from agentscaler_cli.simulate.baselines.hpa import Hpa
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.state import DONE, Floats
from agentscaler_cli.simulate.engine.workload import measured_calls
from agentscaler_cli.simulate.hindsight import Pair, best_pair
from agentscaler_cli.simulate.operator_policy import EPOCH, Agentscaler
from agentscaler_cli.simulate.policies import Policy, Static
from agentscaler_cli.simulate.run import Case, Timeline, play, prepare, simulate
from agentscaler_cli.simulate.score import Row, score
from agentscaler_cli.simulate.steps import Steps, steps
from agentscaler_cli.simulate.traces import suite, synthetic
from agentscaler_cli.simulate.traces.recording import Recording, Trace
from agentscaler_cli.simulate.traces.trace import NO_HINTS, Hints, read

USUAL: Final = ("agentscaler", "hpa-cpu", "hpa-inflight", "keda", "kpa")
"""The policies that are compared by default."""
SEARCH_SIMULATIONS: Final = 50
"""The approximate number of simulations in a search for the best fixed pair: a bisection for each worker limit."""
SYNTHETIC: Final = "synthetic:"
_MINIMUMS: Final = {"target": 0.01, "workers": 1, "workers_max": 1, "replicas_max": 1, "interval_seconds": 1}
"""Lower bounds of the policy parameters that must not be 0."""


class UnknownPolicyError(ValueError):
    """A policy name or one of its parameters is invalid."""


@dataclass(frozen=True, slots=True)
class Contestant:
    """A policy to be compared."""

    name: str
    """Shown in rows and plots."""
    make: Callable[[Case], Policy]
    """Creates a new policy object for one simulation."""


@dataclass(frozen=True, slots=True)
class Done:
    """The result of one policy."""

    row: Row
    steps: Steps | None
    """None unless it was requested."""
    latencies: Floats
    """The latency of each successful run, in seconds."""


def contestant(text: str) -> Contestant:
    """Parse a policy such as `hpa-inflight` or `hpa-inflight:target=0.5`.

    Raises:
        UnknownPolicyError: The name is unknown, or a parameter is invalid.
    """
    kind, _, rest = text.partition(":")
    if kind not in policies.names():
        raise UnknownPolicyError(f"Unknown policy {kind!r}. Use one of: {', '.join(policies.names())}.")
    parameters: dict[str, Any] = {}
    for part in filter(None, rest.split(",")):
        key, separator, value = part.partition("=")
        try:
            number = float(value)
        except ValueError:
            separator = ""
        if not separator:
            raise UnknownPolicyError(f"Invalid policy {text!r}. Write its parameters as NAME=NUMBER,NAME=NUMBER.")
        if not (minimum := _MINIMUMS.get(key, 0)) <= number < inf:
            raise UnknownPolicyError(f"Invalid policy {text!r}. {key} must be a finite number of at least {minimum:g}.")
        parameters[key] = int(number) if number.is_integer() else number
    if kind == "static" and not parameters:
        return Contestant(text, lambda case: Static(static_replicas(case.workload, case.variant.model)))
    try:
        policies.make(kind, **parameters)
    except TypeError as error:
        raise UnknownPolicyError(f"Invalid parameters in policy {text!r}: {error}.") from error
    return Contestant(text, lambda _: policies.make(kind, **parameters))


def operator_contestant(
    name: str, manifest: core.Policy, epoch: float = EPOCH, kind: type[Agentscaler] = Agentscaler
) -> Contestant:
    """Return the operator with a user's policy. `epoch` is the Unix time at which the trace starts.

    External demand is switched off. Traces do not contain it, and an unknown demand would block every scale-in.
    Without it nothing wakes an idle service, so the minimum is at least 1.
    """
    replicas = replace(manifest.replicas, external_target=None, queue=None, min=max(manifest.replicas.min, 1))
    known = replace(manifest, replicas=replicas)
    return Contestant(name, lambda _: kind(policy=known, epoch=epoch))


def usual() -> list[Contestant]:
    """Return the default policies."""
    return [contestant(name) for name in USUAL if name in policies.names()]


def recording(source: str, hints: Hints = NO_HINTS) -> Recording:
    """Load a file in any known format, or `synthetic:NAME`.

    Raises:
        TraceError: The file is invalid.
        KeyError: No synthetic load has that name.
    """
    if source.startswith(SYNTHETIC):
        return synthetic.recording(source.removeprefix(SYNTHETIC))
    return read(source, hints)


def traces(found: Recording, *, seed: int, scale: float) -> Iterator[Trace]:
    """Draw the traces for this seed: one per rate column, or one from a list of requests."""
    yield from found.traces(seed=seed, scale=scale)


def hindsight(
    trace: Trace,
    variant: Variant,
    seed: int,
    *,
    started: Callable[[str], None],
    advance: Callable[[], None],
    interpreted: bool = False,
) -> Pair | None:
    """Search for the best fixed pair on one draw of a trace. This takes about `SEARCH_SIMULATIONS`.

    Args:
        trace: The requests.
        variant: The properties of the service.
        seed: The seed of all draws.
        started: Called with a description of each simulation.
        advance: Called once per worker limit.
        interpreted: Whether Python interprets the kernel.
    """
    case = _case(trace, variant, seed, reference=False, interpreted=interpreted)
    limits = set()

    def run(pair: Pair) -> Row:
        if pair.limit not in limits:
            limits.add(pair.limit)
            advance()
        started(f"HPA on {pair.level} of {pair.limit} workers")
        return simulate(case, _fixed(pair))

    return best_pair(run)


def compare(
    trace: Trace,
    contestants: Sequence[Contestant],
    variant: Variant,
    seed: int,
    *,
    with_steps: bool = False,
    started: Callable[[str], None] | None = None,
    progress: Callable[[float], None] | None = None,
    reference: bool = True,
    pair: Pair | None = None,
    interpreted: bool = False,
) -> Iterator[Done]:
    """Run all policies on the same requests with the same draws.

    Args:
        trace: The requests.
        contestants: The policies to compare.
        variant: The properties of the service.
        seed: The seed of all draws.
        with_steps: Whether each result includes its course over time.
        started: Called with a description of each simulation.
        progress: Called during each policy's simulation with the share of it that is done.
        reference: Whether to compute the clairvoyant cost.
        pair: The best fixed pair, if it was searched for.
        interpreted: Whether Python interprets the kernel.
    """
    report = started or (lambda _: None)
    if reference:
        report("clairvoyant")
    case = _case(trace, variant, seed, reference=reference, interpreted=interpreted)
    if pair is not None:
        report("best fixed pair")
        case = replace(case, hindsight_hours=simulate(case, _fixed(pair)).replica_hours)
    for each in contestants:
        report(each.name)
        policy, noted = each.make(case), Timeline() if with_steps else None
        world, actions, hours = play(case, policy, noted, progress)
        row = score(
            world,
            actions,
            policy=each.name,
            replica_hours=hours,
            clairvoyant_hours=case.clairvoyant_hours,
            hindsight_hours=case.hindsight_hours,
        )
        latencies = world.state.latency[world.state.fate == DONE]
        yield Done(row, steps(world, noted, hours) if noted is not None else None, latencies)


def _case(trace: Trace, variant: Variant, seed: int, *, reference: bool, interpreted: bool) -> Case:
    folder = suite.folder()
    case = prepare(trace, variant, seed, measured_calls(folder) if folder else None, reference=reference)
    return replace(case, interpreted=interpreted)


def _fixed(pair: Pair) -> Hpa:
    return Hpa(target=pair.target, workers=pair.limit)
