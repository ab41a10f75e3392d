# Enforces fencing in the API server. The policies apply only to Picket's actuator, and refuse no write of anybody else.
# Requires Kubernetes 1.30 or later.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-fence
spec:
  failurePolicy: Fail
  matchConstraints:
    # Few creations match, because older servers can fail anybody's matching write to a namespace that is still new.
    resourceRules:
      - apiGroups: ["*"]
        apiVersions: ["*"]
        operations: ["UPDATE", "DELETE", "CONNECT"]
        resources: ["*/*"]
      - apiGroups: ["*"]
        apiVersions: ["*"]
        operations: ["CREATE"]
        resources: ["networkpolicies", "clusternetworkpolicies", "pods/eviction"]
  matchConditions:
    - name: by-pickets-actuator
      expression: "request.userInfo.username == 'system:serviceaccount:picket:actuator'"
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
  validations:
    - expression: "request.operation == 'CREATE' || request.operation == 'UPDATE'"
      message: picket deletes nothing and connects to nothing
    # `Scale` carries no annotations: the number of replicas is set on the workload.
    - expression: "!has(request.subResource) || request.subResource == '' || request.subResource == 'eviction' || variables.renewal"
      message: picket writes no subresource but evictions and the status of Certificates
    - expression: "variables.trial || variables.given >= 0"
      message: the write bears no annotation picket.dev/fencing-token with a whole number
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-fence
spec:
  policyName: picket-fence
  validationActions: ["Deny"]
---
# Rejects a token below the cluster's fence, or below the token of the object. Anybody may write the latter, so it counts only up to
# the highest token that Picket has written. The server reads the fence from a cache; the actuator waits until that is current.
#
# The fence is a ServiceAccount that nothing runs as. The server always watches that kind. Its watch of another built-in kind would
# end for good when this binding is deleted (kubernetes/kubernetes issue 130887), and Helm upgrades no CRD.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-stale-token
spec:
  failurePolicy: Fail
  paramKind: { apiVersion: v1, kind: ServiceAccount }
  matchConstraints:
    resourceRules:
      - apiGroups: ["*"]
        apiVersions: ["*"]
        operations: ["UPDATE"]
        resources: ["*/*"]
      - apiGroups: ["*"]
        apiVersions: ["*"]
        operations: ["CREATE"]
        resources: ["networkpolicies", "clusternetworkpolicies", "pods/eviction"]
  matchConditions:
    - name: by-pickets-actuator
      expression: "request.userInfo.username == 'system:serviceaccount:picket:actuator'"
  variables:
    - name: trial
      expression: "has(request.subResource) && request.subResource == 'status' && has(request.dryRun) && request.dryRun"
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
        params != null && has(params.metadata) && has(params.metadata.annotations)
        && 'picket.dev/fencing-token' in params.metadata.annotations
        && params.metadata.annotations['picket.dev/fencing-token'].matches('^[0-9]{1,18}$')
        ? int(params.metadata.annotations['picket.dev/fencing-token']) : -1
    - name: highest
      expression: >-
        params != null && has(params.metadata) && has(params.metadata.annotations)
        && 'picket.dev/highest-token' in params.metadata.annotations
        && params.metadata.annotations['picket.dev/highest-token'].matches('^[0-9]{1,18}$')
        ? int(params.metadata.annotations['picket.dev/highest-token']) : -1
  validations:
    - expression: >-
        variables.given < 0 || variables.given >= variables.accepted || variables.accepted > variables.highest
        || request.resource.resource == 'serviceaccounts'
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.accepted) + ', which the object has accepted'"
    - expression: "variables.trial || variables.given < 0 || variables.given >= variables.fence"
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.fence) + ', the fence of the cluster'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-stale-token
spec:
  policyName: picket-stale-token
  # The actuator creates the fence, so that no upgrade or sync resets it.
  paramRef: { namespace: picket, name: actuator-fence, parameterNotFoundAction: Allow }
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
    # An object with picket.dev/created-by may be deleted (changer.yaml), so only a creation sets that.
    - expression: >-
        [variables.annotations, variables.oldAnnotations].all(each, each.all(k, k.startsWith('picket.dev/') && k != 'picket.dev/created-by'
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
