# Complete overrides for some exporters, as users of a named framework write them.
fastapi:
  framework: opentelemetry
  signals:
    overrides:
      requests: {metric: http_requests_total, kind: Counter, matchers: {method: POST}}
      failedRequests: {metric: http_requests_total, kind: Counter, matchers: {method: POST, status: "~5..|408|429|499"}}
      duration: {metric: http_request_duration_seconds, kind: Histogram, matchers: {method: POST}}
      latency: {metric: http_request_duration_highr_seconds, kind: Histogram}
flask:
  framework: opentelemetry
  signals:
    overrides:
      requests: {metric: flask_http_request_total, kind: Counter, matchers: {method: POST}}
      failedRequests:
        {metric: flask_http_request_total, kind: Counter, matchers: {method: POST, status: "~5..|408|429|499"}}
      duration: {metric: flask_http_request_duration_seconds, kind: Histogram, matchers: {method: POST}}
      latency: {metric: flask_http_request_duration_seconds, kind: Histogram, matchers: {method: POST, status: "~2.."}}
spring:
  framework: opentelemetry
  signals:
    overrides:
      requests: {metric: http_server_requests_seconds, kind: Histogram, matchers: {method: POST}}
      failedRequests:
        {metric: http_server_requests_seconds, kind: Histogram, matchers: {method: POST, status: "~5..|408|429|499"}}
      duration: {metric: http_server_requests_seconds, kind: Histogram, matchers: {method: POST}}
      latency: {metric: http_server_requests_seconds, kind: Histogram, matchers: {method: POST, status: "~2.."}}
aspnet:
  framework: opentelemetry
  signals:
    overrides:
      requests: {metric: http_requests_received_total, kind: Counter, matchers: {method: POST}}
      failedRequests:
        {metric: http_requests_received_total, kind: Counter, matchers: {method: POST, code: "~5..|408|429|499"}}
      duration: {metric: http_request_duration_seconds, kind: Histogram, matchers: {method: POST}}
      latency: {metric: http_request_duration_seconds, kind: Histogram, matchers: {method: POST, code: "~2.."}}
      inFlight: {metric: http_requests_in_progress, kind: Gauge, matchers: {method: POST}}
istio:
  framework: opentelemetry
  signals:
    overrides:
      requests: {metric: istio_requests_total, kind: Counter, matchers: {reporter: destination}}
      failedRequests:
        metric: istio_requests_total
        kind: Counter
        matchers: {reporter: destination, response_code: "~5..|0|408|429|499"}
      duration:
        metric: istio_request_duration_milliseconds
        kind: Histogram
        matchers: {reporter: destination}
        scale: "0.001"
      latency:
        metric: istio_request_duration_milliseconds
        kind: Histogram
        matchers: {reporter: destination, response_code: "~2.."}
        scale: "0.001"
