# Picket's service accounts and permissions. It grants only what the requests in docs/reference/kubernetes-api.md need.
apiVersion: v1
kind: Namespace
metadata:
  name: picket
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: observer
  namespace: picket
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: actuator
  namespace: picket
---
# Read access for the observer.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-observer
rules:
  - apiGroups: ["apps"]
    resources: ["deployments", "replicasets"]
    verbs: ["list", "watch"]
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list", "watch"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["list", "watch"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["list", "watch"]
  # Identifies the workloads that the cluster depends on. Without these three rules, every action needs approval.
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["list", "watch"]
  - apiGroups: ["admissionregistration.k8s.io"]
    resources: ["validatingwebhookconfigurations", "mutatingwebhookconfigurations"]
    verbs: ["list", "watch"]
  - apiGroups: ["apiregistration.k8s.io"]
    resources: ["apiservices"]
    verbs: ["list", "watch"]
  # Finds and explains problems of all workload kinds. Without these rules, Picket shows fewer
  # problems and changes only Deployments.
  - apiGroups: ["apps"]
    resources: ["statefulsets", "daemonsets", "controllerrevisions"]
    verbs: ["list", "watch"]
  - apiGroups: ["batch"]
    resources: ["jobs", "cronjobs"]
    verbs: ["list", "watch"]
  - apiGroups: [""]
    resources: ["events", "nodes", "persistentvolumeclaims", "resourcequotas"]
    verbs: ["list", "watch"]
  - apiGroups: ["discovery.k8s.io"]
    resources: ["endpointslices"]
    verbs: ["list", "watch"]
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates", "certificaterequests"]
    verbs: ["list", "watch"]
  - apiGroups: ["acme.cert-manager.io"]
    resources: ["orders", "challenges"]
    verbs: ["list", "watch"]
  - apiGroups: ["argoproj.io"]
    resources: ["rollouts"]
    verbs: ["list", "watch"]
  # Finds ConfigMaps that changed before a problem. Picket requests their content only in the
  # namespaces of `history.config_map_namespaces`.
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["list", "watch"]
  # The inputs of the history of changes and of the agents' checks. Without a rule, changes of that kind
  # and the results of those checks are unknown.
  - apiGroups: [""]
    resources: ["namespaces", "limitranges", "serviceaccounts", "replicationcontrollers", "persistentvolumes"]
    verbs: ["list", "watch"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingresses", "ingressclasses", "networkpolicies"]
    verbs: ["list", "watch"]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: ["httproutes", "gateways"]
    verbs: ["list", "watch"]
  - apiGroups: ["cilium.io"]
    resources: ["ciliumnetworkpolicies", "ciliumclusterwidenetworkpolicies"]
    verbs: ["list", "watch"]
  - apiGroups: ["autoscaling.k8s.io"]
    resources: ["verticalpodautoscalers"]
    verbs: ["list", "watch"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles", "rolebindings", "clusterroles", "clusterrolebindings"]
    verbs: ["list", "watch"]
  # Reports of Trivy Operator, Kyverno and others, and Kubescape, where they are installed.
  - apiGroups: ["aquasecurity.github.io"]
    resources: ["vulnerabilityreports", "configauditreports", "exposedsecretreports"]
    verbs: ["list", "watch"]
  - apiGroups: ["wgpolicyk8s.io"]
    resources: ["policyreports", "clusterpolicyreports"]
    verbs: ["list", "watch"]
  - apiGroups: ["openreports.io"]
    resources: ["reports", "clusterreports"]
    verbs: ["list", "watch"]
  - apiGroups: ["spdx.softwarecomposition.kubescape.io"]
    resources: ["vulnerabilitymanifests", "workloadconfigurationscans", "workloadconfigurationscansummaries"]
    verbs: ["list", "get"]
  # CPU and memory of containers, where a metrics server is installed.
  - apiGroups: ["metrics.k8s.io"]
    resources: ["pods"]
    verbs: ["list"]
  # Reads the last log lines of terminated containers and, with `read_logs`, the logs of running pods.
  - apiGroups: [""]
    resources: ["pods/log"]
    verbs: ["get"]
---
# Write access for the actuator. It excludes `delete` and all subresources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-actuator
rules:
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets", "daemonsets"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["argoproj.io"]
    resources: ["rollouts"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["apps"]
    resources: ["replicasets", "controllerrevisions"]
    verbs: ["list"]
  # Finds the repository and the folder from which Argo CD or Flux deploys a workload.
  - apiGroups: ["argoproj.io"]
    resources: ["applications"]
    verbs: ["list"]
  - apiGroups: ["kustomize.toolkit.fluxcd.io"]
    resources: ["kustomizations"]
    verbs: ["list"]
  - apiGroups: ["helm.toolkit.fluxcd.io"]
    resources: ["helmreleases"]
    verbs: ["list"]
  - apiGroups: ["source.toolkit.fluxcd.io"]
    resources: ["gitrepositories", "helmrepositories", "ocirepositories"]
    verbs: ["list"]
  - apiGroups: ["source.extensions.fluxcd.io"]
    resources: ["artifactgenerators"]
    verbs: ["list"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["get", "list", "patch"]
  # Checks that an action's pods would be admitted with the resources that the workload specifies.
  - apiGroups: [""]
    resources: ["resourcequotas", "limitranges", "pods"]
    verbs: ["list"]
  - apiGroups: ["autoscaling.k8s.io"]
    resources: ["verticalpodautoscalers"]
    verbs: ["list"]
  # Records actions as events.
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["get", "patch"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["get", "create", "patch"]
  # Reverts changes. The policy picket-revert in admission.yaml limits these writes.
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["get", "patch"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingresses"]
    verbs: ["get", "patch"]
---
# Lets the actuator keep the cluster's fence (admission.yaml). It is bound only in Picket's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-actuator-fence
rules:
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    resourceNames: ["actuator-fence"]
    verbs: ["get", "patch"]
  # Kubernetes cannot limit `create` to names.
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    verbs: ["create"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picket-actuator-fence
  namespace: picket
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picket-actuator-fence
subjects:
  - kind: ServiceAccount
    name: actuator
    namespace: picket
---
# Renews certificates as `cmctl renew` does. Without this role, the action is refused before it is
# claimed.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-actuator-certificates
rules:
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates/status"]
    verbs: ["patch"]
  - apiGroups: ["cert-manager.io"]
    resources: ["issuers", "clusterissuers"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picket-observer
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picket-observer
subjects:
  - kind: ServiceAccount
    name: observer
    namespace: picket
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picket-actuator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picket-actuator
subjects:
  - kind: ServiceAccount
    name: actuator
    namespace: picket
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picket-actuator-certificates
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picket-actuator-certificates
subjects:
  - kind: ServiceAccount
    name: actuator
    namespace: picket
