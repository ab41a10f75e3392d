"""The programs that the workloads of a fault can run, and their images."""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

import images
from node import CACHE, ENVIRONMENT, PROGRAMS, Failure, Node, install_from_conda, install_once, require_programs
from workloads import PORT

NPM_PACKAGES = (
    "express@5.3.0",
    "express-prom-bundle@8.0.0",
    "prom-client@15.1.3",
    "pg@8.23.1",
    "@opentelemetry/sdk-node@0.303.0",
    "@opentelemetry/instrumentation-http@0.303.0",
    "@opentelemetry/instrumentation-express@0.75.0",
    "@opentelemetry/instrumentation-pg@0.80.0",
)
RUST_APPLICATION = "picket-test-application"
PSQL = "psql -v ON_ERROR_STOP=1 -h /tmp -U postgres"
MARIADB = "mariadb --socket /tmp/socket -u root"
REDIS_CLI = 'redis-cli ${PASSWORD:+-a "$PASSWORD"}'
TABLES = """CREATE TABLE items (id int PRIMARY KEY, name varchar(40), price int);
    CREATE TABLE orders (id serial PRIMARY KEY, item int); INSERT INTO items VALUES (7, 'item 17', 250)"""


@dataclass(frozen=True)
class Program:
    # The scripts of servers pass the variable ARGUMENTS on. Those of proxies put it into their configuration.
    script: str
    port: int = PORT
    url: str = f"http://{{}}:{PORT}"
    # The script of a sidecar.
    exporter: str = ""
    metrics_port: int | None = None
    # Writes the data that must survive, and succeeds while it is there.
    seed: str = ""
    has_data: str = ""
    memory_limit: str = "200Mi"


PYTHON = "exec python3 -uc 'from shop.server import main; main()'"
APPLICATIONS = {
    "service": Program(PYTHON),
    "node": Program("exec node $ARGUMENTS /app/shop/server.js"),
    "rust": Program(f"exec {RUST_APPLICATION}"),
}
ALL = APPLICATIONS | {
    "postgres": Program(
        """[ -d /data/pg ] || { initdb -D /data/pg -U postgres --auth-local trust --no-sync --wal-segsize 1 > /dev/null
        printf 'local all all trust\\nhost all postgres 127.0.0.1/32 trust\\nhost all all all md5\\n' \\
            > /data/pg/pg_hba.conf; }
        exec postgres -D /data/pg -k /tmp -h 0.0.0.0 -c shared_buffers=16MB -c fsync=off -c jit=off \\
            -c password_encryption=md5 $ARGUMENTS""",
        5432,
        "postgresql://app@{}:5432/postgres",
        "DATA_SOURCE_NAME=postgresql://postgres@127.0.0.1/postgres?sslmode=disable exec prometheus-postgres-exporter",
        9187,
        f"""{PSQL} -c "CREATE USER app PASSWORD '$PASSWORD'; GRANT ALL ON SCHEMA public TO app; SET ROLE app;
        {TABLES}" """,
        f"{PSQL} -c 'SELECT name FROM items' | grep 'item 17'",
    ),
    "mariadb": Program(
        """set -- --no-defaults --datadir=/data/db --innodb-buffer-pool-size=16M --innodb-log-file-size=8M \\
            --innodb-flush-log-at-trx-commit=0 --innodb-use-native-aio=0 --aria-pagecache-buffer-size=4M \\
            --key-buffer-size=1M --debug-no-sync
        [ -d /data/db ] || { mkdir /data/db; cd /usr/share/mysql
            printf '%s;\\n' 'CREATE DATABASE mysql' 'USE mysql' 'SET @auth_root_socket=NULL' |
            cat - mysql_system_tables.sql mysql_system_tables_data.sql | mariadbd "$@" --bootstrap; }
        exec mariadbd "$@" --socket=/tmp/socket --skip-name-resolve --log-warnings=1 --host-cache-size=0 $ARGUMENTS""",
        3306,
        "mysql://app@{}:3306/shop",
        "DATA_SOURCE_NAME='root@(127.0.0.1:3306)/' exec prometheus-mysqld-exporter",
        9104,
        f"""{MARIADB} -e "CREATE DATABASE shop; GRANT ALL ON shop.* TO app IDENTIFIED BY '$PASSWORD'; USE shop;
        {TABLES}" """,
        f"{MARIADB} -e 'SELECT name FROM shop.items' | grep 'item 17'",
        "400Mi",
    ),
    "redis": Program(
        """mkdir -p /data
        exec redis-server --dir /data --save '3600 1' --hz 2 --protected-mode no \\
            --requirepass "$PASSWORD" $ARGUMENTS""",
        6379,
        "redis://{}:6379",
        "REDIS_PASSWORD=$PASSWORD exec prometheus-redis-exporter --check-single-keys=celery",
        9121,
        f"{REDIS_CLI} set cart:1 'item 17' && {REDIS_CLI} save",
        f"{REDIS_CLI} get cart:1 | grep 'item 17'",
    ),
    "rabbitmq": Program(
        """export RABBITMQ_NODENAME=rabbit@localhost RABBITMQ_MNESIA_BASE=/data/queues RABBITMQ_LOGS=- \\
            RABBITMQ_CONFIG_FILE=/data/rabbitmq.conf RABBITMQ_ENABLED_PLUGINS_FILE=/data/plugins RABBITMQ_LOG_BASE=/tmp
        [ -f /data/plugins ] || { echo '[rabbitmq_prometheus].' > /data/plugins
            printf 'loopback_users = none\\nprometheus.return_per_object_metrics = true\\n' > /data/rabbitmq.conf; }
        ERL_FLAGS='+S 1:1 +sbwt none' exec /usr/lib/rabbitmq/lib/*/sbin/rabbitmq-server""",
        5672,
        "amqp://{}:5672",
        metrics_port=15692,
        memory_limit="600Mi",
    ),
    "nginx": Program(
        """echo "daemon off; user nobody nobody; pid /tmp/pid; events {} http { access_log /dev/stdout; $ARGUMENTS
        server { listen 8080; location / { proxy_pass $(eval echo \\$$CALLS); }
        location /stub_status { stub_status; access_log off; } } }" > /tmp/nginx.conf
        mkdir -p /var/lib/nginx; exec nginx -e stderr -c /tmp/nginx.conf""",
        exporter="exec prometheus-nginx-exporter -nginx.retries 30 -nginx.retry-interval 1s",
        metrics_port=9113,
    ),
    "haproxy": Program(
        """printf '%s\\n' global 'maxconn 500' 'nbthread 1' defaults 'mode http' 'timeout connect 2s' \\
            'timeout client 60s' 'timeout server 3s' 'frontend stats' 'bind :8405' \\
            'http-request use-service prometheus-exporter' 'listen web' 'bind :8080' 'log stdout format raw local0' \\
            'option httplog' 'option dontlognull' 'option dontlog-normal' "$ARGUMENTS" \\
            "server app $(eval echo \\${$CALLS#http://})" > /tmp/haproxy.cfg
        exec haproxy -W -f /tmp/haproxy.cfg""",
        metrics_port=8405,
    ),
    "coredns": Program("exec coredns -conf /etc/coredns/Corefile", 9153),
}


