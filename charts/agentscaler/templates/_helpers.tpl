{{- define "agentscaler.name" -}}
{{- default .Chart.Name .Values.nameOverride }}
{{- end }}

{{- /* Truncated so that the name plus any suffix of this chart fits into 63 characters. */}}
{{- define "agentscaler.fullname" -}}
{{- $name := include "agentscaler.name" . }}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if contains $name .Release.Name }}
{{- .Release.Name | trunc 53 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name $name | trunc 53 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- /* A value as a string. Helm reads numbers in files as floats, which templates would print as 2e+07. */}}
{{- define "agentscaler.text" -}}
{{- kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{- /* Grafana Alloy rejects an endpoint whose interval is below its default timeout of 10 s. */}}
{{- define "agentscaler.scrapeInterval" -}}
interval: {{ quote . }}
{{- if regexMatch "^0*([0-9]s|[0-9]{1,4}ms)$" . }}
scrapeTimeout: {{ quote . }}
{{- end }}
{{- end }}

{{- define "agentscaler.namespaces" -}}
{{- $names := list }}
{{- range .Values.namespaces }}
{{- $names = append $names (include "agentscaler.text" .) }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{- define "agentscaler.selector" -}}
app.kubernetes.io/name: {{ include "agentscaler.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* Labels of the `helm test` pod. They differ so that the Service and the monitors do not select it. */}}
{{- define "agentscaler.testSelector" -}}
app.kubernetes.io/name: {{ include "agentscaler.name" . }}-test
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: test
{{- end }}

{{- /* User labels override the chart's, except for the selector labels and Helm's managed-by label. */}}
{{- define "agentscaler.labels" -}}
{{- $fixed := set (include "agentscaler.selector" . | fromYaml) "app.kubernetes.io/managed-by" .Release.Service }}
{{- $others := dict
  "app.kubernetes.io/version" .Chart.AppVersion
  "app.kubernetes.io/component" "operator"
  "app.kubernetes.io/part-of" "agentscaler"
  "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_")
}}
{{- merge $fixed .Values.commonLabels $others | toYaml }}
{{- end }}

{{- define "agentscaler.serviceAccount" -}}
{{- if .Values.serviceAccount.create }}
{{- default (include "agentscaler.fullname" .) .Values.serviceAccount.name }}
{{- else }}
{{- default "default" .Values.serviceAccount.name }}
{{- end }}
{{- end }}

{{- define "agentscaler.image" -}}
{{- with .Values.image }}
{{- if .digest }}
{{- printf "%s@%s" .repository .digest }}
{{- else }}
{{- printf "%s:%s" .repository (default $.Chart.AppVersion .tag) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Reject invalid or harmful values before any resource is created. */}}
{{- define "agentscaler.check" -}}
{{- if and (not .Values.leaderElection.enabled) (gt (int .Values.replicas) 1) }}
{{- fail "replicas above 1 requires leaderElection.enabled, or several operators would act at once: enable it, or set replicas to 1" }}
{{- end }}
{{- if and (not .Values.leaderElection.enabled) (gt (int .Values.shards) 1) }}
{{- fail "shards above 1 requires leaderElection.enabled, because each shard is held with a Lease: enable it, or set shards to 1" }}
{{- end }}
{{- if and .Values.defaultServer (not (hasKey .Values.prometheus .Values.defaultServer)) }}
{{- fail (printf "defaultServer %q is not defined under prometheus: add it there, or correct the name" .Values.defaultServer) }}
{{- end }}
{{- range $name, $server := .Values.prometheus }}
{{- if and (or $server.demandTemplates $server.exporterNamespaces) (not $server.url) }}
{{- $others := without (keys $.Values.prometheus) $name | sortAlpha }}
{{- $move := ternary "" (printf "move them under prometheus.%s, or " (join " or prometheus." $others)) (empty $others) }}
{{- fail (printf "prometheus.%s has settings for demand templates, but no url: %sset prometheus.%s.url" $name $move $name) }}
{{- end }}
{{- if and $server.bearerToken $server.basicAuth }}
{{- fail (printf "prometheus.%s: bearerToken and basicAuth are mutually exclusive: remove one" $name) }}
{{- end }}
{{- end }}
{{- include "agentscaler.checkTexts" . }}
{{- if .Values.namespaces }}
{{- include "agentscaler.checkNamespaces" . }}
{{- end }}
{{- end }}

{{- /*
YAML and `--set` parse some strings as numbers or booleans, which loses their spelling: 1.10 becomes 1.1, and 2.0 becomes 2.
The schema accepts such values so that this check can explain the fix.
*/}}
{{- define "agentscaler.checkTexts" -}}
{{- $values := .Values }}
{{- $texts := dict "image" (pick $values.image "tag") }}
{{- range list "commonLabels" "podLabels" "podAnnotations" "nodeSelector" }}
{{- $_ := set $texts . (get $values .) }}
{{- end }}
{{- range list "podMonitor" "serviceMonitor" "prometheusRule" "dashboard" }}
{{- $_ := set $texts (printf "%s.labels" .) (get $values .).labels }}
{{- end }}
{{- range list "serviceAccount" "service" "dashboard" }}
{{- $_ := set $texts (printf "%s.annotations" .) (get $values .).annotations }}
{{- end }}
{{- range $name, $server := $values.prometheus }}
{{- range list "matchers" "headers" }}
{{- $_ := set $texts (printf "prometheus.%s.%s" $name .) (get $server . | default dict) }}
{{- end }}
{{- end }}
{{- range $place, $given := $texts }}
{{- range $key, $value := $given }}
{{- if not (kindIs "string" $value) }}
{{- fail (printf "%s.%s must be a string, but was parsed as a number or boolean: quote it in the values file, or use --set-string" $place $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
Without this check, a missing namespace would fail the install after some resources were already created. `helm template`
has no cluster access, so the check applies only if at least one namespace is visible.
*/}}
{{- define "agentscaler.checkNamespaces" -}}
{{- $missing := list }}
{{- $seen := not (empty (lookup "v1" "Namespace" "" .Release.Namespace)) }}
{{- range include "agentscaler.namespaces" . | fromJsonArray }}
{{- if lookup "v1" "Namespace" "" . }}
{{- $seen = true }}
{{- else }}
{{- $missing = append $missing . }}
{{- end }}
{{- end }}
{{- if and $seen $missing }}
{{- fail (printf "namespaces: there is no namespace %s: create it, or remove it from the list" (join ", " $missing)) }}
{{- end }}
{{- end }}
