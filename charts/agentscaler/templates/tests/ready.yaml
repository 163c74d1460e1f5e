{{- /* `helm test`: checks the operator's readiness through its Service, using the Python in its image. */}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "agentscaler.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "agentscaler.testSelector" . | fromYaml) (include "agentscaler.labels" . | fromYaml) | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: test
    # Keep the pod until the next test, or Helm 3 cannot read its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.podSecurityContext }}
  securityContext:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: test
      image: {{ include "agentscaler.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy | quote }}
      command: [python3, -c]
      args:
        - |
          import sys, time, urllib.error, urllib.request
          url, cause = sys.argv[1], "no response"
          for _ in range(30):
              try:
                  with urllib.request.urlopen(url, timeout=5) as response:
                      print("ready:", response.read().decode())
                      sys.exit(0)
              except urllib.error.HTTPError as error:
                  cause = error.read().decode()
              except OSError as error:
                  cause = error
              time.sleep(1)
          sys.exit(f"{url} is not ready: {cause}")
        - http://{{ include "agentscaler.fullname" . }}.{{ .Release.Namespace }}:8080/readyz
      {{- with .Values.securityContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.resources }}
      resources: # the operator's, which are known to satisfy the namespace's quotas and limits
        {{- toYaml . | nindent 8 }}
      {{- end }}
