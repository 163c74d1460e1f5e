# Facts from Kubernetes' own tests of the HPA: inputs and the number that upstream expects. Nothing here is ours.
# Usage, requests and plain targets in thousandths; targets of kind `resource` in percent. Pods are ready, running and long
# started unless a row says otherwise; `hot` pods started now, `cool` ones 3 minutes ago.
constants: {initialization_seconds: 120, readiness_delay_seconds: 10}
sources:
  calculator: kubernetes/kubernetes@00067268967ec95a40035bd666374a1caf48dd1a pkg/controller/podautoscaler/replica_calculator_test.go
  tolerance: aidenfine/kubernetes@15a386e1f6b3f804086777ffb4fac0721df87068 (a fork) pkg/controller/podautoscaler/replica_calculator_test.go
rows:
  - {source: calculator, test: TestReplicaCalcDisjointResourcesMetrics, kind: resource, current: 1, levels: [null], target: 100, expect: error}
  - {source: calculator, test: TestReplicaCalcScaleUp, kind: resource, current: 3, levels: [300, 500, 700], target: 30, expect: 5, compared: 50}
  - {source: calculator, test: TestReplicaCalcScaleUpUnreadyLessScale, kind: resource, current: 3, levels: [300, 500, 700], ready: [false, true, true], target: 30, expect: 4, compared: 60}
  - {source: calculator, test: TestReplicaCalcScaleUpHotCpuLessScale, kind: resource, current: 3, levels: [300, 500, 700], started: [hot, cool, cool], target: 30, expect: 4, compared: 60}
  - {source: calculator, test: TestReplicaCalcScaleUpUnreadyNoScale, kind: resource, current: 3, levels: [400, 500, 700], ready: [true, false, false], target: 30, expect: 3, compared: 40}
  - {source: calculator, test: TestReplicaCalcScaleHotCpuNoScale, kind: resource, current: 3, levels: [400, 500, 700], ready: [true, false, false], started: [cool, hot, hot], target: 30, expect: 3, compared: 40}
  - {source: calculator, test: TestReplicaCalcScaleUpIgnoresFailedPods, kind: resource, current: 2, levels: [500, 700], ready: [true, true, false, false], phase: [Running, Running, Failed, Failed], target: 30, expect: 4, compared: 60}
  - {source: calculator, test: TestReplicaCalcScaleUpIgnoresDeletionPods, kind: resource, current: 2, levels: [500, 700], ready: [true, true, false, false], deleting: [false, false, true, true], target: 30, expect: 4, compared: 60}
  - {source: calculator, test: TestReplicaCalcScaleUpCM, kind: pods, current: 3, levels: [20000, 10000, 30000], target: 15000, expect: 4, compared: 20000}
  - {source: calculator, test: TestReplicaCalcScaleUpCMUnreadyHotCpuNoLessScale, kind: pods, current: 3, levels: [50000, 10000, 30000], ready: [true, true, false], started: [cool, cool, hot], target: 15000, expect: 6, compared: 30000}
  - {source: calculator, test: TestReplicaCalcScaleUpCMUnreadyHotCpuScaleWouldScaleDown, kind: pods, current: 3, levels: [50000, 15000, 30000], ready: [false, true, false], started: [hot, cool, hot], target: 15000, expect: 7, compared: 31666}
  - {source: calculator, test: TestReplicaCalcScaleUpCMObject, kind: value, current: 3, levels: [20000], target: 15000, expect: 4, compared: 20000}
  - {source: calculator, test: TestReplicaCalcScaleUpCMPerPodObject, kind: average, current: 3, levels: [20000], target: 5000, expect: 4, compared: 6667}
  - {source: calculator, test: TestReplicaCalcScaleUpCMObjectIgnoresUnreadyPods, kind: value, current: 3, levels: [50000], ready: [false, true, false], target: 10000, expect: 5, compared: 50000}
  - {source: calculator, test: TestReplicaCalcScaleUpCMExternal, kind: pods, current: 1, levels: [8600], target: 4400, expect: 2, compared: 8600}
  - {source: calculator, test: TestReplicaCalcScaleUpCMExternalIgnoresUnreadyPods, kind: value, current: 3, levels: [8600], ready: [false, true, false], target: 4400, expect: 2, compared: 8600}
  - {source: calculator, test: TestReplicaCalcScaleUpPerPodCMExternal, kind: average, current: 3, levels: [8600], target: 2150, expect: 4, compared: 2867}
  - {source: calculator, test: TestReplicaCalcScaleDown, kind: resource, current: 5, levels: [100, 300, 500, 250, 250], target: 50, expect: 3, compared: 28}
  - {source: calculator, test: TestReplicaCalcScaleDownCM, kind: pods, current: 5, levels: [12000, 12000, 12000, 12000, 12000], target: 20000, expect: 3, compared: 12000}
  - {source: calculator, test: TestReplicaCalcScaleDownPerPodCMObject, kind: average, current: 5, levels: [6000], target: 2000, expect: 3, compared: 1200}
  - {source: calculator, test: TestReplicaCalcScaleDownCMObject, kind: value, current: 5, levels: [12000], target: 20000, expect: 3, compared: 12000}
  - {source: calculator, test: TestReplicaCalcScaleDownCMExternal, kind: value, current: 5, levels: [8600], target: 14334, expect: 3, compared: 8600}
  - {source: calculator, test: TestReplicaCalcScaleDownPerPodCMExternal, kind: average, current: 5, levels: [8600], target: 2867, expect: 3, compared: 1720}
  - {source: calculator, test: TestReplicaCalcScaleDownIncludeUnreadyPods, kind: resource, current: 5, levels: [100, 300, 500, 250, 250], ready: [true, true, true, false, false], target: 50, expect: 2, compared: 30}
  - {source: calculator, test: TestReplicaCalcScaleDownExcludeUnscheduledPods, kind: resource, current: 5, levels: [100], ready: [true, false, false, false, false], phase: [Running, Pending, Pending, Pending, Pending], target: 50, expect: 1, compared: 10}
  - {source: calculator, test: TestReplicaCalcScaleDownIgnoreHotCpuPods, kind: resource, current: 5, levels: [100, 300, 500, 250, 250], started: [cool, cool, cool, hot, hot], target: 50, expect: 2, compared: 30}
  - {source: calculator, test: TestReplicaCalcScaleDownIgnoresFailedPods, kind: resource, current: 5, levels: [100, 300, 500, 250, 250], ready: [true, true, true, true, true, false, false], phase: [Running, Running, Running, Running, Running, Failed, Failed], target: 50, expect: 3, compared: 28}
  - {source: calculator, test: TestReplicaCalcScaleDownIgnoresDeletionPods, kind: resource, current: 5, levels: [100, 300, 500, 250, 250], ready: [true, true, true, true, true, false, false], deleting: [false, false, false, false, false, true, true], target: 50, expect: 3, compared: 28}
  - {source: calculator, test: TestReplicaCalcTolerance, kind: resource, current: 3, levels: [1010, 1030, 1020], requests: [900, 1000, 1100], target: 100, expect: 3, compared: 102}
  - {source: calculator, test: TestReplicaCalcToleranceCM, kind: pods, current: 3, levels: [20000, 21000, 21000], target: 20000, expect: 3, compared: 20666}
  - {source: calculator, test: TestReplicaCalcToleranceCMObject, kind: value, current: 3, levels: [20666], target: 20000, expect: 3, compared: 20666}
  - {source: calculator, test: TestReplicaCalcTolerancePerPodCMObject, kind: average, current: 4, levels: [20166], target: 5000, expect: 4, compared: 5042}
  - {source: calculator, test: TestReplicaCalcToleranceCMExternal, kind: value, current: 3, levels: [8600], target: 8888, expect: 3, compared: 8600}
  - {source: calculator, test: TestReplicaCalcTolerancePerPodCMExternal, kind: average, current: 3, levels: [8600], target: 2900, expect: 3, compared: 2867}
  - {source: tolerance, test: "TestReplicaCalcConfigurableTolerance/Outside of a 0% tolerance", kind: resource, current: 3, levels: [909, 1010, 1111], requests: [900, 1000, 1100], tolerance: [0.0, 0.0], target: 100, expect: 4, compared: 101}
  - {source: tolerance, test: "TestReplicaCalcConfigurableTolerance/Within a 200% scale-up tolerance", kind: resource, current: 3, levels: [1890, 1910, 1900], requests: [900, 1000, 1100], tolerance: [0.1, 2.0], target: 100, expect: 3, compared: 190}
  - {source: tolerance, test: "TestReplicaCalcConfigurableTolerance/Outside 8% scale-up tolerance", kind: resource, current: 3, levels: [1100, 1080, 1090], requests: [900, 1000, 1100], tolerance: [2.0, 0.08], target: 100, expect: 4, compared: 109}
  - {source: tolerance, test: "TestReplicaCalcConfigurableTolerance/Within a 36% scale-down tolerance", kind: resource, current: 3, levels: [660, 640, 650], requests: [900, 1000, 1100], tolerance: [0.36, 0.1], target: 100, expect: 3, compared: 65}
  - {source: tolerance, test: "TestReplicaCalcConfigurableTolerance/Outside a 34% scale-down tolerance", kind: resource, current: 3, levels: [660, 640, 650], requests: [900, 1000, 1100], tolerance: [0.34, 0.1], target: 100, expect: 2, compared: 65}
  - {source: tolerance, test: TestReplicaCalcConfigurableToleranceCM, kind: pods, current: 3, levels: [20000, 21000, 21000], tolerance: [0.1, 0.01], target: 20000, expect: 4, compared: 20666}
  - {source: tolerance, test: TestReplicaCalcConfigurableToleranceCMObject, kind: value, current: 3, levels: [20666], tolerance: [0.1, 0.01], target: 20000, expect: 4, compared: 20666}
  - {source: tolerance, test: TestReplicaCalcConfigurableTolerancePerPodCMObject, kind: average, current: 4, levels: [20208], tolerance: [0.1, 0.01], target: 5000, expect: 5, compared: 5052}
  - {source: tolerance, test: TestReplicaCalcConfigurableToleranceCMExternal, kind: value, current: 3, levels: [8900], tolerance: [0.1, 0.01], target: 8800, expect: 4, compared: 8900}
  - {source: tolerance, test: TestReplicaCalcConfigurableTolerancePerPodCMExternal, kind: average, current: 3, levels: [8600], tolerance: [0.1, 0.01], target: 2800, expect: 4, compared: 2867}
  - {source: calculator, test: TestReplicaCalcSuperfluousMetrics, kind: resource, current: 4, levels: [4000, 9500, 3000, 7000, 3200, 2000], target: 100, expect: 24, compared: 587}
  - {source: calculator, test: TestReplicaCalcMissingMetrics, kind: resource, current: 4, levels: [400, 95], target: 100, expect: 3, compared: 24}
  - {source: calculator, test: TestReplicaCalcEmptyMetrics, kind: resource, current: 4, levels: [], target: 100, expect: error}
  - {source: calculator, test: TestReplicaCalcEmptyCPURequest, kind: resource, current: 1, levels: [200], requests: [0], target: 100, expect: error}
  - {source: tolerance, test: TestPlainMetricReplicaCalcMissingMetricsNoChangeEq, kind: pods, current: 5, levels: [20000, 19000, 21000], target: 20000, expect: 5, compared: 20000}
  - {source: calculator, test: TestReplicaCalcMissingMetricsNoChangeEq, kind: resource, current: 2, levels: [1000], target: 100, expect: 2, compared: 100}
  - {source: calculator, test: TestReplicaCalcMissingMetricsNoChangeGt, kind: resource, current: 2, levels: [1900], target: 100, expect: 2, compared: 190}
  - {source: calculator, test: TestReplicaCalcMissingMetricsNoChangeLt, kind: resource, current: 2, levels: [600], target: 100, expect: 2, compared: 60}
  - {source: calculator, test: TestReplicaCalcMissingMetricsUnreadyChange, kind: resource, current: 3, levels: [100, 450], ready: [false, true, true], target: 50, expect: 3, compared: 45}
  - {source: calculator, test: TestReplicaCalcMissingMetricsHotCpuNoChange, kind: resource, current: 3, levels: [100, 450], started: [hot, cool, cool], target: 50, expect: 3, compared: 45}
  - {source: calculator, test: TestReplicaCalcMissingMetricsUnreadyScaleUp, kind: resource, current: 3, levels: [100, 2000], ready: [false, true, true], target: 50, expect: 4, compared: 200}
  - {source: calculator, test: TestReplicaCalcMissingMetricsHotCpuScaleUp, kind: resource, current: 3, levels: [100, 2000], ready: [false, true, true], started: [hot, cool, cool], target: 50, expect: 4, compared: 200}
  - {source: calculator, test: TestReplicaCalcMissingMetricsUnreadyScaleDown, kind: resource, current: 4, levels: [100, 100, 100], ready: [false, true, true, true], target: 50, expect: 3, compared: 10}
  - {source: tolerance, test: TestReplicaCalcMissingMetricsScaleDownTargetOver100, kind: resource, current: 4, levels: [200, 100, 100], requests: [1000, 1000, 2000, 2000], ready: [false, true, true, true], target: 300, expect: 2, compared: 6}
  - {source: calculator, test: TestReplicaCalcDuringRollingUpdateWithMaxSurge, kind: resource, current: 2, levels: [100, 100], phase: [Running, Running, Running], target: 50, expect: 2, compared: 10}
  - {source: tolerance, test: TestReplicaCalcDuringRollingUpdateWithMaxSurgeCM, kind: pods, current: 2, levels: [10000, 10000], phase: [Running, Running, Running], target: 17000, expect: 2, compared: 10000}
  - {source: calculator, test: "TestReplicaCalcComputedToleranceAlgImplementation, beyond the tolerance", kind: resource, current: 10, levels: [150, 150, 150, 150, 150, 150, 150, 150, 150, 150], requests: [400, 200, 310, 290, 302, 298, 301, 299, 300, 300], target: 56, expect: 9, compared: 50}
  - {source: calculator, test: "TestReplicaCalcComputedToleranceAlgImplementation, inside of it", kind: resource, current: 10, levels: [150, 150, 150, 150, 150, 150, 150, 150, 150, 150], requests: [400, 200, 310, 290, 302, 298, 301, 299, 300, 300], target: 55, expect: 10, compared: 50}
