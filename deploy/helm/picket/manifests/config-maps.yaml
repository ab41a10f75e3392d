# Optional: lets the actuator revert and restore the ConfigMaps in one namespace. After rbac.yaml and admission.yaml, apply it
# to each namespace in `history.config_map_namespaces`: kubectl apply -n NAMESPACE -f config-maps.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-actuator-config-maps
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picket-actuator-config-maps
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picket-actuator-config-maps
subjects:
  - kind: ServiceAccount
    name: actuator
    namespace: picket
---
# This grants nothing without changer.yaml, which has the role and the policy that limits it.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: picket-changer-config-maps }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: picket-changer-config-maps }
subjects: [{ kind: ServiceAccount, name: changer, namespace: picket }]
