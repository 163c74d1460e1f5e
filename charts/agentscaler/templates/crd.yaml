{{- if .Values.crds.install }}
{{- /* A template, because Helm never upgrades files in crds/. Kept on uninstall, because deleting it deletes all objects. */}}
{{- $crd := .Files.Get "files/crd.yaml" | fromYaml }}
{{- $metadata := dict "annotations" (dict "helm.sh/resource-policy" "keep") "labels" (include "agentscaler.labels" . | fromYaml) }}
{{- toYaml (merge (dict "metadata" $metadata) $crd) }}
{{- end }}
