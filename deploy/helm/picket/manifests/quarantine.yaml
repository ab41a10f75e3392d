# Optional: lets the actuator quarantine pods, and limits what it can do with these permissions. Apply it after
# rbac.yaml and admission.yaml. Requires Kubernetes 1.30 or later.
#
# On a pod, the actuator can only set the quarantine label while it removes and records other labels, or revert that.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-quarantine-pods
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["pods"]
  matchConditions:
    - name: by-pickets-actuator
      expression: "request.userInfo.username == 'system:serviceaccount:picket:actuator'"
  variables:
    - name: label
      expression: "'picket.dev/quarantine'"
    - name: labels
      expression: "object.metadata.?labels.orValue({})"
    - name: oldLabels
      expression: "oldObject.metadata.?labels.orValue({})"
    - name: annotations
      expression: "object.metadata.?annotations.orValue({})"
    - name: oldAnnotations
      expression: "oldObject.metadata.?annotations.orValue({})"
    # The next four are lists of `"key":"value"`, as in the JSON of the record.
    - name: removed
      expression: >-
        variables.oldLabels.filter(k, k != variables.label && variables.labels[?k] != variables.oldLabels[?k])
        .map(k, '"' + k + '":"' + variables.oldLabels[k] + '"')
    - name: added
      expression: >-
        variables.labels.filter(k, k != variables.label && variables.labels[?k] != variables.oldLabels[?k])
        .map(k, '"' + k + '":"' + variables.labels[k] + '"')
    - name: record
      expression: >-
        string(variables.annotations[?'picket.dev/removed-labels'].orValue('')).findAll('"[^"]*":"[^"]*"')
    - name: oldRecord
      expression: >-
        string(variables.oldAnnotations[?'picket.dev/removed-labels'].orValue('')).findAll('"[^"]*":"[^"]*"')
    - name: fences
      expression: "variables.labels == variables.oldLabels && variables.record == variables.oldRecord"
    - name: quarantines
      expression: >-
        !(variables.label in variables.oldLabels) && variables.label in variables.labels
        && size(variables.added) == 0 && sets.equivalent(variables.removed, variables.record)
    - name: lifts
      expression: >-
        !(variables.label in variables.labels) && size(variables.removed) == 0 && size(variables.record) == 0
        && sets.contains(variables.oldRecord, variables.added)
  validations:
    - expression: >-
        object.spec == oldObject.spec && object.metadata.?finalizers == oldObject.metadata.?finalizers
        && object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences
      message: picket changes only labels and annotations of a pod
    - expression: >-
        [variables.annotations, variables.oldAnnotations].all(each, each.all(k,
        k.startsWith('picket.dev/') || variables.annotations[?k] == variables.oldAnnotations[?k]))
      message: picket changes only its own annotations of a pod
    - expression: "variables.fences || variables.quarantines || variables.lifts"
      message: picket only sets the quarantine label and records the labels that it removes, or restores these
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-quarantine-pods
spec:
  policyName: picket-quarantine-pods
  validationActions: ["Deny"]
---
# The actuator can write only its own network policies, and these can only deny the traffic of quarantined pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-quarantine-rules
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["networking.k8s.io", "policy.networking.k8s.io"]
        apiVersions: ["*"]
        operations: ["CREATE", "UPDATE"]
        resources: ["networkpolicies", "clusternetworkpolicies"]
  matchConditions:
    - name: by-pickets-actuator
      expression: "request.userInfo.username == 'system:serviceaccount:picket:actuator'"
  variables:
    - name: spec
      expression: "dyn(object.spec)"
    - name: fences
      expression: "oldObject != null && object.spec == oldObject.spec"
    - name: selector
      expression: >-
        (request.resource.resource == 'networkpolicies' ? variables.spec : variables.spec.subject.?pods.orValue({}))
        .?podSelector.orValue({})
  validations:
    - expression: "object.metadata.name.startsWith('picket-quarantine')"
      message: picket writes only network policies whose name starts with picket-quarantine
    - expression: "variables.fences || 'picket.dev/quarantine' in variables.selector.?matchLabels.orValue({})"
      message: picket's network policies select only pods with the label picket.dev/quarantine
    # Every rule of a NetworkPolicy allows, and has no action.
    - expression: >-
        variables.fences || [variables.spec.?ingress.orValue([]), variables.spec.?egress.orValue([])]
        .all(rules, rules.all(rule, rule.?action.orValue('') == 'Deny'))
      message: picket's network policies allow nothing
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-quarantine-rules
spec:
  policyName: picket-quarantine-rules
  validationActions: ["Deny"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-actuator-quarantine
rules:
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["get", "patch"]
  # Finds the labels by which Services and allow rules select a pod.
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["list"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["list"]
  - apiGroups: ["policy.networking.k8s.io"]
    resources: ["clusternetworkpolicies"]
    verbs: ["get", "create", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picket-actuator-quarantine
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picket-actuator-quarantine
subjects:
  - kind: ServiceAccount
    name: actuator
    namespace: picket
