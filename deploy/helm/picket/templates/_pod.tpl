{{/* The template of a pod. Takes the root, the component's name and its row of the table. */}}
{{- define "picket.pod" -}}
{{- $ := index . 0 -}}
{{- $name := index . 1 -}}
{{- $row := index . 2 -}}
{{- $own := include "picket.settings" . | fromJson -}}
{{- $full := include "picket.fullname" $ -}}
{{- $isNats := eq $name "nats" -}}
{{- $isServer := and (ne $row.kind "Job") (ne $name "admin") -}}
{{- $parts := include (ternary "picket.natsParts" "picket.picketParts" $isNats) . | fromYaml -}}
{{- with $parts.Error }}{{ fail . }}{{ end -}}
{{- $image := ternary $.Values.nats.image $.Values.image $isNats -}}
{{- /* The Cluster Autoscaler keeps a node for each emptyDir that is not listed. What must outlast a pod is on a claim. */}}
{{- $disposable := list -}}
{{- range $volume, $at := $parts.mounts }}
{{- if hasKey $at "emptyDir" }}{{ $disposable = append $disposable $volume }}{{ end }}
{{- end }}
{{- $annotations := merge (dict "checksum/config" $parts.checksum) $own.annotations -}}
{{- with $disposable }}{{ $annotations = merge $annotations (dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" (join "," .)) }}{{ end -}}
metadata:
  labels: {{- merge (include "picket.labels" . | fromYaml) $own.labels | toYaml | nindent 4 }}
  annotations: {{- $annotations | toYaml | nindent 4 }}
spec:
  {{- /* With the observer's account, `picket doctor` can check what the observer reads. */}}
  serviceAccountName: {{ $full }}-{{ $name | replace "admin" "observer" }}
  automountServiceAccountToken: {{ $row.api | default false }}
  {{- /* With the addresses of its Services, a pod of Picket can start while DNS is down. */}}
  enableServiceLinks: {{ not $isNats }}
  {{- if eq $row.kind "Job" }}
  restartPolicy: Never
  {{- end }}
  terminationGracePeriodSeconds: 40
  {{- /* OpenShift assigns the ids, and refuses others. */}}
  {{- range $key, $id := pick $own.podSecurityContext "runAsUser" "runAsGroup" "fsGroup" }}
  {{- if and (include "picket.isOpenShift" $) (eq (int $id) 10001) }}{{ $_ := unset $own.podSecurityContext $key }}{{ end }}
  {{- end }}
  securityContext: {{- toYaml $own.podSecurityContext | nindent 4 }}
  nodeSelector: {{ include "picket.nodeSelector" (list $image $own.nodeSelector) }}
  {{- with $.Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- range $key, $value := pick $own "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints" }}
  {{- if $value }}
  {{ $key }}: {{- toYaml $value | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- if and $isServer (gt (int $own.replicas) 1) (not $own.affinity) }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- include "picket.selector" (list $ $name) | nindent 16 }}
  {{- end }}
  containers:
    - name: {{ $name }}
      image: {{ include "picket.image" (list $ $image) }}
      imagePullPolicy: {{ $image.pullPolicy }}
      {{- with $row.command }}
      command: {{ toJson . }}
      {{- end }}
      {{- with concat ($row.args | default list) ($parts.args | default list) }}
      args: {{- toYaml . | nindent 8 }}
      {{- end }}
      env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        {{- concat $parts.env $own.env | toYaml | nindent 8 }}
      {{- with concat ($parts.envFrom | default list) $own.envFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $isServer }}
      ports:
        {{- range $port, $number := merge (dict) ($row.ports | default dict) $parts.ports }}
        - { name: {{ $port }}, containerPort: {{ $number }} }
        {{- end }}
      {{- pick $own "startupProbe" "livenessProbe" "readinessProbe" | toYaml | nindent 6 }}
      {{- end }}
      {{- pick $own "resources" "securityContext" | toYaml | nindent 6 }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        {{- range $volume, $at := $parts.mounts }}
        - { name: {{ $volume }}, mountPath: {{ $at.path }}{{ if $at.readOnly }}, readOnly: true{{ end }} }
        {{- end }}
        {{- if eq $name "notifier" }}
        - { name: keys, mountPath: /var/lib/picket/chatops/button.key, subPath: button.key, readOnly: true }
        {{- end }}
        {{- with $own.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with $own.extraContainers }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    {{- range $volume, $at := $parts.mounts }}
    {{- with omit $at "path" "readOnly" }}
    - {{ set . "name" $volume | toJson }}
    {{- end }}
    {{- end }}
    {{- with $own.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{/* What a pod of Picket adds. A mount without a source is the StatefulSet's volume. Mode 288 is 0440. */}}
{{- define "picket.picketParts" -}}
{{- $ := index . 0 -}}
{{- $name := index . 1 -}}
{{- $row := index . 2 -}}
{{- $own := include "picket.settings" . | fromJson -}}
{{- $full := include "picket.fullname" $ -}}
{{- $values := $.Values -}}
{{- $usesBackups := or (eq $name "backup") (and (eq $name "coordinator") $values.restore.from) -}}
checksum: {{ include "picket.configFiles" $ | sha256sum | quote }}
{{- if and (ne $row.kind "Job") (ne $name "admin") }}
args: ["--metrics-listen=[::]:9464"]
{{- end }}
ports: { metrics: 9464 }
env:
  - { name: PICKET_CONFIG, value: /etc/picket/config/picket.yaml }
  - { name: PICKET_POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
  - { name: PICKET_POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
  - { name: PICKET_NATS_USER, value: {{ $row.bus | default "none" }} }
  {{- if eq $name "settings" }}
  - { name: PICKET_AS, value: helm }
  {{- end }}
  {{- if and (eq $name "keys") $values.join.hub }}
  - name: PICKET_JOIN_TOKEN
    valueFrom:
      secretKeyRef: { name: {{ $values.join.existingSecret | default (printf "%s-join" $full) | quote }}, key: token, optional: true }
  {{- end }}
{{- if and $usesBackups $values.backup.s3.existingSecret }}
envFrom: [{ secretRef: { name: {{ quote $values.backup.s3.existingSecret }} } }]
{{- else if and (include "picket.modelSecret" $) (has $name (list "agent" "dashboard")) }}
{{- /* Optional, because the agents must page without the model too. */}}
envFrom: [{ secretRef: { name: {{ include "picket.modelSecret" $ | quote }}, optional: true } }]
{{- end }}
mounts:
  config: { path: /etc/picket/config, readOnly: true, secret: { secretName: {{ $full }}-config } }
  {{- if eq $name "keys" }}
  tmp: { path: /tmp, emptyDir: { medium: Memory } }
  {{- else }}
  tmp: { path: /tmp, emptyDir: {} }
  keys: { path: /etc/picket/pki, readOnly: true, secret: { secretName: {{ $full }}-{{ $name }}-keys, defaultMode: 288 } }
  {{- end }}
  data: { path: /var/lib/picket{{ if eq $name "notifier" }}/chatops{{ end }}{{ if and (eq $name "observer") $own.existingClaim }}, persistentVolumeClaim: { claimName: {{ quote $own.existingClaim }} }{{ else if ne $row.kind "StatefulSet" }}, emptyDir: {}{{ end }} }
  {{- with $own.existingSecret }}
  secrets: { path: /etc/picket/secrets, readOnly: true, secret: { secretName: {{ quote . }}, defaultMode: 288 } }
  {{- end }}
  {{- if and $row.bus $values.nats.url $values.nats.credentialsSecret }}
  nats: { path: /etc/picket/nats, readOnly: true, secret: { secretName: {{ quote $values.nats.credentialsSecret }}, defaultMode: 288 } }
  {{- end }}
  {{- if and (eq $name "recorder") $values.store.existingSecret }}
  store: { path: /etc/picket/store, readOnly: true, secret: { secretName: {{ quote $values.store.existingSecret }}, defaultMode: 288 } }
  {{- end }}
  {{- /* A path of its own, so that no other pod takes its token for the actuator's. */}}
  {{- if eq $name "actuator" }}
  write-token: { path: /etc/picket/actuator, readOnly: true, projected: { sources: [{ serviceAccountToken: { path: token } }] } }
  {{- end }}
  {{- if and $usesBackups $values.backup.existingClaim }}
  backups: { path: /backups, readOnly: {{ ne $name "backup" }}, persistentVolumeClaim: { claimName: {{ quote $values.backup.existingClaim }} } }
  {{- end }}
{{- end }}

{{/* What a pod of NATS adds. */}}
{{- define "picket.natsParts" -}}
{{- $ := index . 0 -}}
{{- $full := include "picket.fullname" $ -}}
checksum: {{ include "picket.natsConfig" $ | sha256sum | quote }}
args: [--config, /etc/nats/nats.conf]
ports: { monitor: 8222 }
env:
  {{- range list "picket" "agent" "route" }}
  - name: {{ upper . }}_PASSWORD
    valueFrom: { secretKeyRef: { name: {{ $full }}-nats-keys, key: nats-{{ . }}.password } }
  {{- end }}
  {{- /* NATS expands a variable only as a whole value. */}}
  {{- range $number, $host := include "picket.hosts" (list $ "nats") | splitList "," }}
  - { name: ROUTE_{{ $number }}, value: '"nats://route:$(ROUTE_PASSWORD)@{{ $host }}:6222"' }
  {{- end }}
mounts:
  config: { path: /etc/nats, readOnly: true, configMap: { name: {{ $full }}-nats } }
  data: { path: /data }
{{- end }}
