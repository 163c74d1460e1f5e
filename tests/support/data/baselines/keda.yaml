# Facts from KEDA's own tests: inputs and what upstream expects. Nothing here is ours.
# The baseline has KEDA's default for ignoreNullValues, so the cases that turn it off are omitted.
sources:
  prometheus: kedacore/keda@0ea83fe550391448faefc15c66590413fc8fb28a pkg/scalers/prometheus_scaler_test.go TestPrometheusScalerExecutePromQuery
answers:   # what one query gives: the values in the answer (null: none at all), and the metric that KEDA makes of it
  - {test: no results, samples: [], expect: 0}
  - {test: no values, samples: [], expect: 0}
  - {test: value is empty list, samples: [], expect: 0}
  - {test: valid value, samples: [2], expect: 2}
  - {test: multiple results, samples: [1, 1], expect: error}
  - {test: +Inf, samples: [.inf], expect: 0}
  - {test: -Inf, samples: [-.inf], expect: 0}
