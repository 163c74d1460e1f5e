"""Valid and invalid specs. The models and a real API server must agree on each of them."""

from __future__ import annotations

import copy
from dataclasses import dataclass
from typing import Any

TEMPLATE: dict[str, Any] = {"spec": {"containers": [{"name": "agent", "image": "example.org/agent:1"}]}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "other"}


@dataclass(frozen=True)
class Case:
    name: str
    spec: dict[str, Any]
    refused: str | None = None
    """The expected error, with the field and the fix. None if the spec is valid."""
    server_only: str | None = None
    """The API server's own wording, if the error is not from a CEL rule."""


def owned(**fields: Any) -> dict[str, Any]:
    return {"template": copy.deepcopy(TEMPLATE), **fields}


def tuned(**settings: Any) -> dict[str, Any]:
    return owned(tuning=settings)


def override(name: str = "latency", **fields: Any) -> dict[str, Any]:
    return owned(signals={"overrides": {name: {"metric": "my_seconds", "kind": "Histogram"} | fields}})


ZERO = (
    "spec.tuning.replicas.min: min 0 requires externalDemand, or a Deployment that gets its requests through a gate, "
    "because nothing else can start a pod: add one of them, or set min to 1"
)
VARIABLE = {"variable": "JOBS", "initial": 4}
NO_VALUE = (
    "spec.tuning.workers.variable: variable requires initial, because the first pod needs a value: set initial to the "
    "jobs per pod"
)
NO_RESTART = (
    "spec.tuning.workers.variable: variable restarts pods, so it requires a Deployment and statefulness none: set the "
    "variable in your own pod template instead"
)
INCOMPLETE = (
    "externalDemand requires template and targetPerReplica: add both, or set framework to celery, n8n or temporal"
)
MIN_ABOVE_MAX = "min must not be above max: lower min or raise max"
BELOW_MIN = "initial must not be below min: raise initial or lower min"
ABOVE_MAX = "initial must not be above max: lower initial or raise max"
LABEL = "the name must be a DNS label: use lowercase letters, digits and '-'"
ONE_TARGET = "exactly one of template and scaleTargetRef must be set"
SIZE = "the size must be a quantity up to 1Ti, such as 256Mi or 1G"
QUANTILE = 'quantile must be between 0 and 1: write it as a string such as "0.99"'
ERRORS = "targetPercent must be above 0 and below 100"
MEMORY = "targetPercent must be above 9 and below 96"
TOLERANCE = "tolerance must be a ratio"
SCALE = "scale must be a positive factor"
METRIC = "metric must be a Prometheus metric name without a selector"
MATCHERS = "matchers must use Prometheus label names"
SIGNALS = "the keys of overrides must be signal names: latency, duration"
WINDOW = "signals.windowSeconds must be at least tuning.intervalSeconds: increase the window"
RESTART = "delivery.mode Restart requires template, because an adopted Deployment is never restarted: use Hot"
TIME = 'the time must have the form HH:MM, such as "08:30"; use "24:00" for the end of the day'
ZONE = "timeZone must be an IANA time zone name, such as Europe/Berlin or UTC"
START_END = 'start must differ from end and come before "24:00": write a whole day as start "00:00", end "24:00"'
NO_BOUND = "a schedule must set min, max or both"
BASED = "delivery.baseConfigMap requires a framework that has its own settings file: set spec.framework"
DROPS = "delivery.mode Restart requires statefulness none, because a restart discards in-memory state: use Hot"
PER_REPLICA = 'targetPerReplica must be above 0: write it as 20 or as a string such as "0.5"'
PARAMETERS = "parameter names may contain only letters, digits and '_', and must not start with a digit"
OWN_PARAMETERS = "the parameters namespace and name are filled in by the operator: remove them"
CONTAINER = "container must name one of template.spec.containers: correct it or remove it"


