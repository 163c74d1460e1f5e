global: {scrape_interval: 15s}
scrape_configs:
  # The two jobs of the chart's PodMonitor.
  - job_name: agentscaler-gates
    kubernetes_sd_configs: [{role: pod}]
    metric_relabel_configs:
      - {source_labels: [__name__], regex: &load "agent_arrivals_total|agent_inflight_requests|agent_queue_depth", action: drop}
    relabel_configs: &gates
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: agentscaler, action: keep}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
  - job_name: agentscaler-gates-load
    scrape_interval: 5s
    params: {"name[]": [agent_arrivals_total, agent_inflight_requests, agent_queue_depth]}
    kubernetes_sd_configs: [{role: pod}]
    metric_relabel_configs:
      - {source_labels: [__name__], regex: *load, action: keep}
    relabel_configs: *gates
  - job_name: keda-agents
    scrape_interval: 5s
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_namespace], regex: reference, action: keep}
      - {source_labels: [__meta_kubernetes_pod_label_app], target_label: app}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
  - job_name: cadvisor
    scheme: https
    metrics_path: /metrics/cadvisor
    honor_timestamps: false
    authorization: {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
    tls_config: {insecure_skip_verify: true}
    kubernetes_sd_configs: [{role: node}]
    metric_relabel_configs:
      - {source_labels: [__name__], regex: "container_(memory_working_set_bytes|memory_rss|memory_max_usage_bytes|cpu_usage_seconds_total|cpu_cfs_periods_total|cpu_cfs_throttled_periods_total|oom_events_total)", action: keep}
      - {source_labels: [container], regex: .+, action: keep}
