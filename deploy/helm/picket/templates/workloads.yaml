{{- $full := include "picket.fullname" . }}
{{- range $name, $row := include "picket.components" . | fromYaml }}
{{- $own := include "picket.settings" (list $ $name) | fromJson }}
{{- if and $.Values.serviceAccounts.create (ne $name "admin") }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "picket.metadata" (list $ $name) }}
  {{- with $own.serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if ne $row.kind "Job" }}
---
apiVersion: apps/v1
kind: {{ $row.kind }}
{{ include "picket.metadata" (list $ $name) }}
spec:
  replicas: {{ $own.replicas }}
  {{- if and (eq $name "observer") $own.existingClaim }}
  # The old pod must release the volume first.
  strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } }
  {{- end }}
  selector:
    matchLabels: {{- include "picket.selector" (list $ $name) | nindent 6 }}
  template: {{- include "picket.pod" (list $ $name $row) | nindent 4 }}
  {{- if eq $row.kind "StatefulSet" }}
  serviceName: {{ $full }}-{{ $name }}
  # No member of a group is ready before a majority runs.
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ ternary "Retain" "Delete" $.Values.persistence.keep }}
    whenScaled: Retain
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ $own.storage }} } }
        {{- with $.Values.persistence.storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
  {{- end }}
{{- if and $own.disruptionBudget (gt (int $own.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "picket.metadata" (list $ $name) }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "picket.selector" (list $ $name) | nindent 6 }}
{{- end }}
{{- end }}
{{- if eq $name "backup" }}
---
apiVersion: batch/v1
kind: CronJob
{{ include "picket.metadata" (list $ $name) }}
spec:
  schedule: {{ quote $own.schedule }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1800
      template: {{- include "picket.pod" (list $ $name $row) | nindent 8 }}
{{- end }}
{{- if eq $name "settings" }}
---
apiVersion: batch/v1
kind: Job
{{ include "picket.metadata" (list $ $name) }}
  annotations:
    # A hook, so that Helm fails if the coordinator refuses the policy or a binding.
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 900
  template: {{- include "picket.pod" (list $ $name $row) | nindent 4 }}
{{- end }}
{{- end }}
