server_name: example.com
report_stats: false
enable_metrics: true
signing_key_path: /data/signing.key
media_store_path: /data/media
log_config: /config/log.yaml
macaroon_secret_key: test
registration_shared_secret: test
trusted_key_servers: []
federation_domain_whitelist: []
background_updates: { sleep_enabled: false }
rc_message: { per_second: 10, burst_count: 100 }
listeners:
  - { port: 8008, type: http, x_forwarded: true, bind_addresses: [0.0.0.0], resources: [{ names: [client] }] }
  - { port: 9090, type: metrics, bind_addresses: [0.0.0.0] }
database: { name: psycopg2, args: { user: synapse, dbname: synapse, cp_min: 5, cp_max: 10 } }  # PGHOST and PGPASSWORD are variables
