# Facts from Knative's own tests of its autoscaler: inputs and the pod count that upstream expects. Nothing here is ours.
# The decider of a row starts with `begin` ready pods, target concurrency `target`, rates up and down 10, panic threshold 2,
# stable window 60 s, reachable, unless the row says otherwise. A step is [seconds, ready, stable, panic, expected].
source: knative/serving@01f103ef3c892996e4803e0d6b5415c3da708438 pkg/autoscaler/scaling/autoscaler_test.go
rows:
  - {test: TestAutoscalerScaleDownDelay, begin: 0, target: 10, panic_threshold: 100, delay: 300, steps: [[2, 0, 40, 40, 4], [300, 0, 0, 0, 4], [302, 0, 0, 0, 0], [540, 0, 40, 40, 4], [600, 0, 30, 30, 4], [660, 0, 0, 0, 4], [840, 0, 0, 0, 3], [900, 0, 0, 0, 0]]}
  - {test: TestAutoscalerScaleDownDelayNotReachable (reachable), begin: 0, target: 10, panic_threshold: 100, delay: 300, steps: [[2, 0, 40, 40, 4], [60, 0, 0, 0, 4]]}
  - {test: TestAutoscalerScaleDownDelayNotReachable (not reachable), begin: 0, target: 10, panic_threshold: 100, delay: 300, reachable: false, steps: [[2, 0, 0, 0, 0]]}
  - {test: TestAutoscalerScaleDownDelayZero, begin: 0, target: 10, panic_threshold: 100, reachable: false, steps: [[0, 0, 40, 40, 4], [0.5, 0, 20, 20, 2]]}
  - {test: TestAutoscalerMetrics, begin: 1, target: 10, steps: [[0, 1, 50, 50, 5]]}
  - {test: TestAutoscalerMetricsWithRPS, begin: 1, target: 10, steps: [[61, 1, 100, 99, 10]]}
  - {test: TestAutoscalerStableModeIncreaseWithConcurrencyDefault, begin: 1, target: 10, steps: [[0, 1, 50, 10, 5], [0, 1, 100, 10, 10]]}
  - {test: TestAutoscalerStableModeIncreaseWithRPS, begin: 1, target: 10, steps: [[0, 1, 50, 50, 5], [0, 1, 100, 99, 10]]}
  - {test: TestAutoscalerUnpanicAfterSlowIncrease, begin: 1, target: 1, steps: [[0, 10, 11, 25, 25], [30, 40, 30, 41, 41], [62, 55, 50, 56, 50]], panic_since: [0, 0, null]}
  - {test: TestAutoscalerExtendPanicWindow, begin: 1, target: 1, steps: [[0, 10, 11, 25, 25], [30, 40, 30, 80, 80]], panic_since: [0, 30]}
  - {test: TestAutoscalerStableModeDecrease, begin: 1, target: 10, steps: [[0, 8, 100, 100, 10], [0, 8, 50, 50, 5]]}
  - {test: TestAutoscalerStableModeNoTrafficScaleToZero, begin: 1, target: 10, steps: [[0, 1, 1, 0, 1], [0, 1, 0, 0, 0]]}
  - {test: TestAutoscalerActivationScale, begin: 1, target: 10, activation_scale: 2, steps: [[0, 1, 0, 0, 0], [0, 1, 1, 0, 2]]}
  - {test: TestAutoscalerPanicModeExponentialTrackAndStabilize, begin: 1, target: 1, steps: [[0, 1, 6, 6, 6], [0, 6, 36, 36, 36], [1, 36, 216, 216, 216], [1, 216, 1296, 1296, 1296], [2, 1296, 1296, 1296, 1296]], panic_since: [0, 0, 1, 1, 1]}
  - {test: TestAutoscalerScale/AutoscalerNoDataAtZeroNoAutoscale, begin: 1, target: 10, steps: [[0, 1, 0, 0, 0]]}
  - {test: TestAutoscalerScale/AutoscalerStableModeUnlimitedTBC, begin: 1, target: 181, steps: [[0, 1, 21, 26, 1]]}
  - {test: TestAutoscalerScale/Autoscaler0TBC, begin: 1, target: 10, steps: [[0, 1, 50, 49, 5]]}
  - {test: TestAutoscalerScale/AutoscalerStableModeNoChange, begin: 1, target: 10, steps: [[0, 1, 50, 50, 5]]}
  - {test: TestAutoscalerScale/AutoscalerPanicStableLargerThanPanic, begin: 1, target: 1, panicking: {since: -5, pods: 5}, steps: [[0, 5, 50, 30, 50]]}
  - {test: TestAutoscalerScale/AutoscalerPanicStableLessThanPanic, begin: 1, target: 1, panicking: {since: -5, pods: 5}, steps: [[0, 5, 20, 30, 30]]}
  - {test: TestAutoscalerScale/AutoscalerStableModeNoChangeAlreadyScaled, begin: 1, target: 10, steps: [[0, 5, 50, 50, 5]]}
  - {test: TestAutoscalerScale/AutoscalerStableModeIncreaseWithSmallScaleUpRate, begin: 1, target: 1, max_up_rate: 1.1, steps: [[0, 2, 3, 3.1, 3]]}
  - {test: TestAutoscalerScale/AutoscalerStableModeDecreaseWithSmallScaleDownRate, begin: 1, target: 10, max_down_rate: 1.1, steps: [[0, 100, 1, 1, 90]]}
  - {test: TestAutoscalerScale/AutoscalerStableModeDecreaseNonReachable, begin: 1, target: 10, max_down_rate: 1.1, reachable: false, steps: [[0, 100, 1, 1, 1]]}
  - {test: TestAutoscalerScale/AutoscalerPanicModeDoublePodCount, begin: 1, target: 10, steps: [[0, 1, 50, 100, 10]]}
  - {test: TestAutoscalerPanicThenUnPanicScaleDown, begin: 1, target: 10, steps: [[0, 1, 100, 100, 10], [0, 10, 100, 1000, 100], [30, 10, 1, 1, 100], [61, 10, 1, 1, 1]]}
  - {test: TestAutoscalerRateLimitScaleUp, begin: 1, target: 10, steps: [[0, 1, 1000, 1001, 10], [0, 10, 1000, 1001, 100]]}
  - {test: TestAutoscalerRateLimitScaleDown, begin: 1, target: 10, steps: [[0, 100, 1, 1, 10], [0, 10, 1, 1, 1]]}
  - {test: TestAutoscalerUseOnePodAsMinimumIfEndpointsNotFound, begin: 1, target: 10, steps: [[0, 0, 1000, 888, 10]]}
  - {test: TestAutoscalerUpdateTarget (before), begin: 1, target: 10, steps: [[0, 1, 100, 101, 10]]}
  - {test: TestAutoscalerUpdateTarget (after), begin: 1, target: 1, reachable: false, panicking: {since: 0, pods: 10}, steps: [[0, 10, 100, 101, 100]]}
