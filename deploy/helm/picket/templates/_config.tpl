{{/* picket.yaml, before the value `config` overrides it. All pods share it. */}}
{{- define "picket.baseConfig" -}}
{{- $full := include "picket.fullname" . -}}
mesh:
  pki_dir: /etc/picket/pki
  data_dir: /var/lib/picket
  otlp_grpc_listen: "[::]:4317"
  otlp_http_listen: "[::]:4318"
  page_url: {{ quote .Values.pageUrl }}
  {{- with .Values.heartbeatUrl }}
  heartbeat_url: {{ quote . }}
  {{- end }}
  {{- $cluster := dict "name" .Values.cluster.name "in_cluster" true "namespaces" .Values.cluster.namespaces }}
  {{- $_ := set $cluster "prometheus_url" .Values.cluster.prometheusUrl }}
  {{- if include "picket.usesOpenShiftMetrics" . }}
  {{- $_ := set $cluster "prometheus_url" "https://thanos-querier.openshift-monitoring.svc:9091" }}
  {{- $_ := set $cluster "prometheus_token_file" "/var/run/secrets/kubernetes.io/serviceaccount/token" }}
  {{- $_ := set $cluster "prometheus_ca_file" "/var/run/secrets/kubernetes.io/serviceaccount/service-ca.crt" }}
  {{- end }}
  {{- $_ := set $cluster "ingest_token_file" "/etc/picket/pki/ingest.token" }}
  {{- if .Values.writes.enabled }}
  {{- $_ := set $cluster "write_token_file" "/etc/picket/actuator/token" }}
  {{- $_ := set $cluster "fence_account" (printf "%s/%s-actuator-fence" (include "picket.namespace" .) $full) }}
  {{- end }}
  {{- if and (not (hasKey .Values.cluster.config "read_logs")) (include "picket.readsLogs" .) }}
  {{- $_ := set $cluster "read_logs" true }}
  {{- end }}
  clusters: [{{ mergeOverwrite $cluster .Values.cluster.config | toJson }}]
{{- if .Values.join.hub }}
hub:
  join: {{ quote .Values.join.hub }}
  copies_listen: "[::]:4319"
  copies_from: {{ $full }}-copies.{{ include "picket.namespace" . }}.svc:4319
sign_in:
  dashboard_url: {{ include "picket.dashboardUrl" . | quote }}
{{- else }}
  dashboard_listen: "[::]:8080"
  separate_roles: [notifier, recorder]
  coordinators:
    {{- range $number, $host := include "picket.hosts" (list . "coordinator") | splitList "," }}
    "{{ add1 $number }}": {{ $host }}:7000
    {{- end }}
  {{- with .Values.nats.url }}
  nats_url: {{ quote . }}
  {{- else }}
  nats_url: nats://{{ include "picket.hosts" (list . "nats") | replace "," ":4222,nats://" }}:4222
  nats:
    user: ${PICKET_NATS_USER}
    password_file: /etc/picket/pki/nats-${PICKET_NATS_USER}.password
    replicas: {{ .Values.nats.replicas }}
  {{- end }}
sign_in:
  enabled: true
  listen: "[::]:7010"
  address: {{ $full }}-sign-in.{{ include "picket.namespace" . }}.svc:7010
  dashboard_url: {{ include "picket.dashboardUrl" . | quote }}
{{- with .Values.hub.address }}
hub:
  listen: "[::]:7443"
  address: {{ quote . }}
  helm_arguments:
    {{- range $key, $value := pick $.Values.image "repository" "tag" "digest" "architecture" }}
    {{- if $value }}
    - --set
    - "image.{{ $key }}={{ toJson $value | trimAll "\"" }}"
    {{- end }}
    {{- end }}
{{- end }}
{{- if or .Values.store.url .Values.store.required }}
store:
  url: {{ required "set store.url to an existing PostgreSQL: postgresql://USER@HOST/DATABASE" .Values.store.url | quote }}
  {{- if .Values.store.existingSecret }}
  password_file: /etc/picket/store/password
  {{- end }}
{{- end }}
{{- with (.Values.model).name }}
diagnostics:
  llm_provider: {{ hasPrefix "claude" . | ternary "anthropic" "openai" }}
  model: {{ quote . }}
{{- end }}
{{- if .Values.notifier.channels }}
orchestration: { chatops: { channels_file: /etc/picket/config/channels.yaml } }
{{- end }}
{{- end }}
{{- end }}

{{/* Empty without a model. `helm upgrade --reuse-values` from an earlier release brings no default. */}}
{{- define "picket.modelSecret" -}}
{{- if (.Values.model).name }}{{ dig "existingSecret" "picket-models" .Values.model }}{{ end -}}
{{- end }}

