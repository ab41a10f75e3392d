{{- /* No key is made here: a Job makes them in the cluster, and the other pods wait for their Secrets. */}}
{{- $full := include "picket.fullname" . }}
{{- $components := include "picket.components" . | fromYaml }}
{{- $secrets := list (printf "%s-keys" $full) }}
{{- $args := list "pki" "secrets" (first $secrets) "--ingest-token-file=ingest.token" }}
{{- if .Values.join.hub }}
{{- $args = concat $args (list (printf "--join=%s" .Values.join.hub) (printf "--cluster=%s" .Values.cluster.name)) }}
{{- else }}
{{- $args = append $args (printf "--hosts=%s" (include "picket.hosts" (list . "coordinator"))) }}
{{- $args = append $args "--random=button.key,nats-picket.password,nats-agent.password,nats-route.password" }}
{{- end }}
{{- range $name, $row := omit $components "keys" }}
{{- $files := concat (list "ca.pem") ($row.files | default list) }}
{{- range $row.principals }}
{{- $stem := replace ":" "-" . }}
{{- $files = concat $files (list (printf "%s.pem" $stem) (printf "%s.key" $stem)) }}
{{- end }}
{{- if and $row.principals (not $.Values.join.hub) }}
{{- $args = append $args (printf "--principals=%s" (join "," $row.principals)) }}
{{- end }}
{{- if and $row.bus $components.nats }}
{{- $files = append $files (printf "nats-%s.password" $row.bus) }}
{{- else if eq $name "nats" }}
{{- $files = list "nats-picket.password" "nats-agent.password" "nats-route.password" }}
{{- end }}
{{- $secrets = append $secrets (printf "%s-%s-keys" $full $name) }}
{{- $args = append $args (printf "--copy=%s=%s" (last $secrets) (join "," $files)) }}
{{- end }}
{{- $flows := .Values.flows | default dict }}
{{- if $flows.enabled }}
{{- $args = append $args (printf "--copy=%s/%s-flows-keys=ca.pem,ingest.token" (include "picket.flowsNamespace" .) $full) }}
{{- end }}
{{- $pod := include "picket.pod" (list . "keys" (set $components.keys "args" $args)) }}
---
apiVersion: batch/v1
kind: Job
{{- /* A Job cannot be changed, so each change makes a new one. */}}
{{ include "picket.metadata" (list . "keys" (printf "keys-%s" (print $pod .Values.join.token | sha256sum | trunc 8))) }}
spec:
  backoffLimit: 20
  template: {{- $pod | nindent 4 }}
---
apiVersion: batch/v1
kind: CronJob
{{ include "picket.metadata" (list . "keys") }}
spec:
  schedule: {{ quote .Values.keys.schedule }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1800
      template: {{- $pod | nindent 8 }}
{{- if and .Values.join.hub .Values.join.token }}
---
apiVersion: v1
kind: Secret
{{ include "picket.metadata" (list . "keys" "join") }}
data:
  token: {{ b64enc .Values.join.token | quote }}
{{- end }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "picket.metadata" (list . "keys") }}
rules:
  # Kubernetes cannot limit `create` to names.
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - { apiGroups: [""], resources: [secrets], verbs: [get, update], resourceNames: {{ toJson $secrets }} }
{{- end }}
{{- if not .Values.persistence.keep }}
{{- $namespaces := dict }}
{{- range $secrets }}{{ $_ := set $namespaces . (include "picket.namespace" $) }}{{ end }}
{{- if and $flows.enabled (not $flows.createNamespace) }}
{{- $_ := set $namespaces (printf "%s-flows-keys" $full) (include "picket.flowsNamespace" .) }}
{{- end }}
{{- range $name, $namespace := $namespaces }}
---
# Helm does not own this Secret, but it deletes whatever has the name of a hook.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote $namespace }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- end }}
