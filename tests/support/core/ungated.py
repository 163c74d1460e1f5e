"""The closed loop for a service without a gate, which exports only what an HTTP instrumentation library does."""

from __future__ import annotations

from collections import deque
from math import inf

from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.signals.evaluation.derived import running_work
from tests.support.core.closed_loop import Service

EXPORTED = ("request", "latency", "errorRatio", "serviceTime", "memory", "targets")


class Ungated(Service):
    """Nothing limits the runs of a pod. Without `gauge`, the runs in flight are derived from the completed ones."""

    def __init__(self, agent, rate, *, latency=None, gauge=True, pods=2, **more):
        objectives = {"latency": {"quantile": "0.95", "targetMilliseconds": int(1000 * latency)}} if latency else {}
        spec = {"objectives": objectives, "tuning": {"replicas": {"max": 40}, "workers": {"mode": "Off"}}}
        load = rate if callable(rate) else lambda _: rate
        super().__init__(agent, spec, rate=load, pods=pods, step=1.0, memory_lag=15.0, **more)
        self.workers, self.gauge = inf, gauge
        self._served = deque(maxlen=4)

    def _decide(self):
        super()._decide()
        self.workers = inf

    def _observe(self):
        seen, names = super()._observe(), (*EXPORTED, *["inFlight", "podsReporting"] * self.gauge)
        signals = {name: each for name, each in seen.signals.items() if name.startswith(names)}
        signals |= self._busiest_pod(seen)
        if not self.gauge and (derived := running_work(signals)):
            signals[SignalName.IN_FLIGHT] = derived
        return Observation(seen.evaluated_at, signals, seen.service_buckets, counts_cohorts=False)

    def _busiest_pod(self, seen):
        """Return the load of the pod that has completed the most runs since three observations ago."""
        self._served.append((self.now, {pod.name: pod.served for pod in self.pods}))
        (since, before), seconds = self._served[0], seen.value(SignalName.SERVICE_TIME)
        if since == self.now or not seconds:
            return {}
        runs = max(max(pod.served - before.get(pod.name, 0), 0) for pod in self.pods)
        load = Signal(runs * seconds / (self.now - since), Health.FRESH, seen.evaluated_at)
        return {SignalName.BUSIEST_POD_LOAD_60: load}
