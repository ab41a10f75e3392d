{{- /* A Secret, because the URL of a webhook is a credential, and any value may hold one. */ -}}
apiVersion: v1
kind: Secret
{{ include "picket.metadata" (list . "" "config") }}
data:
  {{- range $name, $text := include "picket.configFiles" . | fromYaml }}
  {{ quote $name }}: {{ b64enc $text | quote }}
  {{- end }}
  {{- with .Values.policy }}
  helm-policy.yaml: {{ merge (dict "version" 0) . | toYaml | b64enc | quote }}
  {{- end }}
  {{- with $bindings := .Values.roleBindings }}
  {{- /* Otherwise the first upgrade would lock out the user whom the one-time link created. */}}
  {{- $hasAdmin := false }}
  {{- range . }}
  {{- $hasAdmin = or $hasAdmin (and (eq .role "admin") (not .scope) (regexMatch "^(user|group):" .subject)) }}
  {{- end }}
  {{- if not $hasAdmin }}
  {{- $bindings = append . (dict "subject" "user:admin" "role" "admin") }}
  {{- end }}
  helm-bindings.yaml: {{ dict "bindings" $bindings | toYaml | b64enc | quote }}
  {{- end }}
{{- if (include "picket.components" . | fromYaml).nats }}
---
apiVersion: v1
kind: ConfigMap
{{ include "picket.metadata" (list . "nats") }}
data:
  nats.conf: | {{- include "picket.natsConfig" . | nindent 4 }}
{{- end }}
{{- range .Values.extraManifests }}
---
{{ tpl (kindIs "string" . | ternary . (toYaml .)) $ }}
{{- end }}
