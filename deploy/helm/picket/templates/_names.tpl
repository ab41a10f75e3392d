{{/* The longest suffix must fit into the 52 characters of a StatefulSet's or CronJob's name. */}}
{{- define "picket.fullname" -}}
{{- $name := .Values.nameOverride | default .Chart.Name -}}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{- /* The name of a Service must begin with a letter. */ -}}
{{- if regexMatch "^[0-9]" $full }}{{ $full = printf "%s-%s" $name .Release.Name }}{{ end -}}
{{- .Values.fullnameOverride | default $full | replace "." "-" | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{- define "picket.namespace" -}}
{{- .Values.namespaceOverride | default .Release.Namespace -}}
{{- end }}

{{/* The prefix of objects that belong to no namespace. */}}
{{- define "picket.globalName" -}}
{{ include "picket.fullname" . }}-{{ include "picket.namespace" . }}
{{- end }}

{{/* Takes the root and a component, which is empty for all. */}}
{{- define "picket.selector" -}}
{{- $ := index . 0 -}}
app.kubernetes.io/name: {{ $.Values.nameOverride | default $.Chart.Name | quote }}
app.kubernetes.io/instance: {{ $.Release.Name | quote }}
{{- with index . 1 }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* Picket recognises its own workloads by `part-of`, and changes them only with approval. */}}
{{- define "picket.labels" -}}
{{- $ := index . 0 -}}
{{ include "picket.selector" . }}
app.kubernetes.io/part-of: picket
app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Takes the root, a component and, optionally, another suffix for the name. Ends with the labels. */}}
{{- define "picket.metadata" -}}
{{- $ := index . 0 -}}
metadata:
  name: {{ include "picket.fullname" $ }}-{{ last . }}
  namespace: {{ include "picket.namespace" $ | quote }}
  labels: {{- include "picket.labels" . | nindent 4 }}
{{- end }}

{{/* Takes the root and a StatefulSet's component. Returns its pods' host names, joined by commas. */}}
{{- define "picket.hosts" -}}
{{- $ := index . 0 -}}
{{- $name := printf "%s-%s" (include "picket.fullname" $) (index . 1) -}}
{{- range until (int (get $.Values (index . 1)).replicas) -}}
{{ if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}.{{ include "picket.namespace" $ }}.svc
{{- end -}}
{{- end }}

{{- define "picket.flowsNamespace" -}}
{{- $own := include "picket.namespace" . -}}
{{- $name := .Values.flows.namespace | default (printf "%s-flows" (trunc 57 $own)) -}}
{{- if eq $name $own -}}
{{- fail "set flows.namespace to another namespace than Picket's, because it must admit privileged pods" -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* Takes the root and the values of an image. Returns its name in quotes. */}}
{{- define "picket.image" -}}
{{- $ := index . 0 -}}
{{- $image := index . 1 -}}
{{- $repository := required "set image.repository, or use the packaged chart of a release. Build an image with `cargo xtask image`, and push it to your registry (docs/guides/helm.md)" $image.repository -}}
"{{ $repository }}:{{ $image.tag | default $.Chart.AppVersion | toJson | trimAll "\"" }}{{ with $image.digest }}@{{ . }}{{ end }}"
{{- end }}

{{- define "picket.isOpenShift" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}true{{ end -}}
{{- end }}

{{- define "picket.usesOpenShiftMetrics" -}}
{{- if and (eq .Values.cluster.prometheusUrl "auto") (not .Values.cluster.config.prometheus_url) }}{{ include "picket.isOpenShift" . }}{{ end -}}
{{- end }}

{{/* Takes the values of an image and a node selector. Adds the nodes that can run the image. */}}
{{- define "picket.nodeSelector" -}}
{{- $fitting := dict "kubernetes.io/os" "linux" -}}
{{- with (first .).architecture }}{{ $_ := set $fitting "kubernetes.io/arch" . }}{{ end -}}
{{- merge (dict) (last . | default dict) $fitting | toJson -}}
{{- end }}
