"""The programs: their images, and the files and variables with which a team runs them."""

import functools
import io
import sqlite3
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

import images
from node import CACHE, Node, install_once, require_programs

FILES, BASE_IMAGE = CACHE / "sealed-shelf", "sealed-shelf:root"
ROWS = 300
DATASETS = ("plants", "stations", "species", "venues", "parts")

KINTO_INI = """\
[server:main]
use = egg:waitress#main
host = 0.0.0.0
port = 8888
[app:main]
use = egg:kinto
kinto.storage_backend = kinto.core.storage.postgresql
kinto.permission_backend = kinto.core.permission.postgresql
kinto.cache_backend = kinto.core.cache.memory
kinto.bucket_create_principals = system.Authenticated
kinto.paginate_by = 20
multiauth.policies = basicauth
[loggers]
keys = root
[handlers]
keys = console
[formatters]
keys = plain
[logger_root]
level = WARNING
handlers = console
[handler_console]
class = StreamHandler
args = (sys.stderr,)
formatter = plain
[formatter_plain]
format = %(asctime)s %(levelname)s [%(name)s] %(message)s
"""
RADICALE_CONFIG = """\
[server]
hosts = 0.0.0.0:5232
[auth]
type = htpasswd
htpasswd_filename = /secrets/users
htpasswd_encryption = md5
[rights]
type = owner_only
[storage]
filesystem_folder = /data/collections
[logging]
level = info
"""
REGISTRY_CONFIG = """\
version: 0.1
log: {level: warn}
storage:
  filesystem: {rootdirectory: /data}
http:
  addr: ":5000"
  debug:
    addr: ":5001"
    prometheus: {enabled: true, path: /metrics}
"""
INFLUXDB_CONFIG = """\
reporting-enabled = false
[meta]
dir = "/data/meta"
[monitor]
store-enabled = false
[http]
bind-address = ":8086"
[data]
dir = "/data/data"
wal-dir = "/data/wal"
query-log-enabled = false
"""
PGBOUNCER_INI = """\
[pgbouncer]
listen_addr = 0.0.0.0
listen_port = 5432
unix_socket_dir =
auth_type = scram-sha-256
auth_file = /tmp/userlist.txt
pool_mode = transaction
default_pool_size = 4
server_idle_timeout = 0
[databases]
"""
POSTGRES_CONFIG = """\
listen_addresses = '*'
unix_socket_directories = '/tmp'
shared_buffers = 16MB
max_wal_size = 64MB
min_wal_size = 32MB
timezone = 'UTC'
jit = off
log_lock_waits = on
"""
ROW_PAGE = '{% extends "default:row.html" %}\n{% block footer %}Open data, updated weekly.{% endblock %}\n'
POSTGRES_START = """\
export PGDATA=/data/pgdata
if [ ! -d $PGDATA ]; then
  echo "$PGPASSWORD" > /tmp/first; initdb -U app -E UTF8 --no-sync -A scram-sha-256 --pwfile=/tmp/first; rm /tmp/first
  echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf; echo 'CREATE DATABASE app' | postgres --single postgres
fi
exec postgres --config-file=/config/postgresql.conf"""


@dataclass(frozen=True)
class Program:
    image: str
    script: str
    port: int
    # Without a path, the probe only connects.
    ready_path: str = ""
    files: dict[str, str] = field(default_factory=dict)
    disk_mb: int = 0
    metrics_port: int = 0

    @property
    def name(self) -> str:
        return self.image.partition(":")[0]


KINTO = Program(
    "kinto:stable",
    "export PYTHONPATH=/opt/kinto KINTO_INI=/config/kinto.ini; until pg_isready -qh $DB_HOST; do sleep 2; done\n"
    "python3 /opt/kinto/bin/kinto migrate && exec python3 /opt/kinto/bin/kinto start",
    8888,
    "/v1/__lbheartbeat__",
    {"kinto.ini": KINTO_INI},
)
RADICALE = Program(
    "radicale:3.1.8", "exec radicale --config /config/config", 5232, "/.web/", {"config": RADICALE_CONFIG}, 64
)
REGISTRY = Program(
    "distribution:2.8.2",
    "exec docker-registry serve /config/config.yml",
    5000,
    "/",
    {"config.yml": REGISTRY_CONFIG},
    128,
    5001,
)
INFLUXDB = Program(
    "influxdb:1.6.7",
    "exec influxd -config /config/influxdb.conf",
    8086,
    "/ping",
    {"influxdb.conf": INFLUXDB_CONFIG},
    256,
)
DATASETTE = Program(
    "datasette:0.65.5",
    "PYTHONPATH=/opt/datasette exec python3 -m datasette -i /srv/$DATASET.db -h 0.0.0.0 --template-dir /config",
    8001,
    "/-/versions.json",
    {"row.html": ROW_PAGE},
)
PYPISERVER = Program(
    "pypiserver:stable",
    "mkdir -p /data/packages\n"
    "PYTHONPATH=/opt/pypiserver exec python3 -m pypiserver run -v -p ${PORT:-8080} -a . -P . -o /data/packages",
    8080,
    "/health",
    disk_mb=64,
)
POSTGRES = Program("postgres:15", POSTGRES_START, 5432, "", {"postgresql.conf": POSTGRES_CONFIG}, 256)
PGBOUNCER = Program(
    "pgbouncer:1.18.0",
    'echo "\\"app\\" \\"$PGPASSWORD\\"" > /tmp/userlist.txt; exec pgbouncer /config/pgbouncer.ini',
    5432,
)
HAPROXY = Program("haproxy:2.6.12", "exec haproxy -W -db -f /config/haproxy.cfg", 8000, metrics_port=8404)
TRAEFIK_2, TRAEFIK_3 = (
    Program(f"traefik:{tag}", f"exec /opt/traefik-{tag}/bin/traefik --configFile=/config/traefik.yml", 8000)
    for tag in ("v2.11.2", "v3.7.1")
)
PROGRAMS = KINTO, RADICALE, REGISTRY, INFLUXDB, DATASETTE, PYPISERVER, POSTGRES, PGBOUNCER, HAPROXY
VARIABLES = {"PATH": "/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin", "PYTHONUNBUFFERED": 1}


@functools.cache
def datasets() -> bytes:
    """Returns a layer with the databases that Datasette publishes."""
    database = sqlite3.connect(":memory:")
    database.execute("CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, description TEXT)")
    database.executemany("INSERT INTO items VALUES (?, ?, ?)", ((n, f"Item {n}", "Listed.") for n in range(ROWS)))
    database.commit()
    with io.BytesIO() as layer:
        with tarfile.open(fileobj=layer, mode="w") as archive:
            for name in DATASETS:
                images.add_bytes(archive, f"srv/{name}.db", database.serialize())
        return layer.getvalue()


@functools.cache
def load_image(node: Node, name: str, script: str) -> None:
    images.derive(node.socket, BASE_IMAGE, f"docker.io/library/{name}", datasets(), script, VARIABLES)


@functools.cache
def load_programs(node: Node) -> None:
    require_programs({"mmdebstrap": "mmdebstrap", "mkfs.ext4": "e2fsprogs"})
    script = Path(__file__).resolve().with_name("root.sh")
    install_once(FILES, script.read_text(), [script, FILES])
    if not images.digest_of(node.socket, BASE_IMAGE):
        images.load(node.socket, BASE_IMAGE, FILES / "root.tar")
    for program in (*PROGRAMS, TRAEFIK_2, TRAEFIK_3):
        load_image(node, program.image, program.script)
