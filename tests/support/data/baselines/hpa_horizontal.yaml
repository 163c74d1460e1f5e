# Facts from Kubernetes' own tests of the HPA's controller: inputs and the number that upstream expects. Nothing here is ours.
# A rule is [pods, period, percent, period, window] in seconds, 0 for none; no rule means the defaults.
# Events are [amount, seconds ago]; recommendations are [replicas, seconds ago].
sources:
  horizontal: kubernetes/kubernetes@003e86297d18a8538c9da3619871393f9703bf70 pkg/controller/podautoscaler/horizontal_test.go
  newer: rickbrouwer/kubernetes@02910c366647b6912602e5fcfcb8e05bbd35fb84 (a fork) pkg/controller/podautoscaler/horizontal_test.go
limits:   # TestScalingWithRules
  - {test: prenormalized desired replicas within range, current: 5, desired: 7, min: 3, max: 8, expect: 7}
  - {test: prenormalized desired replicas < minReplicas, current: 3, desired: 1, min: 2, max: 8, expect: 2}
  - {test: prenormalized desired replicas within range when minReplicas is 0, current: 1, desired: 0, min: 0, max: 10, expect: 0}
  - {test: maxReplicas is the limit because maxReplicas < scaleUpLimit, current: 20, desired: 1000, min: 1, max: 10, expect: 10}
  - {test: desired replica count is more than the maximum replica count, current: 100, desired: 1000, min: 100, max: 150, expect: 150}
  - {test: scaleUpLimit is the limit because scaleUpLimit < maxReplicas with user policies, current: 3, desired: 1000, min: 1, max: 2000, up: [0, 0, 1, 60, 0], expect: 4}
  - {test: scaleDownLimit is the limit because scaleDownLimit > minReplicas with user defined policies, current: 1000, desired: 3, min: 3, max: 2000, down: [20, 60, 0, 0, 0], expect: 980}
  - {test: scaleUp with default behavior, current: 10, desired: 50, expect: 20}
  - {test: scaleUp with pods policy larger than percent policy, current: 10, desired: 500, up: [100, 60, 100, 60, 0], expect: 110}
  - {test: scaleUp with percent policy larger than pods policy, current: 10, desired: 500, up: [2, 60, 100, 60, 0], expect: 20}
  - {test: scaleUp with spec MaxReplicas limitation with large pod policy, current: 10, desired: 50, up: [100, 60, 0, 0, 0], expect: 50}
  - {test: scaleUp with spec MaxReplicas limitation with large percent policy, current: 10, desired: 50, up: [10000, 60, 0, 0, 0], expect: 50}
  - {test: scaleUp with pod policy limitation, current: 10, desired: 50, up: [30, 60, 0, 0, 0], expect: 40}
  - {test: scaleUp with percent policy limitation, current: 10, desired: 50, up: [0, 0, 200, 60, 0], expect: 30}
  - {test: scaleDown with percent policy larger than pod policy, current: 100, desired: 2, down: [20, 60, 1, 60, 300], expect: 80}
  - {test: scaleDown with pod policy larger than percent policy, current: 100, desired: 2, down: [2, 60, 1, 60, 300], expect: 98}
  - {test: scaleDown with spec MinReplicas=nil limitation with large pod policy, current: 10, desired: 0, down: [100, 60, 0, 0, 300], expect: 1}
  - {test: scaleDown with spec MinReplicas limitation with large pod policy, current: 10, desired: 0, down: [100, 60, 0, 0, 300], expect: 1}
  - {test: scaleDown with spec MinReplicas limitation with large percent policy, current: 10, desired: 2, min: 5, down: [0, 0, 100, 60, 300], expect: 5}
  - {test: scaleDown with pod policy limitation, current: 10, desired: 2, down: [5, 60, 0, 0, 300], expect: 5}
  - {test: scaleDown with percent policy limitation, current: 10, desired: 5, down: [0, 0, 50, 60, 300], expect: 5}
  - {test: scaleUp with spec MaxReplicas limitation with large pod policy and events, current: 100, desired: 500, max: 200, up: [300, 60, 0, 0, 0], ups: [[1, 100], [5, 60], [9, 20]], expect: 200}
  - {test: scaleUp with spec MaxReplicas limitation with large percent policy and events, current: 100, desired: 500, max: 200, up: [0, 0, 10000, 60, 0], ups: [[1, 100], [5, 60], [9, 20]], expect: 200}
  - {test: scaleUp with currentReplicas limitation with rate.PeriodSeconds with a lot of recent scale up events, current: 100, desired: 500, up: [5, 120, 0, 0, 0], ups: [[1, 100], [5, 60], [9, 20]], expect: 100}
  - {test: scaleUp with pod policy and previous scale up events, current: 100, desired: 500, up: [150, 120, 0, 0, 0], ups: [[1, 100], [5, 60], [9, 20]], expect: 235}
  - {test: scaleUp with percent policy and previous scale up events, current: 100, desired: 500, up: [0, 0, 200, 120, 0], ups: [[1, 100], [5, 60], [9, 20]], expect: 255}
  - {test: scaleUp with percent policy and previous scale up and down events, current: 6, desired: 24, up: [0, 0, 300, 300, 0], ups: [[4, 60]], downs: [[2, 60]], expect: 16}
  - {test: scaleDown with default policy and previous events, current: 10, desired: 5, downs: [[1, 100], [5, 60], [9, 20]], expect: 5}
  - {test: scaleDown with spec MinReplicas=nil limitation with large pod policy and previous events, current: 100, desired: 0, down: [115, 120, 0, 0, 300], downs: [[1, 100], [5, 60], [9, 20]], expect: 1}
  - {test: scaleDown with spec MinReplicas limitation with large pod policy and previous events, current: 100, desired: 0, min: 5, down: [130, 120, 0, 0, 300], downs: [[1, 100], [5, 60], [9, 20]], expect: 5}
  - {test: scaleDown with spec MinReplicas limitation with large percent policy and previous events, current: 100, desired: 2, min: 5, down: [0, 0, 100, 120, 300], downs: [[1, 100], [5, 60], [9, 20]], expect: 5}
  - {test: scaleDown with pod policy limitation and previous events, current: 100, desired: 2, down: [5, 120, 0, 0, 300], downs: [[1, 100], [5, 60], [9, 20]], expect: 100}
  - {test: scaleDown with percent policy limitation and previous events, current: 100, desired: 0, down: [0, 0, 50, 120, 300], downs: [[2, 100], [4, 60], [6, 20]], expect: 56}
  - {test: scaleDown with percent policy and previous scale up and down events, current: 10, desired: 1, down: [0, 0, 50, 180, 0], ups: [[2, 60]], downs: [[4, 60]], expect: 6}
  - {test: scaleDown with previous events preventing further scale down, current: 100, desired: 0, down: [0, 0, 10, 120, 300], downs: [[10, 100], [10, 60], [10, 20]], expect: 100}
  - {test: scaleDown with with previous events still allowing more scale down, current: 10, desired: 5, down: [0, 0, 1000, 120, 300], downs: [[10, 100], [10, 60], [10, 20]], expect: 5}
  - {test: check 'outdated' flag for events for one behavior for up, current: 100, desired: 200, up: [1000, 60, 0, 0, 0], ups: [[8, 105], [12, 75], [9, 45], [11, 15]], expect: 200}
  - {test: check that events were not marked 'outdated' for two different policies in the behavior for up, current: 100, desired: 200, up: [1000, 120, 100, 60, 0], ups: [[8, 105], [12, 75], [9, 45], [11, 15]], expect: 200}
  - {test: check that events were marked 'outdated' for two different policies in the behavior for up, current: 100, desired: 200, up: [1000, 30, 100, 60, 0], ups: [[8, 105], [12, 75], [9, 45], [11, 15]], expect: 200}
  - {test: check 'outdated' flag for events for one behavior for down, current: 100, desired: 5, down: [1000, 60, 0, 0, 300], downs: [[8, 105], [12, 75], [9, 45], [11, 15]], expect: 5}
  - {test: check that events were not marked 'outdated' for two different policies in the behavior for down, current: 100, desired: 5, down: [1000, 120, 100, 60, 300], downs: [[8, 105], [12, 75], [9, 45], [11, 15]], expect: 5}
  - {test: check that events were marked 'outdated' for two different policies in the behavior for down, current: 100, desired: 5, down: [1000, 30, 100, 60, 300], downs: [[8, 105], [12, 75], [9, 45], [11, 15]], expect: 5}