def _ranges(path: str, low: Any, middle: Any, high: Any, *, initial: bool = True) -> list[Case]:
    """Yield cases for the min, max and initial of one range, in valid and invalid order."""

    def at(**values: Any) -> dict[str, Any]:
        block: dict[str, Any] = values
        for part in reversed(path.split(".")):
            block = {part: block}
        return tuned(**block)

    cases = [
        Case(f"{path}: min at max", at(min=middle, max=middle)),
        Case(f"{path}: only min", at(min=high)),
        Case(f"{path}: min above max", at(min=high, max=low), f"spec.tuning.{path}.min: {MIN_ABOVE_MAX}"),
    ]
    if initial:
        cases += [
            Case(f"{path}: initial inside", at(min=low, max=high, initial=middle)),
            Case(f"{path}: initial alone", at(initial=middle)),
            Case(f"{path}: initial below", at(min=middle, initial=low), f"spec.tuning.{path}.initial: {BELOW_MIN}"),
            Case(f"{path}: initial above", at(max=middle, initial=high), f"spec.tuning.{path}.initial: {ABOVE_MAX}"),
        ]
    return cases


def _schedules() -> list[Case]:
    path = "spec.tuning.replicas.schedules[0]"

    def schedule(**fields: Any) -> dict[str, Any]:
        given = {"start": "08:00", "end": "18:00", "min": 5} | fields
        return tuned(replicas={"schedules": [{key: value for key, value in given.items() if value is not None}]})

    return [
        Case("schedule", schedule(name="office", days=["Mon", "Fri"], timeZone="Europe/Berlin", max=9)),
        Case("schedule over midnight", schedule(start="22:30", end="06:00", min=0, max=0)),
        Case("schedule of a day", schedule(start="00:00", end="24:00")),
        Case("schedules empty", tuned(replicas={"schedules": []})),
        *(
            Case(f"zone {zone}", schedule(timeZone=zone))
            for zone in ("UTC", "America/Argentina/Buenos_Aires", "Etc/GMT+5", "Europe/Atlantis")
        ),
        *(
            Case(f"zone {zone!r}", schedule(timeZone=zone), f"{path}.timeZone: {ZONE}")
            for zone in ("../etc/passwd", "/UTC", "Europe/", "Europe Berlin", "UTC\n", "+01:00")
        ),
        Case("zone empty", schedule(timeZone=""), f"{path}.timeZone", "at least 1 chars long"),
        *(
            Case(f"start {time!r}", schedule(start=time), f"{path}.start: {TIME}")
            for time in ("8:00", "24:01", "25:00", "12:60", "noon", "")
        ),
        Case("end at the start", schedule(end="08:00"), f"{path}.start: {START_END}"),
        Case("start at the end of the day", schedule(start="24:00"), f"{path}.start: {START_END}"),
        Case("no start", schedule(start=None), "start", "Required value"),
        Case("no end", schedule(end=None), "end", "Required value"),
        Case("schedule without bounds", schedule(min=None), f"{path}: {NO_BOUND}"),
        Case("schedule: min above max", schedule(max=4), f"{path}.min: {MIN_ABOVE_MAX}"),
        Case("schedule: only max", schedule(min=None, max=0)),
        Case("schedule: too many pods", schedule(max=1001), f"{path}.max", "less than or equal to 1000"),
        Case("no days", schedule(days=[]), f"{path}.days", "at least 1 items"),
        Case("days in other words", schedule(days=["Monday"]), f"{path}.days[0]", 'supported values: "Mon"'),
        Case("name of a schedule in words", schedule(name="Office hours"), f"{path}.name: {LABEL}"),
    ]


