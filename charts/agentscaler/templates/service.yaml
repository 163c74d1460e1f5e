apiVersion: v1
kind: Service
metadata:
  name: {{ include "agentscaler.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "agentscaler.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  publishNotReadyAddresses: true # an unready operator still serves the cause and its decision records
  selector:
    {{- include "agentscaler.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 8080
      targetPort: http