rates:   # how far one direction may go, the narrowest policy counting
  - {test: TestCalculateScaleUpLimitWithScalingRules, current: 1, up: [2, 60, 50, 60, 300], expect: 2}
  - {test: TestCalculateScaleDownLimitWithBehaviors, current: 5, down: [2, 60, 50, 60, 300], expect: 3}
changes:   # TestStoreScaleEvents: the replicas added or removed within the last 60 s
  - {test: empty entries with two-policy-behavior, events: [], expect: 0}
  - {test: one outdated entry to be replaced with behavior, events: [[7, 61]], expect: 0}
  - {test: one actual entry to be not touched with behavior, events: [[7, 58]], expect: 7}
  - {test: "two entries, one of them to be replaced", events: [[7, 61], [6, 59]], expect: 6}
  - {test: "replace one entry, use policies with different periods", events: [[8, 29], [6, 59], [7, 61], [9, 61]], expect: 14}
  - {test: "two entries, both actual", events: [[7, 58], [6, 59]], expect: 13}
stabilized:   # TestNormalizeDesiredReplicas (legacy, window 300 s, from far above) and TestNormalizeDesiredReplicasWithBehavior
  - {test: legacy/empty log, current: 100, desired: 5, down: 300, recommendations: [], expect: 5}
  - {test: legacy/stabilize, current: 100, desired: 3, down: 300, recommendations: [[4, 120], [5, 60]], expect: 5}
  - {test: legacy/no stabilize, current: 100, desired: 3, down: 300, recommendations: [[1, 120], [2, 60]], expect: 3}
  - {test: legacy/no stabilize - old recommendations, current: 100, desired: 3, down: 300, recommendations: [[10, 600], [9, 540]], expect: 3}
  - {test: legacy/stabilize - old recommendations, current: 100, desired: 3, down: 300, recommendations: [[10, 600], [4, 60], [5, 120], [9, 540]], expect: 5}
  - {test: empty recommendations for scaling down, current: 100, desired: 5, recommendations: [], expect: 5}
  - {test: simple scale down stabilization, current: 100, desired: 3, down: 180, recommendations: [[4, 120], [5, 60]], expect: 5}
  - {test: simple scale up stabilization, current: 1, desired: 7, up: 300, recommendations: [[4, 120], [5, 60]], expect: 4}
  - {test: no scale down stabilization, current: 100, desired: 3, up: 300, recommendations: [[1, 120], [2, 60]], expect: 3}
  - {test: no scale up stabilization, current: 1, desired: 3, down: 300, recommendations: [[4, 120], [5, 60]], expect: 3}
  - {test: "no scale down stabilization, reuse recommendation element", current: 100, desired: 3, recommendations: [[10, 600], [9, 540]], expect: 3}
  - {test: "no scale up stabilization, reuse recommendation element", current: 1, desired: 100, recommendations: [[10, 600], [9, 540]], expect: 100}
  - {test: "scale down stabilization, reuse one of obsolete recommendation element", current: 100, desired: 3, down: 180, recommendations: [[10, 600], [4, 60], [5, 120], [9, 540]], expect: 5}
  - {test: "scale up stabilization, reuse one of obsolete recommendation element", current: 1, desired: 100, up: 300, recommendations: [[10, 6000], [6, 60], [5, 120], [9, 180]], expect: 5}
  - {test: "scale up and down stabilization, do not scale up when prenormalized rec goes down", current: 2, desired: 1, up: 300, down: 300, recommendations: [[2, 6000], [3, 180]], expect: 2}
  - {test: "scale up and down stabilization, do not scale down when prenormalized rec goes up", current: 2, desired: 3, up: 300, down: 300, recommendations: [[2, 6000], [1, 180]], expect: 2}