def _demands() -> list[Case]:
    path = "spec.tuning.replicas.externalDemand"

    def demand(**fields: Any) -> dict[str, Any]:
        given = {"template": "rabbitmq", "targetPerReplica": 20} | fields
        return tuned(replicas={"externalDemand": {key: value for key, value in given.items() if value is not None}})

    return [
        Case("external demand", demand(parameters={"queue": 'a b"}', "vhost_2": ""})),
        *(Case(f"target {value!r}", demand(targetPerReplica=value)) for value in (1, "0.5", 1000)),
        *(
            Case(f"target {value!r}", demand(targetPerReplica=value), f"{path}.targetPerReplica: {PER_REPLICA}")
            for value in (0, -1, "0", "1e3", "all")
        ),
        Case("external demand without a target", demand(targetPerReplica=None), f"{path}: {INCOMPLETE}"),
        Case("external demand without a template", demand(template=None), f"{path}: {INCOMPLETE}"),
        Case("external demand of a preset", demand(template=None, targetPerReplica=None) | {"framework": "temporal"}),
        Case(
            "zero with a queue", tuned(replicas={"min": 0, "externalDemand": {"template": "a", "targetPerReplica": 1}})
        ),
        Case("zero with a preset's queue", tuned(replicas={"min": 0}) | {"framework": "celery"}),
        Case("zero without a task queue", tuned(replicas={"min": 0}) | {"framework": "temporal"}, ZERO),
        Case("variable", tuned(workers={"variable": "JOBS", "initial": 4})),
        Case("variable without a value", tuned(workers={"variable": "JOBS"}), NO_VALUE),
        Case("variable with state", tuned(workers=VARIABLE) | {"statefulness": "inMemory"}, NO_RESTART),
        Case(
            "variable of a StatefulSet",
            {"scaleTargetRef": TARGET | {"kind": "StatefulSet"}, "tuning": {"workers": VARIABLE}},
            NO_RESTART,
        ),
        Case("jobs", owned(jobs={"finishOnSigterm": True, "maxDurationSeconds": 600})),
        Case("template as PromQL", demand(template="sum(x)"), f"{path}.template: {LABEL}"),
        *(
            Case(f"parameters {value!r}", demand(parameters=value), f"{path}.parameters: {PARAMETERS}")
            for value in ({"a-b": "x"}, {"1a": "x"}, {"": "x"}, {"a}": "x"})
        ),
        *(
            Case(f"parameter {name}", demand(parameters={name: "x"}), f"{path}.parameters: {OWN_PARAMETERS}")
            for name in ("namespace", "name")
        ),
        Case("too many parameters", demand(parameters={f"a{i}": "x" for i in range(9)}), "parameters", "at most 8"),
    ]


def _quantile(value: Any) -> dict[str, Any]:
    return owned(objectives={"queueWait": {"quantile": value, "targetMilliseconds": 5000}})


def _behavior(**rules: Any) -> dict[str, Any]:
    return tuned(replicas={"behavior": {"scaleUp": rules}})


