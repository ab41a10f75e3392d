# Values that turn on every part of the chart, on top of values-ha.yaml.
writes: { enabled: true }
model: { name: claude-sonnet-5-6 }
cluster: { name: eu-1 }
store: { url: "postgresql://picket@db/picket", existingSecret: db }
hub: { address: "hub.example:443", service: { type: NodePort, port: 443, nodePort: 30443 } }
dashboard: { url: "https://picket.example" }
ingress: { enabled: true, tlsSecret: tls }
httpRoute: { enabled: true, parentRefs: [{ name: edge }] }
serviceMonitor: { enabled: true, labels: { release: stack } }
prometheusRule: { enabled: true }
persistence: { keep: false }
backup: { existingClaim: backups }
restore: { from: /backups/latest.backup }
notifier: { channels: { teams: { webhook: "https://teams.example/hook" } } }
config: { mesh: { nats: { telemetry_max_bytes: 1073741824 } } }
roleBindings: [{ subject: "group:sre", role: approver, scope: { clusters: [eu-1] } }]
policy:
  limits:
    cooldown: 7m
    max_open_actions: 3
