# Preserves Picket's fencing token when another client's write would change or remove it, so that the write is not rejected.
# For example, `kubectl rollout undo` restores an older token, because the Deployment controller copies annotations to ReplicaSets.
# Apply together with admission.yaml. Requires Kubernetes 1.36 or later.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: picket-keep-token
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    resourceRules:
      - apiGroups: ["apps"]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["deployments", "statefulsets", "daemonsets"]
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["namespaces", "persistentvolumeclaims"]
      - apiGroups: ["networking.k8s.io"]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["networkpolicies"]
      - apiGroups: ["autoscaling"]
        apiVersions: ["v1", "v2"]
        operations: ["UPDATE"]
        resources: ["horizontalpodautoscalers"]
  matchConditions:
    - name: not-by-pickets-actuator
      expression: "request.userInfo.username != 'system:serviceaccount:picket:actuator'"
    - name: had-a-token
      expression: "has(oldObject.metadata.annotations) && 'picket.dev/fencing-token' in oldObject.metadata.annotations"
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >-
          Object{metadata: Object.metadata{annotations: {
            "picket.dev/fencing-token": oldObject.metadata.annotations["picket.dev/fencing-token"]}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: picket-keep-token
spec:
  policyName: picket-keep-token
