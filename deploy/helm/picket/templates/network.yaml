{{- $full := include "picket.fullname" . }}
{{- $policy := .Values.networkPolicy }}
{{- range $name, $row := include "picket.components" . | fromYaml }}
{{- if $row.ports }}
{{- $service := (include "picket.settings" (list $ $name) | fromJson).service | default dict }}
---
apiVersion: v1
kind: Service
{{ include "picket.metadata" (list $ $name) }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if has $name (list "coordinator" "nats") }}
  # The members must find each other before any is ready.
  clusterIP: None
  publishNotReadyAddresses: true
  {{- end }}
  {{- with omit $service "annotations" "port" "nodePort" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- include "picket.selector" (list $ $name) | nindent 4 }}
  ports:
    {{- range $port, $number := $row.ports }}
    - name: {{ $port }}
      targetPort: {{ $port }}
      port: {{ $service.port | default $number }}
      {{- with $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
{{- if has $name (list "coordinator" "nats") }}
{{- range $number := until (int (get $.Values $name).replicas) }}
---
# The kubelet tells the other pods this address, at which they find the member while DNS is down.
apiVersion: v1
kind: Service
{{ include "picket.metadata" (list $ $name (printf "%s-%d" $name $number)) }}
spec:
  {{- /* A server of NATS that cannot find the others must get no clients. */}}
  publishNotReadyAddresses: {{ eq $name "coordinator" }}
  selector: {{- include "picket.selector" (list $ $name) | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $full }}-{{ $name }}-{{ $number }}
  ports:
    {{- range $port, $at := omit $row.ports "routes" }}
    - { name: {{ $port }}, targetPort: {{ $port }}, port: {{ $at }} }
    {{- end }}
{{- end }}
{{- end }}
{{- if $policy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "picket.metadata" (list $ $name) }}
spec:
  podSelector:
    matchLabels: {{- include "picket.selector" (list $ $name) | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- $ports := list }}
    {{- range $row.ports }}{{ $ports = append $ports (dict "port" .) }}{{ end }}
    - ports: {{ toJson $ports }}
      from:
        - podSelector:
            matchLabels: {{- include "picket.selector" (list $ "") | nindent 14 }}
    {{- if $row.public }}
    - ports: {{ toJson $ports }}
      {{- with get $policy.from $name }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
    {{- if and (eq $name "gateway") ($.Values.flows).enabled $policy.from.gateway }}
    # The probe uses its node's network, so no selector of pods matches it.
    - ports: [{ port: 4318 }]
      from:
        {{- range $.Values.flows.nodeCidrs | default nil | required "set flows.nodeCidrs to the addresses of your nodes, because networkPolicy.from.gateway would keep the probe out" }}
        - ipBlock: { cidr: {{ quote . }} }
        {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.join.hub }}
---
# The observer asks every gateway for copies of the telemetry, so it needs all their addresses.
apiVersion: v1
kind: Service
{{ include "picket.metadata" (list . "gateway" "copies") }}
spec:
  clusterIP: None
  selector: {{- include "picket.selector" (list . "gateway") | nindent 4 }}
  ports: [{ name: copies, port: 4319 }]
{{- if $policy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "picket.metadata" (list . "gateway" "copies") }}
spec:
  podSelector:
    matchLabels: {{- include "picket.selector" (list . "gateway") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 4319 }]
      from:
        - podSelector:
            matchLabels: {{- include "picket.selector" (list . "observer") | nindent 14 }}
{{- end }}
{{- end }}
{{- if $policy.enabled }}
---
# Closes every port that no other policy opens. Outgoing connections stay open, because the chart
# cannot know the addresses of the API server, of chat and of git.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "picket.metadata" (list . "" "metrics") }}
spec:
  podSelector:
    matchLabels: {{- include "picket.selector" (list . "") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 9464 }]
      {{- with $policy.from.metrics }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
{{- if and (not .Values.join.hub) (or .Values.ingress.enabled .Values.httpRoute.enabled) }}
{{- if not (hasPrefix "https://" .Values.dashboard.url) }}
{{- fail "set dashboard.url to the https:// address that the Ingress or HTTPRoute serves" }}
{{- end }}
{{- $host := (urlParse .Values.dashboard.url).hostname | quote }}
{{- $path := (urlParse .Values.dashboard.url).path | trimSuffix "/" | default "/" | quote }}
{{- $port := .Values.dashboard.service.port | default 8080 }}
{{- with .Values.ingress }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "picket.metadata" (list $ "dashboard") }}
  annotations: {{ toJson .annotations }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .tlsSecret }}
  tls: [{ hosts: [{{ $host }}], secretName: {{ quote . }} }]
  {{- end }}
  rules:
    - host: {{ $host }}
      http:
        paths:
          - { path: {{ $path }}, pathType: Prefix, backend: { service: { name: {{ $full }}-dashboard, port: { name: http } } } }
{{- end }}
{{- end }}
{{- with .Values.httpRoute }}
{{- if .enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
{{ include "picket.metadata" (list $ "dashboard") }}
  annotations: {{ toJson .annotations }}
spec:
  parentRefs: {{ .parentRefs | default nil | required "set httpRoute.parentRefs to your Gateway" | toJson }}
  hostnames: [{{ $host }}]
  rules: [{ matches: [{ path: { type: PathPrefix, value: {{ $path }} } }], backendRefs: [{ name: {{ $full }}-dashboard, port: {{ $port }} }] }]
{{- end }}
{{- end }}
{{- end }}
