# The monitoring of `make kind-up`: the parts of kube-prometheus-stack that Agentscaler depends on. The selectors and
# the kubelet's scrape are those of a release named kube-prometheus-stack with default values. As there, Prometheus
# scrapes no pod until a monitor with the label `release` selects it.
apiVersion: v1
kind: Namespace
metadata: {name: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus-operator, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus-operator}
rules:
  - {apiGroups: [monitoring.coreos.com], resources: ["*"], verbs: ["*"]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: ["*"]}
  - {apiGroups: [""], resources: [configmaps, secrets, services, services/finalizers, endpoints], verbs: ["*"]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [nodes, namespaces], verbs: [get, list, watch]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus-operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus-operator}
subjects: [{kind: ServiceAccount, name: prometheus-operator, namespace: monitoring}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus-operator, namespace: monitoring}
spec:
  selector: {matchLabels: {app: prometheus-operator}}
  template:
    metadata: {labels: {app: prometheus-operator}}
    spec:
      serviceAccountName: prometheus-operator
      containers:
        - name: operator
          image: "@OPERATOR@"
          args:
            - --kubelet-service=kube-system/kubelet
            - --prometheus-config-reloader=@RELOADER@
            - --config-reloader-cpu-limit=0
            - --config-reloader-memory-limit=0
          resources: {requests: {cpu: 10m, memory: 64Mi}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules:
  - {apiGroups: [""], resources: [nodes, pods, services, endpoints], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: monitoring}]
---
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: kube-prometheus-stack-prometheus, namespace: monitoring}
spec:
  image: "@SERVER@"
  serviceAccountName: prometheus
  retention: 2d
  podMonitorSelector: {matchLabels: {release: kube-prometheus-stack}}
  podMonitorNamespaceSelector: {}
  serviceMonitorSelector: {matchLabels: {release: kube-prometheus-stack}}
  serviceMonitorNamespaceSelector: {}
  ruleSelector: {matchLabels: {release: kube-prometheus-stack}}
  ruleNamespaceSelector: {}
  securityContext: {runAsNonRoot: true, runAsUser: 65534, fsGroup: 65534}
  resources: {requests: {cpu: 50m, memory: 128Mi}}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: kubelet
  namespace: monitoring
  labels: {release: kube-prometheus-stack}
spec:
  jobLabel: k8s-app
  namespaceSelector: {matchNames: [kube-system]}
  selector: {matchLabels: {k8s-app: kubelet}}
  endpoints:
    - port: https-metrics
      scheme: https
      path: /metrics/cadvisor
      interval: 10s
      honorLabels: true
      honorTimestamps: true
      trackTimestampsStaleness: true
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig: {insecureSkipVerify: true}
      metricRelabelings:
        - {sourceLabels: [__name__], action: drop, regex: "container_spec.*"}
        - {sourceLabels: [id, pod], action: drop, regex: ".+;"}
