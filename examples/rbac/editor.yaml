# Gives a group the access to AgentDeployments that the built-in role `edit` has with a cluster-wide operator. That is
# equivalent to the permission to create Deployments. For read-only access, keep only the first rule.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: agentdeployment-editor, namespace: agents}
rules:
  - apiGroups: [agentscaler.dev]
    resources: [agentdeployments, agentdeployments/status, agentdeployments/scale]
    verbs: [get, list, watch]
  - apiGroups: [agentscaler.dev]
    resources: [agentdeployments]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [agentscaler.dev]
    resources: [agentdeployments/scale]
    verbs: [patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: agentdeployment-editor, namespace: agents}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: agentdeployment-editor}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: agent-developers}
