apiVersion: v1
kind: ConfigMap
{{ include "picket.metadata" (list . "" "config") }}
data:
  {{- include "picket.configFiles" . | nindent 2 }}
  {{- with .Values.policy }}
  helm-policy.yaml: {{ merge (dict "version" 0) . | toYaml | quote }}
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
  helm-bindings.yaml: {{ dict "bindings" $bindings | toYaml | quote }}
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