CASES: tuple[Case, ...] = (
    Case("minimal", owned()),
    Case("adopt", {"scaleTargetRef": TARGET}),
    Case("neither target", {}, f"spec: {ONE_TARGET}"),
    Case("both targets", owned(scaleTargetRef=TARGET), f"spec: {ONE_TARGET}"),
    Case("container of the template", owned(container="agent")),
    Case("container of an adopted Deployment", {"scaleTargetRef": TARGET, "container": "any"}),
    Case("container not in the template", owned(container="other"), f"spec.container: {CONTAINER}"),
    Case("restart with a template", owned(delivery={"mode": "Restart", "minRestartIntervalSeconds": 60})),
    Case(
        "restart of an adopted Deployment",
        {"scaleTargetRef": TARGET, "delivery": {"mode": "Restart"}},
        f"spec.delivery.mode: {RESTART}",
    ),
    Case("a base file", owned(framework="aiecs", delivery={"baseConfigMap": {"name": "mine", "key": "a.env"}})),
    Case(
        "a base file without a framework",
        owned(delivery={"baseConfigMap": {"name": "mine"}}),
        f"spec.delivery.baseConfigMap: {BASED}",
    ),
    Case(
        "a base file for an agent without one",
        owned(framework="generic", delivery={"baseConfigMap": {"name": "mine"}}),
        f"spec.delivery.baseConfigMap: {BASED}",
    ),
    Case("a gate", owned(gate={})),
    Case(
        "a gate and all of its fields",
        owned(
            gate={
                "port": 8000,
                "portVariable": "PORT",
                "runs": {"methods": ["POST"], "paths": ["/v1/*"]},
                "resources": {"requests": {"cpu": "1"}},
                "providers": ["openai", "AZURE_OPENAI_ENDPOINT"],
                "maxConcurrentCalls": 40,
                "cache": {"calls": "All"},
                "image": "gate:1",
                "imagePullSecrets": [{"name": "registry"}],
                "drainSeconds": 40,
                "securityContext": {"runAsNonRoot": True},
            }
        ),
    ),
    Case("a gate of an adopted Deployment", {"scaleTargetRef": TARGET, "gate": {}}),
    Case("providers under the original name", owned(gate={"line": ["openai"], "maxConcurrentCalls": 40})),
    *(Case(f"unknown {name}", owned(gate={name: ["azure"]}), f"spec.gate.{name}") for name in ("providers", "line")),
    Case(
        "providers under both names",
        owned(gate={"providers": ["openai"], "line": ["openai"]}),
        "spec.gate.line: providers and line are two names for the same field: keep providers and remove line",
    ),
    Case("cache without providers", owned(gate={"cache": {}}), "spec.gate.cache: cache requires providers"),
    Case("unknown cached calls", owned(gate={"line": ["openai"], "cache": {"calls": "Some"}}), "spec.gate.cache.calls"),
    Case("a worker's gate", owned(gate={"inbound": False, "providers": ["openai"], "shareQueue": False})),
    Case(
        "a worker's gate without providers",
        owned(gate={"inbound": False}),
        "spec.gate.inbound: inbound: false requires providers",
    ),
    Case(
        "a worker's gate with a port",
        owned(gate={"inbound": False, "providers": ["openai"], "port": 8000}),
        "spec.gate.inbound: port, portVariable, runs, sessionHeaders, callerHeader, queueSize, runTimeoutSeconds, "
        "maxRunWaitSeconds, drainSeconds and shareQueue apply only",
    ),
    Case(
        "call limit without providers",
        owned(gate={"maxConcurrentCalls": 40}),
        "spec.gate.maxConcurrentCalls: maxConcurrentCalls requires providers",
    ),
    Case(
        "call limit with delivery by restart",
        owned(gate={"line": ["openai"], "maxConcurrentCalls": 40}, delivery={"mode": "Restart"}),
        "spec.gate.maxConcurrentCalls: gate.maxConcurrentCalls requires delivery.mode Hot",
    ),
    Case(
        "a path without its slash",
        owned(gate={"runs": {"paths": ["v1"]}}),
        "spec.gate.runs.paths: each path must start with '/'",
    ),
    Case("timeouts", owned(gate={"providers": ["openai"], "runTimeoutSeconds": 300, "callTimeoutSeconds": 60})),
    Case("a timeout of zero", owned(gate={"runTimeoutSeconds": 0}), "spec.gate.runTimeoutSeconds"),
    *(
        Case(f"{name} without providers", owned(gate={name: 5}), f"spec.gate.{name}: {name} requires providers")
        for name in ("callTimeoutSeconds", "maxHoldSeconds", "maxRunWaitSeconds")
    ),
    Case("handled errors", owned(gate={"providers": ["openai", "OWN"], "neverHold": ["OWN", "openai/embeddings"]})),
    Case("handled errors of line", owned(gate={"line": ["openai"], "neverHold": ["openai"]})),
    *(
        Case(
            f"neverHold with {gate}",
            owned(gate={**gate, "neverHold": ["google"]}),
            "spec.gate.neverHold: neverHold names a provider",
        )
        for gate in ({}, {"providers": ["openai"]})
    ),
    Case("a negative drain time", owned(gate={"drainSeconds": -1}), "spec.gate.drainSeconds"),
    Case("a shared queue", owned(gate={"shareQueue": True, "sessionHeaders": ["X-Session-Id", "Tenant"]})),
    *(
        Case(f"session header {name}", owned(gate={"sessionHeaders": [name]}), "spec.gate.sessionHeaders")
        for name in ("X Session", "$(HOME)")
    ),
    *(
        Case(
            f"session header {name}",
            owned(gate={"sessionHeaders": [name]}),
            "spec.gate.sessionHeaders: a header of the connection or the body cannot identify a session",
        )
        for name in ("HOST", "Content-Type")
    ),
    Case("a fair queue", owned(gate={"callerHeader": "X-User-Id"})),
    Case("a client header with a space", owned(gate={"callerHeader": "X User"}), "spec.gate.callerHeader"),
    Case(
        "the host as the client",
        owned(gate={"callerHeader": "Host"}),
        "spec.gate.callerHeader: a header of the connection or the body cannot identify a client",
    ),
    Case("a gate at no port", owned(gate={"port": 0}), "spec.gate.port"),
    Case("state in memory", owned(statefulness="inMemory", delivery={"mode": "Hot"})),
    Case(
        "restart of state in memory",
        owned(statefulness="inMemory", delivery={"mode": "Restart"}),
        f"spec.delivery.mode: {DROPS}",
    ),
    Case("restart without state", owned(statefulness="none", delivery={"mode": "Restart"})),
    Case("state elsewhere", owned(statefulness="onDisk"), "spec.statefulness", 'supported values: "none"'),
    Case("window at the interval", owned(signals={"windowSeconds": 300}, tuning={"intervalSeconds": 300})),
    Case(
        "window below the interval",
        owned(signals={"windowSeconds": 60}, tuning={"intervalSeconds": 61}),
        f"spec.signals.windowSeconds: {WINDOW}",
    ),
    *_ranges("replicas", 1, 5, 10, initial=False),
    *_ranges("workers", 1, 5, 10),
    *_ranges("cache", "1G", "1Gi", 2**31),
    *_ranges("cache.ttlSeconds", 1, 5, 10),
    *_ranges("circuitBreaker.failureRateThresholdPercent", 1, 5, 10),
    *_ranges("circuitBreaker.waitDurationInOpenStateSeconds", 1, 5, 10),
    *_schedules(),
    *_demands(),
    Case("fallback", tuned(replicas={"fallback": {"failureThreshold": 3, "replicas": 6}})),
    Case(
        "fallback without a size",
        tuned(replicas={"fallback": {"failureThreshold": 3}}),
        "spec.tuning.replicas.fallback.replicas",
        "Required value",
    ),
    Case(
        "fallback to zero",
        tuned(replicas={"fallback": {"failureThreshold": 3, "replicas": 0}}),
        "spec.tuning.replicas.fallback.replicas",
        "greater than or equal to 1",
    ),
    # forms
    *(Case(f"quantile {value!r}", _quantile(value)) for value in ("0.5", ".95", "0.99", "0.999990", ".01")),
    *(
        Case(f"quantile {value!r}", _quantile(value), f"spec.objectives.queueWait.quantile: {QUANTILE}")
        for value in ("", "0", "0.0", "1", "1.0", "95", "p99", "0.9\n", "-0.9", "0,9", "\u0660.\u0669")
    ),
    Case("quantile as a number", _quantile(0.99), "spec.objectives.queueWait.quantile", "must be of type string"),
    *(
        Case(f"errors {value!r}", owned(objectives={"errorRate": {"targetPercent": value}}))
        for value in (1, 99, "1", "0.5", "0.001", "99.9")
    ),
    *(
        Case(
            f"errors {value!r}",
            owned(objectives={"errorRate": {"targetPercent": value}}),
            f"spec.objectives.errorRate.targetPercent: {ERRORS}",
        )
        for value in (0, -1, 100, "100", "0", "1%", "", ".5", "1e1", "a")
    ),
    *(
        Case(f"memory {value!r}", owned(objectives={"memory": {"targetPercent": value}}))
        for value in (10, "10", 80, "82.5", 95)
    ),
    *(
        Case(
            f"memory {value!r}",
            owned(objectives={"memory": {"targetPercent": value}}),
            f"spec.objectives.memory.targetPercent: {MEMORY}",
        )
        for value in (0, 9, 96, 100, "80%", "0.8")
    ),
    *(
        Case(f"size {value!r}", tuned(cache={"min": value}))
        for value in (0, 1, "0", "64Mi", "1.5Gi", "1k", "1Ti", "1T")
    ),
    *(
        Case(f"size {value!r}", tuned(cache={"min": value}), f"spec.tuning.cache.min: {SIZE}")
        for value in (-1, "-1", "64MB", "1e3", "100m", "2Ti", "1025Gi", "", " 1Mi", "1Mi ", "64mi", "Mi", "1.Mi", 2**41)
    ),
    Case("size as a fraction", tuned(cache={"min": 1.5}), "spec.tuning.cache.min", "must be of type integer"),
    Case("size as a boolean", tuned(cache={"min": True}), "spec.tuning.cache.min", "must be of type integer"),
    *(Case(f"tolerance {value!r}", _behavior(tolerance=value)) for value in (0, 1, "0.05", "50m", "0")),
    *(
        Case(
            f"tolerance {value!r}",
            _behavior(tolerance=value),
            f"spec.tuning.replicas.behavior.scaleUp.tolerance: {TOLERANCE}",
        )
        for value in (-1, "5%", "0.05 ", "", "mm", ".05")
    ),
    *(Case(f"scale {value!r}", override(scale=value)) for value in ("0.001", 1, 1024, "1000000", "00.10", "007")),
    *(
        Case(f"scale {value!r}", override(scale=value), f"spec.signals.overrides.latency.scale: {SCALE}", says)
        for says, values in (("greater than or equal to 1", (0, -1)), ("should match", ("0.000", "1/1000", "1e-3", "")))
        for value in values
    ),
    *(
        Case(f"metric {value!r}", override(metric=value))
        for value in ("a", "job:a_b:rate5m", "_x9", "A", "http.server.duration", "a-b/c")
    ),
    *(
        Case(f"metric {value!r}", override(metric=value), f"spec.signals.overrides.latency.metric: {METRIC}")
        for value in ("9a", 'a{b="c"}', ".a", "a b", "a) or (b", "a\n", "é")
    ),
    *(
        Case(f"matchers {value!r}", override(matchers=value))
        for value in ({}, {"a": ""}, {"a_b": '"}'}, {"_a": "~a|b"}, {"A9": "\\"}, {"k8s.pod.name": "x"}, {"a-b/c": "x"})
    ),
    *(
        Case(f"matchers {value!r}", override(matchers=value), f"spec.signals.overrides.latency.matchers: {MATCHERS}")
        for value in ({"__name__": "x"}, {"a b": "x"}, {"9a": "x"}, {"": "x"}, {'a="b",c': "x"}, {"a\n": "x"})
    ),
    Case("too many matchers", override(matchers={f"a{i}": "x" for i in range(11)}), "matchers", "at most 10"),
    Case("matcher too long", override(matchers={"a": "x" * 257}), "matchers.a", "Too long"),
    Case("unknown signal", override("latencies"), f"spec.signals.overrides: {SIGNALS}"),
    Case("signal by the preset's name", override("queue_wait"), f"spec.signals.overrides: {SIGNALS}"),
    Case("counter", override("requests", kind="Counter")),
    Case("counter from a histogram", override("requests", kind="Histogram")),
    Case("gauge", override("inFlight", kind="Gauge")),
    Case(
        "failures with a total",
        owned(
            signals={
                "overrides": {
                    "requests": {"metric": "runs_total", "kind": "Counter"},
                    "failedRequests": {"metric": "runs_total", "kind": "Counter", "matchers": {"code": "~5.."}},
                }
            }
        ),
    ),
    Case(
        "failures alone",
        override("failedRequests", kind="Counter"),
        "spec.signals.overrides: failedRequests requires an override for requests",
    ),
    Case("latency as a gauge", override(kind="Gauge"), "spec.signals.overrides: kind must be Histogram for latency"),
    Case(
        "requests as a gauge",
        override("upstream429", kind="Gauge"),
        "spec.signals.overrides: kind must be Counter or Histogram for requests",
    ),
    Case(
        "in-flight as a counter",
        override("inFlight", kind="Counter"),
        "spec.signals.overrides: kind must be Gauge for inFlight",
    ),
    # bounds and types of the plain schema
    Case("replicas 0", owned(replicas=0)),
    Case("replicas 1000", owned(replicas=1000)),
    Case("replicas 1001", owned(replicas=1001), "spec.replicas", "less than or equal to 1000"),
    Case("replicas -1", owned(replicas=-1), "spec.replicas", "greater than or equal to 0"),
    Case("replicas as text", owned(replicas="3"), "spec.replicas", "must be of type integer"),
    Case("unknown framework", owned(framework="other"), "spec.framework", 'supported values: "generic"'),
    Case("unknown window", owned(signals={"windowSeconds": 90}), "spec.signals.windowSeconds", "Unsupported value: 90"),
    Case("unknown mode", tuned(workers={"mode": "Manual"}), "spec.tuning.workers.mode", 'supported values: "Auto"'),
    Case("interval too short", tuned(intervalSeconds=4), "spec.tuning.intervalSeconds", "greater than or equal to 5"),
    Case("no worker", tuned(workers={"min": 0}), "spec.tuning.workers.min", "greater than or equal to 1"),
    Case("no replica in Auto", tuned(replicas={"min": 0}), ZERO),
    Case("sleep", tuned(replicas={"min": 0}) | {"gate": {"sleep": {"idleSeconds": 60, "maxHoldSeconds": 30}}}),
    Case("sleep of a worker", tuned(replicas={"min": 0}) | {"gate": {"inbound": False, "providers": ["openai"]}}, ZERO),
    Case("sleep of a Temporal worker", tuned(replicas={"min": 0}) | {"gate": {}, "framework": "temporal"}, ZERO),
    Case(
        "sleep of a StatefulSet",
        {"scaleTargetRef": {**TARGET, "kind": "StatefulSet"}, "gate": {}, "tuning": {"replicas": {"min": 0}}},
        ZERO,
    ),
    Case("negative minimum", tuned(replicas={"min": -1}), "spec.tuning.replicas.min", "greater than or equal to 0"),
    Case("no containers", {"template": {"spec": {"containers": []}}}, "spec.template.spec.containers", "at least 1"),
    Case("no container list", {"template": {"spec": {}}}, "spec.template.spec.containers", "Required value"),
    Case(
        "container without a name",
        {"template": {"spec": {"containers": [{"image": "x"}]}}},
        "name",
        "Required value",
    ),
    Case(
        "two containers of one name",
        {"template": {"spec": {"containers": [{"name": "a"}, {"name": "a"}]}}},
        "spec.template.spec.containers",
        "Duplicate value",
    ),
    Case("anything in the pod", {"template": {"metadata": {"x": 1}, "spec": TEMPLATE["spec"] | {"y": [{"z": None}]}}}),
    Case("adopt by name alone", {"scaleTargetRef": {"name": "a.b"}}),
    Case("adopt a Rollout", {"scaleTargetRef": TARGET | {"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout"}}),
    Case("adopt from the core group", {"scaleTargetRef": TARGET | {"apiVersion": "v1", "kind": "Pod"}}),
    Case("adopt the longest name", {"scaleTargetRef": TARGET | {"name": "a" * 253}}),
    Case("adopt a long name", {"scaleTargetRef": TARGET | {"name": "a" * 254}}, "spec.scaleTargetRef.name", "Too long"),
    Case(
        "adopt an AgentDeployment",
        {"scaleTargetRef": TARGET | {"kind": "AgentDeployment"}},
        "spec.scaleTargetRef.kind: an AgentDeployment cannot scale an AgentDeployment",
    ),
    Case(
        "adopt by a path in apiVersion",
        {"scaleTargetRef": TARGET | {"apiVersion": "apps/v1/../v2"}},
        "spec.scaleTargetRef.apiVersion: apiVersion must be a group and a version",
    ),
    Case(
        "adopt a resource instead of a kind",
        {"scaleTargetRef": TARGET | {"kind": "statefulsets.apps"}},
        "spec.scaleTargetRef.kind: kind must be the name of a kind",
    ),
    Case("behavior without parts", tuned(replicas={"behavior": {}})),
    Case(
        "behavior of the HPA",
        _behavior(
            stabilizationWindowSeconds=0,
            selectPolicy="Min",
            policies=[
                {"type": "Pods", "value": 4, "periodSeconds": 60},
                {"type": "Percent", "value": 10, "periodSeconds": 60},
            ],
        ),
    ),
    Case("policies empty", _behavior(policies=[]), "scaleUp.policies", "at least 1"),
    Case("unknown field", owned(paws=True), "spec.paws", 'unknown field "spec.paws"'),
    Case("unknown field below", tuned(workers={"maximum": 3}), "spec.tuning.workers.maximum", "unknown field"),
    Case("paused", owned(paused=True, pausedScaleIn=True, pausedScaleOut=False)),
    Case("paused as text", owned(paused="true"), "spec.paused", "must be of type boolean"),
    Case("server", owned(prometheus="main")),
    *(
        Case(f"server {value!r}", owned(prometheus=value), f"spec.prometheus: {LABEL}")
        for value in ("http://x", "Main", "a.b", "-a", "a-", "a\n")
    ),
    Case("server without a name", owned(prometheus=""), "spec.prometheus", "at least 1 chars long"),
    Case("container in capitals", {"scaleTargetRef": TARGET, "container": "A"}, f"spec.container: {LABEL}"),
    Case(
        "adopt by path",
        {"scaleTargetRef": TARGET | {"name": "a/b"}},
        "spec.scaleTargetRef.name: the name must be a DNS subdomain",
    ),
    Case(
        "container of the template in capitals",
        {"template": {"spec": {"containers": [{"name": "A", "image": "x"}]}}},
        f"spec.template.spec.containers[0].name: {LABEL}",
    ),
)
