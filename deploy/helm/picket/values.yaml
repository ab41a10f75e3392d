# docs/guides/helm.md explains these values.

image:
  # The packaged chart of a release names its image. Otherwise required: `cargo xtask image` builds one.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  digest: ""
  # amd64 or arm64 keeps the pods off other nodes. Set it if the image has only one architecture.
  architecture: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""
namespaceOverride: ""

cluster:
  # The name of this cluster in Picket. It cannot be changed later.
  name: main
  # The namespaces that Picket may see; empty for all.
  namespaces: []
  # `auto` searches the cluster's Services; empty for none.
  prometheusUrl: auto
  # Further keys of this cluster's entry in mesh.clusters, such as gitops_file.
  # `helm install` turns read_logs on, and an upgrade keeps it as it is. Under Argo CD, set it (docs/guides/logs.md).
  config: {}

writes:
  # Adds the actuator, its role and the admission policies. Without it, Picket can change nothing.
  enabled: false

changer:
  # With writes.enabled, adds the account with which Picket restores objects, and the policies that limit it. If unset, a
  # new installation with writes gets it, and an upgrade never adds it. Under Argo CD, set it.
  enabled: null

quarantine:
  # With writes.enabled, lets the actuator change the labels of pods and write ClusterNetworkPolicies.
  enabled: false

# `picket cluster add` prints these. With them, the release is a joined cluster and not a hub.
join:
  hub: ""
  token: ""
  # A Secret with the key `token`, instead of the value above.
  existingSecret: ""

# The language model that investigates whatever reaches a person (docs/guides/models.md). Set it in the hub.
model:
  # Empty for none. A name that starts with `claude` is Anthropic's, and any other OpenAI's.
  name: ""
  # A Secret with the key ANTHROPIC_API_KEY or OPENAI_API_KEY. Only the agents and the dashboard get it.
  existingSecret: picket-models

# The URL that receives the text of all pages by HTTP POST. For routes and resolutions, use notifier.channels.
pageUrl: ""
# The URL of a dead man's switch. Picket calls it every minute while it could page (docs/guides/monitoring.md).
heartbeatUrl: ""
# Keys of picket.yaml (docs/reference/configuration-reference.md). They override those that the chart sets.
config: {}
# Further files, by name. Every pod of Picket has them in /etc/picket/config.
files: {}
# Keys of the policy (docs/guides/policy.md); an omitted safeguard keeps its value. The dashboard then shows it read-only.
policy: {}
# All role bindings (docs/guides/roles.md), such as {subject: "group:sre", role: approver, scope: {clusters: [main]}}.
# If there are any, each upgrade revokes the others.
roleBindings: []

store:
  # postgresql://USER@HOST/DATABASE; empty for SQLite on the recorder's volume.
  url: ""
  # If true, an empty url is an error.
  required: false
  # A Secret with the key `password`.
  existingSecret: ""

persistence:
  # Empty for the cluster's default class, "-" for none.
  storageClass: ""
  # If false, `helm uninstall` deletes the volumes and the keys.
  keep: true

restore:
  # A file in /backups, or s3://BUCKET/KEY (docs/guides/backup.md).
  from: ""
  # Raise it for each further restore.
  epoch: 1

rbac:
  create: true
serviceAccounts:
  create: true

networkPolicy:
  enabled: true
  # The peers that may reach each port; empty for all.
  from: { dashboard: [], gateway: [], hub: [], notifier: [], metrics: [] }

# Both serve the host of dashboard.url.
ingress:
  enabled: false
  className: ""
  annotations: {}
  tlsSecret: ""
httpRoute:
  enabled: false
  parentRefs: []
  annotations: {}

# Both need the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

# Further objects. They may use templates.
extraManifests: []

# Settings of all pods. Each section below takes the same keys, and a key there replaces this one.
pods:
  replicas: 1
  # All requests fit a cluster of 100 workloads (docs/guides/sizing.md).
  resources: { requests: { cpu: 10m, memory: 32Mi } }
  labels: {}
  annotations: {}
  serviceAccountAnnotations: {}
  nodeSelector: {}
  tolerations: []
  # By default, replicas prefer different nodes.
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  # For roles with several replicas.
  disruptionBudget: true
  # On OpenShift, the chart leaves the id 10001 out.
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: { drop: [ALL] }
  startupProbe: { httpGet: { path: /healthz, port: metrics }, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 60 }
  livenessProbe: { httpGet: { path: /healthz, port: metrics }, periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 3 }
  readinessProbe: { httpGet: { path: /readyz, port: metrics }, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3 }
  # A Secret whose files appear in /etc/picket/secrets. Set it for the role that needs it.
  existingSecret: ""
  env: []
  envFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  extraContainers: []

