# Configuration for the roles in compose.yaml. Unset keys have safe defaults: every agent starts in Observe.
mesh:
  pki_dir: /etc/picket/pki
  data_dir: /var/lib/picket
  nats_url: nats://nats:4222
  nats: { user: picket, password_file: /var/lib/picket/nats.password }
  coordinators: { 1: "coordinator-1:7000", 2: "coordinator-2:7000", 3: "coordinator-3:7000" }
  otlp_grpc_listen: 0.0.0.0:4317
  otlp_http_listen: 0.0.0.0:4318
  dashboard_listen: 0.0.0.0:8080
  dashboard_hosts: ["localhost:8080", "127.0.0.1:8080"]
  separate_roles: [notifier, recorder]
  clusters:
    - name: main
      api_url: https://kubernetes.example:6443
      api_ca_file: /etc/picket/secrets/main-ca.pem
      read_token_file: /etc/picket/secrets/main-read.token
      write_token_file: /etc/picket/secrets/main-write.token
      ingest_token_file: /etc/picket/secrets/main-ingest.token
      read_logs: true # docs/guides/logs.md
# To let a model investigate, put its key into deploy/secrets/model.key (docs/guides/models.md):
# diagnostics:
#   llm_provider: anthropic
#   model: claude-sonnet-5-6
#   models: { anthropic: { api_key_file: /etc/picket/secrets/model.key } }
# To share a lock with other automation, in addition to the coordinator's leases (docs/guides/locks.md):
# orchestration:
#   distributed_locks:
#     provider: etcd
#     etcd: { endpoints: ["http://etcd:2379"] }
