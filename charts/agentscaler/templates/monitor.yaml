{{- range $kind, $values := dict "PodMonitor" .Values.podMonitor "ServiceMonitor" .Values.serviceMonitor }}
{{- if $values.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata:
  name: {{ include "agentscaler.fullname" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "agentscaler.labels" $ | nindent 4 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "agentscaler.selector" $ | nindent 6 }}
  {{ ternary "podMetricsEndpoints" "endpoints" (eq $kind "PodMonitor") }}:
    - port: http
      path: /metrics
      {{- include "agentscaler.scrapeInterval" $values.interval | nindent 6 }}
      honorLabels: true # keeps the namespace label of the per-object gauges
{{- end }}
{{- end }}
{{- with .Values.agents.podMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ printf "%s-gates" (include "agentscaler.fullname" $) | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "agentscaler.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector: {} # adopted Deployments have no common label; only pods with a gate declare the port below
  namespaceSelector:
    {{- if $.Values.namespaces }}
    matchNames: {{ include "agentscaler.namespaces" $ }}
    {{- else }}
    any: true
    {{- end }}
  podMetricsEndpoints:
    - port: agentscaler
      path: /metrics
      {{- include "agentscaler.scrapeInterval" .interval | nindent 6 }}
    {{- if and .loadInterval (ne .loadInterval .interval) }}
    {{- $load := list "agent_arrivals_total" "agent_inflight_requests" "agent_queue_depth" }}
      metricRelabelings:
        - {action: drop, sourceLabels: [__name__], regex: {{ join "|" $load | quote }}}
    - port: agentscaler
      path: /metrics
      params: {"name[]": {{ toJson $load }}}
      {{- include "agentscaler.scrapeInterval" .loadInterval | nindent 6 }}
      relabelings: # two targets with the same labels would write the same `up` series
        - {action: replace, sourceLabels: [job], targetLabel: job, replacement: "${1}-load"}
      metricRelabelings: # a gate of release 0.7.0 ignores the parameter
        - {action: keep, sourceLabels: [__name__], regex: {{ join "|" $load | quote }}}
    {{- end }}
{{- end }}
{{- end }}