starts:   # TestStartInPanicMode: ready pods at the start, whether it panics, the pods it holds
  - {ready: 0, panics: false, pods: 0}
  - {ready: 1, panics: false, pods: 1}
  - {ready: 2, panics: true, pods: 2}
delays:   # TestWindowMax of pkg/autoscaler/aggregation/max/window_test.go: window of 5, values by tick, the maximum after each
  source: knative/serving@1027d3282512fed7de5ca2363aa3aaf4abedbcf0 pkg/autoscaler/aggregation/max/window_test.go
  rows:
    - {test: single value, values: [1], expect: [1]}
    - {test: ascending values, values: [1, 2], expect: [1, 2]}
    - {test: descending values, values: [2, 1], expect: [2, 2]}
    - {test: "up, down, up", values: [1, 2, 1], expect: [1, 2, 2]}
    - {test: windowing out, values: [5, 6, 5, 5, 5, 5, 5], expect: [5, 6, 6, 6, 6, 6, 5]}
    - {test: windowing out with gaps, values: [6, 5, 2, 1], ticks: [0, 1, 2, 6], expect: [6, 6, 6, 2]}
    - {test: windowing out 2, values: [5, 6, 5, 7, 5, 5, 1], expect: [5, 6, 6, 7, 7, 7, 7]}
    - {test: windowing out 5, values: [5, 8, 5, 7, 5, 5, 1, 4, 4, 4], expect: [5, 8, 8, 8, 8, 8, 7, 7, 5, 5]}
    - {test: windowing out 8, values: [5, 8, 5, 7, 5, 5, 1, 4, 4, 4, 4, 9, 3, 4, 2, 1, 0], expect: [5, 8, 8, 8, 8, 8, 7, 7, 5, 5, 4, 9, 9, 9, 9, 9, 4]}
    - {test: "multiple with same index, ascending", values: [1, 2, 3, 4, 5, 6, 7], ticks: [1, 1, 1, 1, 1, 1, 1], expect: [1, 2, 3, 4, 5, 6, 7]}
    - {test: "multiple with same index, descending", values: [7, 6, 5, 4, 3, 2, 1], ticks: [1, 1, 1, 1, 1, 1, 1], expect: [7, 7, 7, 7, 7, 7, 7]}
