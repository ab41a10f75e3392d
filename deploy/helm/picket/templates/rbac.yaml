{{- $full := include "picket.fullname" . }}
{{- $global := include "picket.globalName" . }}
{{- $namespace := include "picket.namespace" . }}
{{- $components := include "picket.components" . | fromYaml }}
{{- $optional := list }}
{{- if (.Values.quarantine).enabled }}
{{- $optional = .Files.Get "manifests/quarantine.yaml" | splitList "\n---\n" }}
{{- end }}
{{- $accounts := keys $components }}
{{- if include "picket.hasChanger" . }}
{{- $accounts = append $accounts "changer" }}
{{- $optional = .Files.Get "manifests/changer.yaml" | splitList "\n---\n" | concat $optional }}
{{- if .Values.serviceAccounts.create }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "picket.metadata" (list . "changer") }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
{{- if .Values.rbac.create }}
{{- $config := get (include "picket.configFiles" . | fromYaml) "picket.yaml" | fromYaml }}
{{- $configMaps := ($config.history).config_map_namespaces | default list | uniq }}
{{- if $configMaps }}
{{- $optional = .Files.Get "manifests/config-maps.yaml" | splitList "\n---\n" | concat $optional }}
{{- end }}
{{- /* `picket up` and the simulated clusters use the same file. */}}
{{- range .Files.Get "manifests/rbac.yaml" | splitList "\n---\n" | concat $optional }}
{{- $role := fromYaml . }}
{{- $account := regexFind "observer|actuator|changer" $role.metadata.name }}
{{- $boundIn := $.Values.cluster.namespaces | default (list "") }}
{{- if hasSuffix "-config-maps" $role.metadata.name }}
{{- $boundIn = $configMaps }}
{{- else if regexMatch "-(fence|trial|actuator-changer)$" $role.metadata.name }}
{{- $boundIn = list $namespace }}
{{- end }}
{{- if and (eq $role.kind "ClusterRole") (has $account $accounts) $boundIn }}
{{- $name := printf "%s-%s" $global (trimPrefix "picket-" $role.metadata.name) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "picket.labels" (list $ $account) | nindent 4 }}
rules: {{- regexReplaceAll "(?m)- (actuator-fence|changer)$" (toYaml $role.rules) (printf "- %s-${1}" $full) | nindent 2 }}
{{- range $boundIn }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if not . }}Cluster{{ end }}RoleBinding
metadata:
  name: {{ $name }}
  {{- with . }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "picket.labels" (list $ $account) | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $full }}-{{ $account }}, namespace: {{ quote $namespace }} }]
{{- end }}
{{- end }}
{{- end }}
{{- if include "picket.usesOpenShiftMetrics" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ $global }}-monitoring }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-monitoring-view }
subjects: [{ kind: ServiceAccount, name: {{ $full }}-observer, namespace: {{ quote $namespace }} }]
{{- end }}
{{- if .Values.join.hub }}
---
# The hub recognises a cluster by the id of this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: {{ $global }}-keys }
rules: [{ apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ $global }}-keys }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}-keys }
subjects: [{ kind: ServiceAccount, name: {{ $full }}-keys, namespace: {{ quote $namespace }} }]
{{- else }}
---
# A Lease records that the group exists, so that a node with an empty volume founds no second one.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "picket.metadata" (list . "coordinator") }}
rules: [{ apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create] }]
{{- end }}
{{- range $name, $_ := pick $components "keys" "coordinator" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "picket.metadata" (list $ $name) }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $full }}-{{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $full }}-{{ $name }}, namespace: {{ quote $namespace }} }]
{{- end }}
{{- end }}
{{- if $components.actuator }}
{{- $policies := .Files.Get "manifests/admission.yaml" }}
{{- range $optional }}
{{- if hasPrefix "ValidatingAdmissionPolicy" (fromYaml .).kind }}
{{- $policies = printf "%s---\n%s\n" $policies . }}
{{- end }}
{{- end }}
{{- $own := list $namespace }}
{{- if and (.Values.flows).enabled .Values.flows.createNamespace }}{{ $own = append $own (include "picket.flowsNamespace" .) }}{{ end }}
{{- $policies = replace "['picket', 'picket-flows']" (printf "['%s']" (join "', '" $own)) $policies }}
{{- $policies = replace "namespace: picket, name: " (printf "namespace: %q, name: %s-" $namespace $full) $policies }}
{{- $policies = regexReplaceAll "(?m)^(  (name|policyName): )picket-" $policies (printf "${1}%s-" $global) }}
---
{{ $policies | replace "system:serviceaccount:picket:" (printf "system:serviceaccount:%s:%s-" $namespace $full) }}
{{- end }}
