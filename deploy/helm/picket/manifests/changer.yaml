# Optional: the account `changer`, with which the actuator restores objects (docs/concepts/restores.md). Apply this file as
# a whole, after rbac.yaml and admission.yaml. Requires Kubernetes 1.30 or later.
#
# The policies come before the rights. The actuator uses the account only while picket-changer refuses its trial write.
#
# This policy repeats shared/core/src/actions/bounds.rs. Only listed fields may change, so a new field of Kubernetes is refused.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-changer
spec:
  failurePolicy: Fail
  matchConstraints:
    # The roles allow no other creation. See admission.yaml for why few match.
    resourceRules:
      - apiGroups: ["*"]
        apiVersions: ["*"]
        operations: ["UPDATE", "DELETE", "CONNECT"]
        resources: ["*/*"]
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["CREATE"]
        resources: ["services", "configmaps"]
  matchConditions:
    - name: by-pickets-changer
      expression: "request.userInfo.username == 'system:serviceaccount:picket:changer'"
  variables:
    - name: isNew
      expression: "request.operation == 'CREATE'"
    - name: isWorkload
      expression: "request.resource.group == 'apps' && request.resource.resource in ['deployments', 'statefulsets', 'daemonsets']"
    - name: isService
      expression: "request.resource.group == '' && request.resource.resource == 'services'"
    - name: isConfigMap
      expression: "request.resource.group == '' && request.resource.resource == 'configmaps'"
    # A deletion changes no field, and a creation begins with none.
    - name: new
      expression: "object == null ? oldObject : object"
    - name: old
      expression: "oldObject == null ? dyn({'metadata': {}}) : oldObject"
    - name: annotations
      expression: "dyn(variables.new.metadata.?annotations.orValue({}))"
    - name: oldAnnotations
      expression: "dyn(variables.old.metadata.?annotations.orValue({}))"
    - name: spec
      expression: "dyn(variables.new.?spec.orValue({}))"
    - name: oldSpec
      expression: "dyn(variables.old.?spec.orValue({}))"
    - name: marks
      expression: "dyn(variables.spec.?template.orValue({}).?metadata.orValue({}))"
    - name: oldMarks
      expression: "dyn(variables.oldSpec.?template.orValue({}).?metadata.orValue({}))"
    - name: pod
      expression: "dyn(variables.spec.?template.orValue({}).?spec.orValue({}))"
    - name: oldPod
      expression: "dyn(variables.oldSpec.?template.orValue({}).?spec.orValue({}))"
    - name: oldContainers
      expression: "dyn(variables.oldPod.?containers.orValue([]) + variables.oldPod.?initContainers.orValue([]))"
    # Each container that changes. Names are unique across both lists.
    - name: containers
      expression: >-
        dyn((variables.pod.?containers.orValue([]) + variables.pod.?initContainers.orValue([]))
        .filter(c, variables.oldContainers.exists(o, o.name == c.name && o != c))
        .map(c, {'new': dyn(c), 'old': dyn(variables.oldContainers.filter(o, o.name == c.name)[0])}))
    # For each of these containers, its probes and hooks as [old, new].
    - name: handlers
      expression: >-
        dyn(variables.containers.map(c, ['livenessProbe', 'readinessProbe', 'startupProbe', 'postStart', 'preStop'].map(k,
        [c.old, c.new].map(side, k in side ? side[k] : has(side.lifecycle) && k in side.lifecycle ? side.lifecycle[k] : dyn({})))))
    # The volumes that may hold a Secret or a part of the node.
    - name: closedVolumes
      expression: >-
        dyn(variables.pod.?volumes.orValue([]).filter(v,
        v.exists(k, !(k in ['configMap', 'downwardAPI', 'emptyDir', 'name', 'persistentVolumeClaim']))))
    - name: objectFields
      expression: >-
        ['apiVersion', 'kind', 'metadata', 'status'] + (variables.isConfigMap ? ['data', 'binaryData'] : ['spec'])
        + (variables.isConfigMap && variables.isNew ? ['immutable'] : [])
    - name: metadataFields
      expression: >-
        ['annotations', 'generation', 'managedFields', 'resourceVersion']
        + (variables.isNew ? ['creationTimestamp', 'labels', 'name', 'namespace', 'uid'] : [])
    - name: specFields
      expression: >-
        variables.isWorkload
        ? ['minReadySeconds', 'progressDeadlineSeconds', 'replicas', 'revisionHistoryLimit', 'strategy', 'template', 'updateStrategy']
        + (variables.spec.?paused.orValue(false) ? [] : ['paused'])
        : ['internalTrafficPolicy', 'ports', 'publishNotReadyAddresses', 'selector', 'sessionAffinity', 'sessionAffinityConfig', 'trafficDistribution']
        + (variables.isNew && variables.spec.?type.orValue('ClusterIP') == 'ClusterIP'
        ? ['clusterIP', 'clusterIPs', 'ipFamilies', 'ipFamilyPolicy', 'type'] : [])
    - name: podFields
      expression: >-
        ['affinity', 'containers', 'dnsConfig', 'dnsPolicy', 'enableServiceLinks', 'hostAliases', 'hostname', 'imagePullSecrets',
        'initContainers', 'nodeSelector', 'readinessGates', 'resources', 'schedulerName', 'schedulingGates', 'subdomain',
        'terminationGracePeriodSeconds', 'tolerations', 'topologySpreadConstraints', 'volumes']
        + ['hostIPC', 'hostNetwork', 'hostPID', 'nodeName', 'shareProcessNamespace'].filter(k, !(k in variables.pod) || variables.pod[k] == false)
        + (variables.pod.?priorityClassName.orValue('').startsWith('system-') ? [] : ['priorityClassName'])
    - name: containerFields
      expression: >-
        ['args', 'command', 'env', 'envFrom', 'image', 'imagePullPolicy', 'lifecycle', 'livenessProbe', 'ports', 'readinessProbe',
        'resizePolicy', 'resources', 'restartPolicy', 'startupProbe', 'stdin', 'terminationMessagePath', 'terminationMessagePolicy',
        'tty', 'volumeMounts', 'workingDir']
    # For each part of the object, given as [old, new, the fields that may change], the other fields that differ.
    - name: forbidden
      expression: >-
        dyn(([dyn([variables.old, variables.new, dyn(variables.objectFields)]),
        dyn([variables.old.metadata, variables.new.metadata, dyn(variables.metadataFields)]),
        dyn([variables.oldSpec, variables.spec, dyn(variables.specFields)]),
        dyn([variables.oldMarks, variables.marks, dyn(['annotations', 'labels'])]),
        dyn([variables.oldPod, variables.pod, dyn(variables.podFields)])]
        + variables.containers.map(c, dyn([c.old, c.new, dyn(variables.containerFields)])))
        .map(p, (p[0].map(k, k) + p[1].map(k, k)).filter(k, !(k in p[2]) && !(k in p[0] && k in p[1] && p[0][k] == p[1][k])))
        .filter(fields, size(fields) > 0))
  validations:
    - expression: "(variables.isWorkload || variables.isService || variables.isConfigMap) && (!has(request.subResource) || request.subResource == '')"
      message: picket never changes other objects than Deployments, StatefulSets, DaemonSets, Services and ConfigMaps
    - expression: "!(request.namespace in ['picket', 'picket-flows'])"
      message: picket never changes its own namespace
    - expression: "'picket.dev/fencing-token' in variables.annotations && variables.annotations['picket.dev/fencing-token'].matches('^[0-9]{1,18}$')"
      message: the write bears no annotation picket.dev/fencing-token with a whole number
    # An undo first writes its own id and token to the object.
    - expression: >-
        request.operation != 'DELETE' || !variables.isWorkload
        && 'picket.dev/created-by' in variables.annotations && 'picket.dev/action-id' in variables.annotations
        && variables.annotations['picket.dev/created-by'] != variables.annotations['picket.dev/action-id']
      message: picket never deletes an object, except to undo its own creation of it
    - expression: "size(variables.forbidden) == 0"
      messageExpression: "'picket never sets the field ' + string(variables.forbidden[0][0]) + ' like this'"
    - expression: >-
        variables.isNew || [variables.annotations, variables.oldAnnotations].all(side, side.all(k,
        k.startsWith('picket.dev/') && k != 'picket.dev/created-by'
        || k in ['deprecated.daemonset.template.generation', 'kubernetes.io/change-cause']
        || k in variables.annotations && k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k]))
      message: picket never changes an object's annotations, except its own stamp
    # Labels and annotations under other domains steer AppArmor, and webhooks that add containers, Secrets or a cloud's identity.
    - expression: >-
        ['annotations', 'labels'].map(m, [variables.oldMarks, variables.marks].map(side, m in side ? side[m] : dyn({})))
        .all(p, p.all(side, side.all(k, k in p[0] && k in p[1] && p[0][k] == p[1][k] || !k.matches('[.].*/')
        || ['app.kubernetes.io/', 'helm.sh/', 'kubectl.kubernetes.io/', 'prometheus.io/', 'reloader.stakater.com/'].exists(d, k.startsWith(d)))))
      message: picket never changes a pod's labels or annotations that may steer a webhook or the node
    - expression: >-
        ['containers', 'initContainers', 'volumes'].all(list, !(list in variables.pod) || list in variables.oldPod
        && variables.pod[list].all(item, variables.oldPod[list].exists(o, o.name == item.name)))
      message: picket never adds a container or a volume
    - expression: "variables.pod.?tolerations.orValue([]).all(t, t in variables.oldPod.?tolerations.orValue([]))"
      message: picket never adds a toleration
    - expression: >-
        variables.pod.?imagePullSecrets.orValue([]).all(s, s in variables.oldPod.?imagePullSecrets.orValue([]))
        && variables.containers.all(c,
        c.new.?envFrom.orValue([]).all(s, s.all(k, k in ['configMapRef', 'prefix']) || s in c.old.?envFrom.orValue([]))
        && c.new.?env.orValue([]).all(e, !has(e.valueFrom) || e.valueFrom.all(k, k in ['configMapKeyRef', 'fieldRef', 'resourceFieldRef'])
        || e in c.old.?env.orValue([]) || c.old.?env.orValue([]).exists(o, has(o.valueFrom) && o.valueFrom == e.valueFrom)))
      message: picket never adds a reference to a Secret
    # A mount that the container has may move.
    - expression: >-
        variables.closedVolumes.all(v, v in variables.oldPod.?volumes.orValue([]))
        && variables.containers.all(c, c.new.?volumeMounts.orValue([]).all(m,
        m.?mountPropagation.orValue('None') == 'None' && !m.?subPathExpr.orValue('').contains('$(')
        && !variables.closedVolumes.exists(v, v.name == m.name)
        || c.old.?volumeMounts.orValue([]).exists(o, o.name == m.name && size(o) == size(m) && m.all(k, k == 'mountPath' || k in o && o[k] == m[k]))))
      message: picket never gives new access to a volume, except to a ConfigMap, a claim or a pod's own files
    - expression: >-
        variables.spec.?ports.orValue([]).all(p, !has(p.nodePort)
        || variables.oldSpec.?ports.orValue([]).exists(o, has(o.nodePort) && o.nodePort == p.nodePort))
        && variables.containers.all(c, c.new.?ports.orValue([]).all(p, !has(p.hostPort) || c.old.?ports.orValue([]).exists(o,
        ['hostPort', 'hostIP', 'protocol'].all(k, (k in o ? o[k] : dyn('')) == (k in p ? p[k] : dyn(''))))))
      message: picket never opens a port of a node
    - expression: >-
        variables.handlers.all(each, each.all(h, ['httpGet', 'tcpSocket'].all(k,
        !(k in h[1]) || !has(h[1][k].host) || k in h[0] && h[0][k] == h[1][k])))
      message: picket never aims a probe or a hook at another host
    - expression: >-
        variables.containers.all(c,
        c.new.?env.orValue([]).all(e, !e.?value.orValue('').contains('$(') || e in c.old.?env.orValue([]))
        && ['command', 'args'].all(k, !(k in c.new) || c.new[k].all(text, !text.contains('$(') || k in c.old && text in c.old[k])))
        && variables.handlers.all(each, each.all(h, h[1].?exec.orValue({}).?command.orValue([]).all(text,
        !text.contains('$(') || text in h[0].?exec.orValue({}).?command.orValue([]))))
      message: picket never writes a value with $(, which can reveal a Secret
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-changer
spec:
  policyName: picket-changer
  validationActions: ["Deny"]
---
# Does for this account what picket-stale-token in admission.yaml does for the actuator. A deletion has the token that its undo
# has written to the object. A creation has no earlier object, so the cluster's fence keeps a token for its namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picket-changer-fence
spec:
  failurePolicy: Fail
  paramKind: { apiVersion: v1, kind: ServiceAccount }
  matchConstraints:
    resourceRules:
      - apiGroups: ["apps"]
        apiVersions: ["*"]
        operations: ["UPDATE"]
        resources: ["deployments", "statefulsets", "daemonsets"]
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["CREATE", "UPDATE", "DELETE"]
        resources: ["services", "configmaps"]
  matchConditions:
    - name: by-pickets-changer
      expression: "request.userInfo.username == 'system:serviceaccount:picket:changer'"
  variables:
    - name: annotations
      expression: >-
        dyn([dyn(object == null ? oldObject : object), dyn(oldObject), dyn(params)].map(o,
        o != null && has(o.metadata.annotations) ? o.metadata.annotations : dyn({})))
    - name: tokens
      expression: >-
        variables.annotations.map(a, ['picket.dev/fencing-token', 'picket.dev/highest-token', 'creation-fence.picket.dev/' + request.namespace]
        .map(k, k in a && a[k].matches('^[0-9]{1,18}$') ? int(a[k]) : -1))
    - { name: given, expression: "variables.tokens[0][0]" }
    - { name: accepted, expression: "variables.tokens[1][0]" }
    - { name: fence, expression: "variables.tokens[2][0]" }
    - { name: highest, expression: "variables.tokens[2][1]" }
    - { name: creations, expression: "variables.tokens[2][2]" }
  validations:
    - expression: "variables.given < 0 || variables.given >= variables.accepted || variables.accepted > variables.highest"
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.accepted) + ', which the object has accepted'"
    - expression: "variables.given < 0 || variables.given >= variables.fence"
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.fence) + ', the fence of the cluster'"
    - expression: "variables.given < 0 || variables.given >= variables.creations || request.operation != 'CREATE'"
      messageExpression: "'fencing token ' + string(variables.given) + ' is lower than ' + string(variables.creations) + ', the fence for creations in the namespace'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picket-changer-fence