# In every cluster.
gateway:
  service: { type: ClusterIP }
observer:
  # Each replica's volume for the history of changes; empty for none. The chart claims it only where a volume is sure to
  # come (docs/guides/helm.md#volumes).
  storage: 4Gi
  # A PersistentVolumeClaim to use instead, with one replica.
  existingClaim: ""
  resources: { requests: { cpu: 60m, memory: 192Mi } }
actuator:
  # Some storage classes give no less. An installed StatefulSet keeps its size.
  storage: 4Gi
keys:
  # When the certificates are checked and renewed.
  schedule: "41 3 * * *"

# The probe that reports TCP connections (docs/guides/flows.md), on each node. It takes nothing from `pods`.
flows:
  enabled: false
  # By default, the release's namespace with the suffix -flows.
  namespace: ""
  # If false, the namespace must exist and admit privileged pods.
  createNamespace: true
  # The filter in the kernel admits what either list matches. These folders hold the network namespaces of pods.
  networkNamespaces: [/var/run/netns]
  # Folders of cgroup v2. They give the probe hostPID and SYS_PTRACE.
  cgroups: []
  # By default, the gateway's Service without TLS.
  gatewayUrl: ""
  # In PEM, the CA of a gateway whose certificate does not come from Picket's CA.
  ca: ""
  # The addresses of the nodes. Required with networkPolicy.from.gateway.
  nodeCidrs: []
  resources: { requests: { cpu: 10m, memory: 32Mi }, limits: { memory: 128Mi } }
  labels: {}
  annotations: {}
  nodeSelector: { kubernetes.io/os: linux }
  # A node without the probe would hide callers.
  tolerations: [{ operator: Exists }]
  affinity: {}
  priorityClassName: ""
  securityContext:
    # Kubernetes gives capabilities to no other user.
    runAsUser: 0
    capabilities: { drop: [ALL], add: [SYS_ADMIN] }
    readOnlyRootFilesystem: true
    seccompProfile: { type: RuntimeDefault }

# In the hub only.
coordinator:
  # 1, 3 or 5.
  replicas: 1
  storage: 4Gi
  resources: { requests: { cpu: 30m, memory: 64Mi } }
agent:
  resources: { requests: { cpu: 40m, memory: 288Mi } }
dashboard:
  # The address in the browser, with or without a path. It must begin with https://, except for `kubectl port-forward`.
  # In a joined cluster it is the hub's, to which pull requests link.
  # Empty for http://picket.localhost:8080. An installation that began with http://localhost:8080 keeps that.
  url: ""
  # Some load balancers copy this probe, if it is on the port that they serve.
  readinessProbe: { httpGet: { path: /healthz, port: http }, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3 }
  service: { type: ClusterIP }
signIn:
  storage: 4Gi
recorder:
  storage: 8Gi
notifier:
  # The channels file (docs/guides/chatops.md). For Slack's buttons, set slack.listen to "[::]:8088".
  # Its `receivers` and `routes` give each team its own pages (docs/guides/routes.md).
  channels: {}
  service: { type: ClusterIP }
hub:
  # HOST:PORT at which other clusters reach this Service. Without it, none can join.
  address: ""
  # Any fields of a Service's spec, and also `port`, `nodePort` and `annotations`.
  service: { type: LoadBalancer }
admin:
  # A pod with an admin's certificate, for `kubectl exec`.
  enabled: true
  resources: { requests: { cpu: 1m, memory: 8Mi } }
backup:
  # Backups are made once existingClaim or s3.url is set.
  schedule: "17 */6 * * *"
  # The number of backups that the volume keeps.
  keep: 48
  existingClaim: ""
  s3:
    # s3://BUCKET/PREFIX
    url: ""
    # A Secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
    existingSecret: ""
nats:
  # An existing server with JetStream; empty to run one.
  url: ""
  # A Secret for that server, whose files appear in /etc/picket/nats. Name them in config.mesh.nats.
  credentialsSecret: ""
  image: { repository: docker.io/library/nats, tag: 2.14.5, digest: "", pullPolicy: IfNotPresent }
  # 1, 3 or 5. Streams keep the number of replicas that they were created with.
  replicas: 1
  storage: 4Gi
  # At least the sum of the sizes of the streams.
  maxFileStore: 3GB
  resources: { requests: { cpu: 20m, memory: 64Mi } }
  # The first probe waits until the server's streams have caught up, which paces an upgrade.
  startupProbe: { httpGet: { path: /healthz, port: monitor }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300 }
  livenessProbe: { httpGet: { path: /varz, port: monitor }, periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 3 }
  readinessProbe: { httpGet: { path: /varz, port: monitor }, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3 }