groups:   # TestGroupPods; times in seconds from now; `sampled: never` has no sample, `epoch` a sample without a time
  - {source: calculator, test: count in a ready pod - memory, cpu: false, sampled: 0, window: 60, expect: ready}
  - {source: calculator, test: ignore a pod without ready condition - CPU, cpu: true, started: 0, sampled: epoch, expect: unready}
  - {source: calculator, test: count in a ready pod with fresh metrics during initialization period - CPU, cpu: true, started: -60, ready: true, changed: -30, sampled: 0, window: 30, expect: ready}
  - {source: calculator, test: ignore a ready pod without fresh metrics during initialization period - CPU, cpu: true, started: -60, ready: true, changed: -30, sampled: 0, window: 60, expect: unready}
  - {source: calculator, test: ignore an unready pod during initialization period - CPU, cpu: true, started: -600, ready: false, changed: -594, sampled: epoch, expect: unready}
  - {source: calculator, test: count in a ready pod without fresh metrics after initialization period - CPU, cpu: true, started: -180, ready: true, changed: -180, sampled: -120, window: 60, expect: ready}
  - {source: calculator, test: count in an unready pod that was ready after initialization period - CPU, cpu: true, started: -600, ready: false, changed: -540, sampled: epoch, expect: ready}
  - {source: calculator, test: ignore pod that has never been ready after initialization period - CPU, cpu: true, started: -600, ready: false, changed: -590, sampled: epoch, expect: ready}
  - {source: calculator, test: a missing pod, cpu: true, started: -180, sampled: never, expect: missing}
  - {source: calculator, test: several pods (lucretius), cpu: true, started: 0, sampled: epoch, expect: unready}
  - {source: calculator, test: several pods (niccolo), cpu: true, started: -180, ready: true, changed: -180, sampled: epoch, expect: ready}
  - {source: calculator, test: several pods (epicurus), cpu: true, started: -180, sampled: never, expect: missing}
  - {source: calculator, test: pending pods are ignored, cpu: true, pending: true, sampled: never, expect: unready}
