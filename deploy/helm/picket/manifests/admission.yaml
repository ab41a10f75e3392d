# Enforces fencing in the API server. It rejects writes by Picket's actuator whose fencing token is missing or lower than the token of
# the object or its namespace, and protects the token from other clients. Requires Kubernetes 1.30 or later.
#
# The check against the object runs inside the server's compare-and-swap, so it rejects every stale write. The namespace is read from
# a cache, so a write that only the namespace's fence would stop can still pass for up to 130 ms after that fence is raised.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-fence
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["*"]
        apiVersions: ["*"]
        operations: ["CREATE", "UPDATE", "DELETE", "CONNECT"]
        resources: ["*/*"]
  matchConditions:
    - name: by-pickets-actuator
      expression: "request.userInfo.username == 'system:serviceaccount:picket:actuator'"
    # Access reviews change nothing.
    - name: not-a-review
      expression: "request.resource.group != 'authorization.k8s.io'"
  variables:
    - name: renewal
      expression: >-
        request.resource.group == 'cert-manager.io' && request.resource.resource == 'certificates'
        && has(request.subResource) && request.subResource == 'status'
    # A write to a status has the token of its object, which gets it only after the dry run.
    - name: trial
      expression: "variables.renewal && has(request.dryRun) && request.dryRun"
    - name: given
      expression: >-
        object != null && has(object.metadata) && has(object.metadata.annotations)
        && 'picket.dev/fencing-token' in object.metadata.annotations
        && object.metadata.annotations['picket.dev/fencing-token'].matches('^[0-9]{1,18}$')
        ? int(object.metadata.annotations['picket.dev/fencing-token']) : -1
    - name: accepted
      expression: >-
        oldObject != null && has(oldObject.metadata) && has(oldObject.metadata.annotations)
        && 'picket.dev/fencing-token' in oldObject.metadata.annotations
        && oldObject.metadata.annotations['picket.dev/fencing-token'].matches('^[0-9]{1,18}$')
        ? int(oldObject.metadata.annotations['picket.dev/fencing-token']) : -1
    - name: fence
      expression: >-
        namespaceObject != null && has(namespaceObject.metadata) && has(namespaceObject.metadata.annotations)
        && 'picket.dev/fencing-token' in namespaceObject.metadata.annotations
        && namespaceObject.metadata.annotations['picket.dev/fencing-token'].matches('^[0-9]{1,18}$')
        ? int(namespaceObject.metadata.annotations['picket.dev/fencing-token']) : -1
  validations:
    - expression: "request.operation == 'CREATE' || request.operation == 'UPDATE'"
      message: picket deletes nothing and connects to nothing
    # `Scale` carries no annotations: the number of replicas is set on the workload.
    - expression: "!has(request.subResource) || request.subResource == '' || request.subResource == 'eviction' || variables.renewal"
      message: picket writes no subresource but evictions and the status of Certificates
    - expression: "variables.trial || variables.given >= 0"
      message: the write bears no annotation picket.dev/fencing-token with a whole number
    - expression: "variables.given < 0 || variables.given >= variables.accepted"
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.accepted) + ', which the object has accepted'"
    - expression: "variables.trial || variables.given < 0 || variables.given >= variables.fence"
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.fence) + ', the fence of its namespace'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-fence
spec:
  policyName: picket-fence
  validationActions: ["Deny"]
---
# Without this policy, any client that can update a Deployment could lock Picket out with a very high token. A lower or missing token
# can come from `kubectl rollout undo`, which copies an earlier revision's annotations, or from an operator that replaces the object.
# That is safe, because each of Picket's writes is conditional on the object's previous version.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-fence-of-others
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["apps"]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["deployments", "statefulsets", "daemonsets"]
      - apiGroups: ["argoproj.io"]
        apiVersions: ["v1alpha1"]
        operations: ["UPDATE"]
        resources: ["rollouts"]
      - apiGroups: ["cert-manager.io"]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["certificates"]
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["namespaces", "persistentvolumeclaims", "services", "configmaps"]
      - apiGroups: ["networking.k8s.io"]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["networkpolicies", "ingresses"]
      - apiGroups: ["autoscaling"]
        apiVersions: ["v1", "v2"]
        operations: ["UPDATE"]
        resources: ["horizontalpodautoscalers"]
  matchConditions:
    - name: not-by-pickets-actuator
      expression: "request.userInfo.username != 'system:serviceaccount:picket:actuator'"
  variables:
    - name: given
      expression: >-
        has(object.metadata.annotations) && 'picket.dev/fencing-token' in object.metadata.annotations
        ? object.metadata.annotations['picket.dev/fencing-token'] : ''
    - name: accepted
      expression: >-
        has(oldObject.metadata.annotations) && 'picket.dev/fencing-token' in oldObject.metadata.annotations
        ? oldObject.metadata.annotations['picket.dev/fencing-token'] : ''
    - name: lowered
      expression: >-
        (request.resource.group in ['apps', 'argoproj.io', 'cert-manager.io']
        || request.resource.resource in ['services', 'configmaps', 'ingresses']) && (variables.given == ''
        || variables.given.matches('^[0-9]{1,18}$') && variables.accepted.matches('^[0-9]{1,18}$') && int(variables.given) < int(variables.accepted))
  validations:
    - expression: "variables.given == variables.accepted || variables.lowered"
      messageExpression: "'picket.dev/fencing-token is for picket to change: leave it at \"' + variables.accepted + '\"'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-fence-of-others
spec:
  policyName: picket-fence-of-others
  validationActions: ["Deny"]
---
# Limits the actuator's writes to Services, Ingresses and ConfigMaps to what a revert needs. Labels and annotations steer load
# balancers and ingress controllers, and an external IP can capture the traffic to any address.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-revert
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["", "networking.k8s.io"]
        apiVersions: ["v1"]
        operations: ["UPDATE"]
        resources: ["services", "configmaps", "ingresses"]
  matchConditions:
    - name: by-pickets-actuator
      expression: "request.userInfo.username == 'system:serviceaccount:picket:actuator'"
  variables:
    - name: annotations
      expression: "has(object.metadata.annotations) ? object.metadata.annotations : {}"
    - name: oldAnnotations
      expression: "has(oldObject.metadata.annotations) ? oldObject.metadata.annotations : {}"
    - name: kept
      expression: >-
        [dyn(object), dyn(oldObject)].map(o, [
        dyn(has(o.metadata.labels) ? o.metadata.labels : {}),
        dyn(has(o.metadata.finalizers) ? o.metadata.finalizers : []),
        dyn(has(o.metadata.ownerReferences) ? o.metadata.ownerReferences : []),
        dyn(has(o.spec) && has(o.spec.externalIPs) ? o.spec.externalIPs : []),
        dyn(has(o.binaryData) ? o.binaryData : {}),
        dyn(has(o.immutable) && o.immutable)])
  validations:
    - expression: "variables.kept[0] == variables.kept[1]"
      message: picket changes no labels, finalizers, owners, external IPs or binary data, and makes nothing immutable
    - expression: >-
        [variables.annotations, variables.oldAnnotations].all(each, each.all(k, k.startsWith('picket.dev/')
        || k in variables.annotations && k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k]))
      message: picket changes only its own annotations
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-revert
spec:
  policyName: picket-revert
  validationActions: ["Deny"]
