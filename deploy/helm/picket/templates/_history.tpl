{{/* `helm upgrade --reuse-values` from release 0.1.0 brings no such key. */}}
{{- define "picket.observerStorage" -}}
{{- dig "storage" "4Gi" .Values.observer -}}
{{- end }}

{{/*
Not empty if the chart claims a volume for each observer's history of changes. An observer that waits for a volume
watches nothing, which is worse than a lost history. So it claims one only where a volume is sure to come.
*/}}
{{- define "picket.observerGetsVolume" -}}
{{- $namespace := include "picket.namespace" . -}}
{{- $wanted := .Values.persistence.storageClass -}}
{{- $gets := false -}}
{{- if or .Values.observer.existingClaim (not (include "picket.observerStorage" .)) -}}
{{- else if lookup "apps/v1" "StatefulSet" $namespace (printf "%s-observer" (include "picket.fullname" .)) -}}
  {{- $gets = true -}}
{{- else if ne $wanted "-" -}}
  {{- /* The class is known to work if the user has named it, or if other parts of the release depend on it. */ -}}
  {{- $works := or $wanted (not .Values.join.hub) .Values.writes.enabled -}}
  {{- $gets = $works -}}
  {{- if .Values.rbac.create -}}
  {{- with lookup "storage.k8s.io/v1" "StorageClass" "" "" -}}
    {{- $gets = false -}}
    {{- range .items -}}
      {{- $name := .metadata.name -}}
      {{- $isDefault := toJson .metadata.annotations | contains "is-default-class\":\"true\"" -}}
      {{- if and (empty $wanted | ternary $isDefault (eq $name $wanted)) (ne .provisioner "kubernetes.io/no-provisioner") -}}
        {{- $gets = $works -}}
        {{- if not $works -}}
          {{- /* Some clusters have a default class without its driver. */ -}}
          {{- range (lookup "v1" "PersistentVolume" "" "").items -}}
            {{- $gets = or $gets (eq (dig "spec" "storageClassName" "" .) $name) -}}
          {{- end -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- end -}}
  {{- /* A quota may have no room for another claim. */ -}}
  {{- range (lookup "v1" "ResourceQuota" $namespace "").items -}}
    {{- if dig "spec" "hard" dict . | toJson | regexMatch "persistentvolumeclaims|requests\\.storage" }}{{ $gets = false }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if $gets }}true{{ end -}}
{{- end }}
