{{/*
What this release runs. All other templates read this table.
  kind        of its workload
  args        of `picket`
  principals  whose certificates its Secret holds
  files       what else its Secret holds, beside ca.pem
  bus         its user in NATS
  api         true if it calls the Kubernetes API
  ports       of its Service; `public` if pods outside the release may reach them
*/}}
{{- define "picket.components" -}}
{{- $cluster := .Values.cluster.name }}
gateway:
  kind: Deployment
  args: [gateway]
  principals: [gateway]
  files: [ingest.token, ingest.token.webhook]
  bus: picket
  ports: { otlp-grpc: 4317, otlp-http: 4318 }
  public: true
observer:
  kind: {{ include "picket.observerGetsVolume" . | empty | ternary "Deployment" "StatefulSet" }}
  args: [observer, --cluster, {{ quote $cluster }}]
  principals: ["observer:{{ $cluster }}"]
  # It checks the signatures of alerts. After an upgrade, the second file arrives late.
  files: [ingest.token, ingest.token.webhook]
  bus: picket
  api: true
{{- if .Values.writes.enabled }}
actuator:
  kind: StatefulSet
  args: [actuator, --cluster, {{ quote $cluster }}]
  principals: ["actuator:{{ $cluster }}"]
  files: [permit-verify.pub]
  bus: picket
  api: true
{{- end }}
keys:
  kind: Job
  api: true
{{- if not .Values.join.hub }}
coordinator:
  kind: StatefulSet
  args:
    - coordinator
    - --pod=$(POD_NAME)
    {{- with .Values.restore.from }}
    - {{ printf "--restore-from=%s" . | quote }}
    - --restore-epoch={{ int64 $.Values.restore.epoch }}
    {{- end }}
  principals:
    {{- range until (int .Values.coordinator.replicas) }}
    - node:{{ add1 . }}
    {{- end }}
  files: [permit-signing.key, permit-verify.pub, token-verify.pub]
  api: true
  ports: { raft: 7000 }
agent:
  kind: Deployment
  args: [agent]
  principals: ["agent:sre", "agent:finops", "agent:secops"]
  bus: agent
dashboard:
  kind: Deployment
  args: [dashboard]
  principals: [dashboard]
  bus: picket
  ports: { http: 8080 }
  public: true
sign-in:
  kind: StatefulSet
  args: [sign-in]
  principals: [sign-in]
  files: [token-signing.key]
  ports: { sign-in: 7010 }
recorder:
  kind: StatefulSet
  args: [recorder]
  principals: [recorder]
  bus: picket
notifier:
  kind: Deployment
  args: [notifier]
  principals: [notifier]
  files: [button.key]
  bus: picket
  {{- with dig "slack" "listen" "" .Values.notifier.channels }}
  ports: { slack: {{ splitList ":" . | last }} }
  public: true
  {{- end }}
{{- if .Values.hub.address }}
hub:
  kind: Deployment
  args: [hub]
  principals: [hub]
  files: [issuer.pem, issuer.key, permit-verify.pub]
  bus: picket
  ports: { hub: 7443 }
  public: true
{{- end }}
{{- if .Values.admin.enabled }}
admin:
  kind: Deployment
  command: [tini, --, sleep, infinity]
  principals: ["human:operator"]
  bus: picket
  api: true
{{- end }}
{{- if or .Values.backup.existingClaim .Values.backup.s3.url }}
backup:
  kind: Job
  args:
    - backup
    {{- with .Values.backup.s3.url }}
    - {{ printf "--to=%s" . | quote }}
    {{- else }}
    - --to=/backups
    - --keep={{ int64 .Values.backup.keep }}
    {{- end }}
  principals: [backup]
{{- end }}
{{- if or .Values.policy .Values.roleBindings }}
settings:
  kind: Job
  command: [tini, -g, --, sh, -ec]
  args:
    - |
      until picket role whoami; do sleep 3; done
      {{- if .Values.policy }}
      picket policy set --force --comment "from Helm's values" /etc/picket/config/helm-policy.yaml
      {{- end }}
      {{- if .Values.roleBindings }}
      picket role set /etc/picket/config/helm-bindings.yaml
      {{- end }}
  principals: ["human:helm"]
{{- end }}
{{- if not .Values.nats.url }}
nats:
  kind: StatefulSet
  ports: { client: 4222, routes: 6222 }
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root and a component. Returns `pods` with the keys of the component's section. */}}
{{- define "picket.settings" -}}
{{- $ := index . 0 -}}
{{- $name := index . 1 -}}
{{- $settings := deepCopy $.Values.pods -}}
{{- range $key, $value := get $.Values ($name | replace "sign-in" "signIn") | default dict -}}
{{- $_ := set $settings $key $value -}}
{{- end -}}
{{- if eq $name "observer" }}{{ $_ := set $settings "storage" (include "picket.observerStorage" $) }}{{ end -}}
{{- /* These own a volume that only one process may use. */ -}}
{{- if has $name (list "actuator" "sign-in" "recorder" "admin") -}}
{{- $_ := set $settings "replicas" 1 -}}
{{- end -}}
{{- toJson $settings -}}
{{- end }}