spec:
  policyName: picket-changer-fence
  paramRef: { namespace: picket, name: actuator-fence, parameterNotFoundAction: Allow }
  validationActions: ["Deny"]
---
# No pod runs as this account. The actuator impersonates it for writes, and reads with its own.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: changer
  namespace: picket
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-changer
rules:
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets", "daemonsets"]
    verbs: ["patch"]
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["create", "patch", "delete"]
---
# config-maps.yaml binds it, in single namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-changer-config-maps
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["create", "patch", "delete"]
---
# For the trial write, which the policy must refuse. This role and the next two are bound only in Picket's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-changer-trial
rules:
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    resourceNames: ["changer"]
    verbs: ["patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-actuator-changer
rules:
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    resourceNames: ["changer"]
    verbs: ["impersonate"]
---
# The observer reads the actuator's public key from the cluster's fence.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picket-observer-fence
rules:
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    resourceNames: ["actuator-fence"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: picket-changer }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: picket-changer }
subjects: [{ kind: ServiceAccount, name: changer, namespace: picket }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: picket-changer-trial, namespace: picket }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: picket-changer-trial }
subjects: [{ kind: ServiceAccount, name: changer, namespace: picket }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: picket-actuator-changer, namespace: picket }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: picket-actuator-changer }
subjects: [{ kind: ServiceAccount, name: actuator, namespace: picket }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: picket-observer-fence, namespace: picket }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: picket-observer-fence }
subjects: [{ kind: ServiceAccount, name: observer, namespace: picket }]