def find(**packages: str) -> list[Path]:
    """Returns programs, given with their Debian packages."""
    names = {name.replace("_", "-"): package for name, package in packages.items()}
    require_programs({name: package or name for name, package in names.items()})
    return [Path(shutil.which(name, path=ENVIRONMENT["PATH"]) or name) for name in names]


def files_of(program: str) -> tuple[list[Path], list[Path]]:
    """Returns the programs and the data of an image."""
    match program:
        case "rust":
            file = (
                Path(shutil.which(os.environ.get("PICKET_BINARY", "picket")) or "picket")
                .resolve()
                .with_name(RUST_APPLICATION)
            )
            if not file.exists():
                raise Failure(f"{file} is missing; run `cargo build`, and set PICKET_BINARY to its `picket`")
            return [file], []
        case "postgres":
            server = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
            if not server:
                raise Failure("PostgreSQL is missing; install it with `apt-get install postgresql`")
            home = server.parent.parent
            data = [home / "lib/plpgsql.so", home / "lib/dict_snowball.so", Path("/usr/share/postgresql", home.name)]
            programs = [server.with_name(name) for name in ("postgres", "initdb", "psql", "pg_dump")]
            return programs + find(prometheus_postgres_exporter=""), [*data, images.UTC]
        case "mariadb":
            programs = find(
                mariadbd="mariadb-server-core", mariadb="mariadb-client-core", prometheus_mysqld_exporter=""
            )
            return programs, [Path("/usr/share/mysql")]
        case "redis":
            return find(redis_server="", redis_cli="redis-server", prometheus_redis_exporter=""), []
        case "rabbitmq":
            erlang, programs = Path("/usr/lib/erlang"), find(erl="rabbitmq-server", escript="rabbitmq-server")
            libraries = images.libraries_of([*erlang.glob("erts-*/bin/*"), *erlang.rglob("*.so")])
            return programs, [erlang, Path("/usr/lib/rabbitmq/lib"), *libraries]
        case "nginx":
            return find(nginx="", prometheus_nginx_exporter=""), []
        case "haproxy":
            return find(haproxy=""), []
    return [PROGRAMS / "bin" / program], []


def image_of(program: str) -> str:
    return f"{program}-base:local"


def load_image(node: Node, program: str, sdk: Path) -> None:
    """Loads a program's image unless the node has it."""
    if images.digest_of(node.socket, name := image_of(program)):
        return
    if program == "service":
        images.load_python(node.socket, name, None, sdk)
    elif program == "node":
        home, modules = CACHE / "nodejs", CACHE / "node-packages"
        install_from_conda(home, ["nodejs=26"])
        npm: list[str | Path] = [home / "bin/node", home / "bin/npm", "install", "--ignore-scripts", "--prefix"]
        install_once(modules, " ".join(NPM_PACKAGES), [*npm, modules, *NPM_PACKAGES])
        moved = {home: "/usr/local", modules: "/app"}
        images.load_with_shell(node.socket, name, [home / "bin/node"], [modules / "node_modules"], moved)
    else:
        images.load_with_shell(node.socket, name, *files_of(program))
