"""The Horizontal Pod Autoscaler of Kubernetes 1.36 as a baseline, with its defaults and its own arithmetic."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from math import ceil

from agentscaler.core.constraints.behavior import HPA_SCALE_DOWN, HPA_SCALE_UP
from agentscaler.core.model.policy import PolicyType, ScalingRules, SelectPolicy
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import Change
from agentscaler_cli.simulate.baselines.hpa_rule import (
    CPU_INITIALIZATION_SECONDS,
    READINESS_DELAY_SECONDS,
    Group,
    PodFacts,
    Usage,
    group,
    per_pod_replicas,
    stabilized,
)
from agentscaler_cli.simulate.engine.model import Variant
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders

SYNC_SECONDS = 15.0
RATE_SECONDS = 60.0
MAX_REPLICAS = 1000
INT32_MAX = 2**31 - 1
CPU_TARGET = 0.8
IN_FLIGHT_TARGET = 0.7


def rate_limit(current: int, rules: ScalingRules, changes: Sequence[Change], now: float, *, up: bool) -> int:
    """Return the replica count that the scaling policies of one direction allow now.

    This uses the HPA's floating-point arithmetic, in which 100 + 10 % is 111. The operator's own limits are exact.
    """
    if rules.select_policy is SelectPolicy.DISABLED:
        return current
    if not rules.policies:
        return INT32_MAX if up else 0
    limits = []
    for policy in rules.policies:
        start = current - sum(c.amount for c in changes if now - c.at < policy.period_seconds)
        share = policy.value / 100
        if policy.type is PolicyType.PODS:
            limits.append(start + policy.value if up else start - policy.value)
        else:
            limits.append(ceil(start * (1 + share)) if up else int(start * (1 - share)))
    widest = rules.select_policy is SelectPolicy.MAX
    if up:
        return max(current, max(limits) if widest else min(limits))
    return min(current, min(limits) if widest else max(limits))


def limited(
    current: int,
    wanted: int,
    changes: Sequence[Change],
    now: float,
    *,
    minimum: int,
    maximum: int,
    up: ScalingRules = HPA_SCALE_UP,
    down: ScalingRules = HPA_SCALE_DOWN,
) -> int:
    """Clamp `wanted` to what the scaling policies and the bounds allow from `current`."""
    if wanted > current:
        return min(wanted, maximum, rate_limit(current, up, changes, now, up=True))
    if wanted < current:
        return max(wanted, minimum, rate_limit(current, down, changes, now, up=False))
    return wanted


@dataclass
class Controller:
    """The state that the HPA controller keeps for one object, and how it applies a recommendation."""

    minimum: int = 1
    maximum: int = MAX_REPLICAS
    up: ScalingRules = HPA_SCALE_UP
    down: ScalingRules = HPA_SCALE_DOWN
    recommendations: list[Sample] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)

    def step(self, current: int, recommended: int | None, now: float) -> int:
        """Return the replicas after one decision. A recommendation of None (metric unavailable) changes nothing."""
        if current > self.maximum or current < self.minimum:
            return min(max(current, self.minimum), self.maximum)
        if recommended is None:
            return current
        if not self.recommendations:
            self.recommendations.append(Sample(now, float(current)))
        wanted = stabilized(
            current,
            recommended,
            ups=self.recommendations,
            downs=self.recommendations,
            up_window_seconds=self.up.stabilization_window_seconds,
            down_window_seconds=self.down.stabilization_window_seconds,
            now=now,
        )
        self._remember(recommended, now)
        after = limited(
            current,
            wanted,
            self.changes,
            now,
            minimum=self.minimum,
            maximum=self.maximum,
            up=self.up,
            down=self.down,
        )
        if after != current:
            self.changes.append(Change(now, after - current))
        return after

    def _remember(self, recommended: int, now: float) -> None:
        window = max(self.up.stabilization_window_seconds, self.down.stabilization_window_seconds)
        period = max((p.period_seconds for rules in (self.up, self.down) for p in rules.policies), default=0)
        self.recommendations = [s for s in self.recommendations if now - s.at < window]
        self.recommendations.append(Sample(now, float(recommended)))
        self.changes = [c for c in self.changes if now - c.at < period]


@dataclass
class Hpa:
    """The HPA on a per-pod metric: in-flight runs or CPU.

    Attributes:
        target: share of the workers (in-flight runs), or of the CPU request, which is what a full pod uses.
        stabilization_seconds: the scale-down stabilization window.
        workers: a fixed worker limit; None: the service's own.
        cpu: whether the metric is CPU.
    """

    target: float = IN_FLIGHT_TARGET
    stabilization_seconds: float = 300.0
    workers: int | None = None
    cpu: bool = False
    minimum: int = 1
    maximum: int = MAX_REPLICAS
    name: str = "hpa-inflight"
    interval_seconds: float = SYNC_SECONDS

    def begin(self, variant: Variant, replicas: int) -> None:
        """Use the initial replica count as the first recommendation."""
        self.fixed_pair = self.workers is not None
        down = replace(HPA_SCALE_DOWN, stabilization_window_seconds=int(self.stabilization_seconds))
        self._controller = Controller(self.minimum, self.maximum, down=down)
        self._controller.recommendations.append(Sample(0.0, float(replicas)))
        self._full = float(variant.model.workers if self.workers is None else self.workers)
        self._request = round(1000 * self._full * variant.model.cpu_mean_cores)

    def act(self, view: View, now: float) -> Orders:
        """Make one decision of the HPA controller."""
        current = view.replicas
        after = self._controller.step(current, self._recommended(view, current, now), now)
        return Orders(after, self.workers)

    def _recommended(self, view: View, current: int, now: float) -> int | None:
        each = self._each(view)
        if each is None:
            return None
        groups = [self._group(pod.created_at, pod.ready_at, view.observed_at, now) for pod in view.pods]
        ready, unready, missing = (groups.count(g) for g in (Group.READY, Group.UNREADY, Group.MISSING))
        if not ready:
            return None
        request = (self._request,) if self.cpu else ()
        usage = Usage((each,) * ready, request * ready, None, (self._request,) * unready, (self._request,) * missing)
        target = round(100 * self.target) if self.cpu else round(1000 * self.target * self._full)
        return per_pod_replicas(current, usage, target)[0]

    def _each(self, view: View) -> int | None:
        """Return the mean usage per pod in thousandths, over the minute that the adapter's query covers."""
        pods = view.mean("pods" if self.cpu else "serving_pods", RATE_SECONDS)
        total = view.rate("cpu", RATE_SECONDS) if self.cpu else view.mean("in_flight_serving", RATE_SECONDS)
        return int(1000 * total / pods) if pods and total is not None else None

    def _group(self, created_at: float, ready_at: float | None, observed_at: float, now: float) -> Group:
        """Classify a pod. It is pending until it is ready, and has no sample if it became ready after the scrape."""
        seen = ready_at is not None and ready_at <= observed_at
        facts = PodFacts(
            pending=ready_at is None,
            started_at=created_at,
            ready=ready_at is not None,
            ready_changed_at=0.0 if ready_at is None else ready_at,
            sampled_at=observed_at if seen else None,
            sample_window_seconds=RATE_SECONDS,
        )
        return group(
            facts,
            now,
            cpu=self.cpu,
            initialization_seconds=CPU_INITIALIZATION_SECONDS,
            readiness_delay_seconds=READINESS_DELAY_SECONDS,
        )


def hpa_cpu(target: float = CPU_TARGET, stabilization_seconds: float = 300.0, workers: float | None = None) -> Hpa:
    """Create the HPA on CPU. By default, it targets 80 % of a request that equals the use of a full pod."""
    fixed = None if workers is None else int(workers)
    return Hpa(target, stabilization_seconds, fixed, cpu=True, name="hpa-cpu")


def hpa_inflight(
    target: float = IN_FLIGHT_TARGET, stabilization_seconds: float = 300.0, workers: float | None = None
) -> Hpa:
    """Create the HPA on in-flight runs per pod. By default, it targets 70 % of the workers."""
    return Hpa(target, stabilization_seconds, None if workers is None else int(workers))
