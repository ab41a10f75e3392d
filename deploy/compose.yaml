# A minimal mesh for one real cluster called `main`. Before the first start:
#   picket pki init deploy/pki --clusters main --hosts coordinator-1,coordinator-2,coordinator-3
#   put the cluster's tokens into deploy/secrets/ and its API's address into deploy/picket.yaml
#   for name in token token.webhook; do openssl rand -hex 32 > deploy/secrets/main-ingest.$name; done
#   move deploy/pki/ca.key away, and let the image's user read the rest: chown -R 10001 deploy/pki deploy/secrets
# If deploy/pki lacks the certificates of the notifier and the recorder: picket pki issue deploy/pki notifier recorder
# For evaluation only: every role can read both directories. In production, mount only each role's own certificate and token.
name: picket

x-role: &role
  image: picket
  build: { context: .., dockerfile: deploy/Containerfile }
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  volumes: ["./picket.yaml:/etc/picket/picket.yaml:ro", "./pki:/etc/picket/pki:ro", "./secrets:/etc/picket/secrets:ro", "data:/var/lib/picket"]
  depends_on: [nats]

services:
  # Every user of the host can reach a container's address, so NATS needs a password. This makes it once.
  nats-password:
    <<: *role
    restart: "no"
    depends_on: []
    entrypoint: [sh, -ec]
    command:
      - |
        umask 077 && cd /var/lib/picket
        [ -s nats.password ] || head -c 24 /dev/urandom | base32 | tr -d = >nats.password
        echo "authorization { user: picket, password: \"$$(cat nats.password)\" }" >nats.conf
  nats:
    image: docker.io/library/nats:2.14.5
    command: ["-js", "-sd", "/data", "-c", "/picket/nats.conf"]
    volumes: ["nats:/data", "data:/picket:ro"]
    depends_on: { nats-password: { condition: service_completed_successfully } }
  coordinator-1: { <<: *role, command: ["coordinator", "--id", "1"] }
  coordinator-2: { <<: *role, command: ["coordinator", "--id", "2"] }
  coordinator-3: { <<: *role, command: ["coordinator", "--id", "3"] }
  gateway: { <<: *role, command: ["gateway"], ports: ["4317:4317", "4318:4318"] }
  observer: { <<: *role, command: ["observer", "--cluster", "main"] }
  actuator: { <<: *role, command: ["actuator", "--cluster", "main"] }
  agent-sre: { <<: *role, command: ["agent", "--kind", "sre"] }
  agent-finops: { <<: *role, command: ["agent", "--kind", "finops"] }
  agent-secops: { <<: *role, command: ["agent", "--kind", "secops"] }
  recorder: { <<: *role, command: ["recorder"] }
  # Sends nothing until picket.yaml names a channel (docs/guides/chatops.md).
  notifier: { <<: *role, command: ["notifier"] }
  # Sign-in is off, so the dashboard is published only on the host's loopback address. To turn it on, see docs/guides/operations.md.
  # It opens with this link: docker compose exec dashboard cat /var/lib/picket/dashboard/link
  dashboard: { <<: *role, command: ["dashboard"], ports: ["127.0.0.1:8080:8080"] }

volumes:
  nats:
  data:
