# Facts from KEDA's own tests: inputs and what upstream expects. Nothing here is ours.
sources:
  prometheus: kedacore/keda@0ea83fe550391448faefc15c66590413fc8fb28a pkg/scalers/prometheus_scaler_test.go TestPrometheusScalerExecutePromQuery
answers:   # what one query gives: the values in the answer (null: none at all), and the metric that KEDA makes of it
  - {test: no results, samples: [], ignore_null: true, expect: 0}
  - {test: no values, samples: [], ignore_null: true, expect: 0}
  - {test: no values but shouldn't ignore, samples: [], ignore_null: false, expect: error}
  - {test: value is empty list, samples: [], ignore_null: true, expect: 0}
  - {test: value is empty list but shouldn't ignore, samples: [], ignore_null: false, expect: error}
  - {test: valid value, samples: [2], ignore_null: true, expect: 2}
  - {test: multiple results, samples: [1, 1], ignore_null: true, expect: error}
  - {test: +Inf, samples: [.inf], ignore_null: true, expect: 0}
  - {test: +Inf but shouldn't ignore, samples: [.inf], ignore_null: false, expect: error}
  - {test: -Inf, samples: [-.inf], ignore_null: true, expect: 0}
  - {test: -Inf but shouldn't ignore, samples: [-.inf], ignore_null: false, expect: error}