{{/* The picket.yaml in the cluster; empty if there is none, or if the chart is rendered without the cluster. */}}
{{- define "picket.installedConfig" -}}
{{- $namespace := include "picket.namespace" . -}}
{{- $name := printf "%s-config" (include "picket.fullname" .) -}}
{{- $installed := lookup "v1" "Secret" $namespace $name | dig "data" "picket.yaml" "" | b64dec -}}
{{- /* Release 0.1.0 kept the file in a ConfigMap. */ -}}
{{- $installed | default (lookup "v1" "ConfigMap" $namespace $name | dig "data" "picket.yaml" "") -}}
{{- end }}

{{/*
Browsers send a cookie to every port of its host, so on localhost each forwarded pod would get the session. An upgrade
keeps its address, because logins and the identity provider's redirect name it.
*/}}
{{- define "picket.dashboardUrl" -}}
{{- if .Values.dashboard.url -}}
{{- .Values.dashboard.url -}}
{{- else -}}
{{- $installed := include "picket.installedConfig" . -}}
{{- $isNew := and .Release.IsInstall (not $installed) -}}
{{- $named := "http://picket.localhost:8080" -}}
{{- or $isNew (contains $named $installed) | ternary $named "http://localhost:8080" -}}
{{- end -}}
{{- end }}

{{/*
Not empty in a new installation, and in one that already reads logs. A tool that renders the chart without the
cluster, as Argo CD does, calls every upgrade an installation. It gets no list, not even an empty one.
*/}}
{{- define "picket.readsLogs" -}}
{{- with include "picket.installedConfig" . -}}
{{- if contains "read_logs: true" . }}true{{ end -}}
{{- else -}}
{{- if and .Release.IsInstall (lookup "v1" "ConfigMap" (include "picket.namespace" .) "") }}true{{ end -}}
{{- end -}}
{{- end }}

{{/*
Not empty if the release has the account for restores. Unless a value decides, a new installation that writes gets it,
and an upgrade keeps what it has. Without the cluster, the chart cannot tell, and adds no right.
*/}}
{{- define "picket.hasChanger" -}}
{{- $chosen := (.Values.changer).enabled -}}
{{- if not .Values.writes.enabled -}}
{{- else if kindIs "bool" $chosen -}}
  {{- if $chosen }}true{{ end -}}
{{- else -}}
  {{- $installed := include "picket.installedConfig" . -}}
  {{- $policy := printf "%s-changer" (include "picket.globalName" .) -}}
  {{- if contains "write_token_file" $installed -}}
    {{- if lookup "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicy" "" $policy }}true{{ end -}}
  {{- else if and .Release.IsInstall (not $installed) (lookup "v1" "ConfigMap" (include "picket.namespace" .) "") -}}
    true
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The files whose change restarts the pods. */}}
{{- define "picket.configFiles" -}}
{{- $base := include "picket.baseConfig" . | fromYaml -}}
{{- with $base.Error }}{{ fail . }}{{ end -}}
{{- $files := dict "picket.yaml" (mergeOverwrite $base (deepCopy .Values.config) | toYaml) -}}
{{- with .Values.notifier.channels -}}
{{- $channels := deepCopy . -}}
{{- if and (or .receivers .webhook) (not (hasKey . "dashboard_url")) }}{{ $_ := set $channels "dashboard_url" (include "picket.dashboardUrl" $) }}{{ end -}}
{{- $_ := set $files "channels.yaml" (toYaml $channels) -}}
{{- end -}}
{{- merge $files .Values.files | toYaml -}}
{{- end }}

{{- define "picket.natsConfig" -}}
server_name: $POD_NAME
port: 4222
http_port: 8222
max_payload: 4MB
jetstream { store_dir: /data, max_file_store: {{ .Values.nats.maxFileStore }}, max_memory_store: 64MB }
authorization {
  users: [
    # An agent that starts takes over the findings on the bus, with their acceptances.
    { user: picket, password: $PICKET_PASSWORD, permissions: { publish: { deny: ["topics.finding.>"] } } }
    # An agent must not write the evidence that its actions are graded by, nor suppress a page.
    { user: agent, password: $AGENT_PASSWORD, permissions: { publish: { deny: [
      "telemetry.>", "replay.>", "topics.grade.>", "topics.notifier.>", "topics.prometheus.>", "topics.stop.>",
      "topics.inventory.>", "topics.facts.>", "topics.service.>", "topics.names.>", "topics.graph.>", "topics.evidence.>",
      "topics.activity.>", "topics.logs.>",
      "$JS.API.STREAM.UPDATE.>", "$JS.API.STREAM.DELETE.>", "$JS.API.STREAM.PURGE.>", "$JS.API.STREAM.MSG.DELETE.>"
    ] } } }
  ]
}
{{- if gt (int .Values.nats.replicas) 1 }}
cluster {
  name: picket
  port: 6222
  no_advertise: true
  authorization { user: route, password: $ROUTE_PASSWORD }
  routes: [
    {{- range until (int .Values.nats.replicas) }}
    $ROUTE_{{ . }}
    {{- end }}
  ]
}
{{- end }}
{{- end }}