passes:   # one pass of the controller on CPU; levels and requests in thousandths; `log`: how old recommendations are kept
  - {source: newer, test: TestMinReplicasDesiredZero, current: 3, min: 2, max: 5, target: 90, levels: [0, 0, 0], requests: [900, 1000, 1100], log: empty, expect: 2}
  - {source: newer, test: TestTooFewReplicas, current: 2, min: 3, max: 5, target: 90, levels: [], requests: [], expect: 3}
  - {source: newer, test: TestTooManyReplicas, current: 10, min: 3, max: 5, target: 90, levels: [], requests: [], expect: 5}
  - {source: newer, test: TestMaxReplicas, current: 3, min: 2, max: 5, target: 90, levels: [8000, 9500, 1000], requests: [900, 1000, 1100], expect: 5}
  - {source: newer, test: TestSuperfluousMetrics, current: 4, min: 2, max: 6, target: 100, levels: [4000, 9500, 3000, 7000], requests: [1000, 1000, 1000, 1000], expect: 6}
  - {source: newer, test: TestMissingMetrics, current: 4, min: 2, max: 6, target: 100, levels: [400, 95], requests: [1000, 1000, 1000, 1000], log: empty, expect: 3}
  - {source: newer, test: TestEmptyMetrics, current: 4, min: 2, max: 6, target: 100, levels: [], requests: [1000, 1000, 1000, 1000], expect: 4}
  - {source: newer, test: TestEmptyCPURequest, current: 1, min: 1, max: 5, target: 100, levels: [200], requests: [0], expect: 1}
  - {source: newer, test: TestEventCreated, current: 1, min: 1, max: 5, target: 50, levels: [200], requests: [200], expect: 2}
  - {source: newer, test: TestEventNotCreated, current: 2, min: 1, max: 5, target: 50, levels: [200, 200], requests: [400, 400], expect: 2}
  - {source: newer, test: TestUpscaleCap, current: 3, min: 1, max: 100, target: 10, up: [0, 0, 700, 60, 0], levels: [100, 200, 300], requests: [100, 100, 100], expect: 24}
  - {source: newer, test: TestUpscaleCapGreaterThanMaxReplicas, current: 3, min: 1, max: 20, target: 10, up: [0, 0, 700, 60, 0], levels: [100, 200, 300], requests: [100, 100, 100], expect: 20}
combined:   # several metrics; null: one that could not be read
  - {source: horizontal, test: TestScaleUpOneMetricEmpty, current: 3, proposals: [4, null], expect: 4}
  - {source: horizontal, test: TestNoScaleDownOneMetricInvalid, current: 5, proposals: [3, null], expect: 5}
  - {source: horizontal, test: TestNoScaleDownOneMetricEmpty, current: 5, proposals: [3, null], expect: 5}
