"""What the images start. /config is a pod's ConfigMap, /data its volume, and /tmp an emptyDir."""

from dataclasses import dataclass

VARIABLES = {
    "PATH": "/usr/local/bin:/usr/lib/postgresql/15/bin:/usr/bin:/usr/sbin",
    "LANG": "C.UTF-8",
    "HOME": "/tmp",
    "RAILS_ENV": "production",
    "MW_CONFIG_FILE": "/config/LocalSettings.php",
}
PHP = "exec php-fpm8.2 -y /config/php-fpm.conf"
SYNAPSE = "cd /data; PGHOST=$DB_HOST PGPASSWORD=$DB_PASSWORD PYTHONPATH=/opt/synapse-$TAG exec python3 -m"
# An image has the script of its NAME:TAG, or else that of its name.
SCRIPTS = {
    "traefik": 'exec /opt/traefik-${TAG#v}/bin/traefik "$0" "$@"',
    "nginx": "exec nginx -e stderr -c /config/nginx.conf",
    # This build lacks a module that the configuration needs.
    "nginx:1.22.1-r2": "exec nginx -e stderr -c /config/nginx.conf -g 'load_module modules/ngx_http_geoip2_module.so;'",
    "wordpress": PHP,
    "mediawiki": PHP,
    "mediawiki:1.39.17-r1": "cp -rL /etc/php/8.2/fpm/conf.d /tmp/; rm /tmp/conf.d/*intl.ini\n"
    f"PHP_INI_SCAN_DIR=/tmp/conf.d {PHP}",
    "redmine": "cd /usr/share/redmine; exec bin/rails server -u puma -b 0.0.0.0 --log-to-stdout",
    "synapse": f"{SYNAPSE} synapse.app.homeserver -c /config/homeserver.yaml",
    "gitea": "cat /config/app.ini > /tmp/app.ini; exec /opt/gitea-$TAG/bin/gitea web -c /tmp/app.ini",
    "verdaccio": "exec /opt/node/bin/node /opt/verdaccio/node_modules/.bin/verdaccio -c /config/verdaccio.yaml"
    " -l 0.0.0.0:4873",
    "postgresql": "exec postgres -D /data/pg",
    "postgresql:16": "exec /opt/postgresql-16/bin/postgres -D /data/pg",
    "mariadb": "exec mariadbd --defaults-file=/config/my.cnf",
    "postgres-exporter": "DATA_SOURCE_NAME='postgresql://postgres@127.0.0.1/postgres?sslmode=disable'"
    " exec prometheus-postgres-exporter",
    "mysqld-exporter": "DATA_SOURCE_NAME='root@(127.0.0.1:3306)/' exec prometheus-mysqld-exporter",
}
OLD_SYNAPSE = "v1.98.0"
PASSWORD = "from-the-first-install"


def script_of(image: str) -> str:
    name, tag = image.split(":")
    return f"TAG={tag}; {SCRIPTS.get(image) or SCRIPTS[name]}"


@dataclass(frozen=True)
class Probe:
    # A path, a command, or `None` for TCP.
    what: str | list[str] | None
    delay_s: int
    period_s: int
    timeout_s: int
    failures: int


@dataclass(frozen=True)
class Program:
    """The defaults of a program's usual chart."""

    tag: str
    port: int
    liveness: Probe
    readiness: Probe
    # Files of `config`. With nginx.conf, a sidecar serves the requests.
    files: str = ""
    database: str | None = None
    strategy: str = "Recreate"
    # The image and the port of a sidecar.
    exporter: tuple[str, int] | None = None
    # The port and the path of the program's own metrics.
    metrics: tuple[int, str] | None = None
    # The name and the script of a Job that Helm runs before each upgrade.
    hook: tuple[str, str] | None = None


PG_ISREADY = ["pg_isready", "-h", "127.0.0.1", "-U", "postgres"]
MARIADB_STATUS = ["mariadb-admin", "status", "-uroot", "-h127.0.0.1"]
PROGRAMS = {
    "wordpress": Program(
        "6.1.17-r0",
        8080,
        Probe(None, 120, 10, 5, 6),
        Probe("/wp-login.php", 30, 10, 5, 6),
        "wp-config.php php-fpm.conf nginx.conf",
        "mariadb",
        "RollingUpdate",
    ),
    "mediawiki": Program(
        "1.39.17-r0",
        8080,
        Probe(None, 120, 10, 5, 6),
        Probe("/index.php", 30, 10, 5, 6),
        "LocalSettings.php php-fpm.conf nginx.conf",
        "mariadb",
    ),
    "redmine": Program(
        "5.0.4", 3000, Probe(None, 300, 10, 5, 6), Probe("/", 5, 10, 5, 6), "database.yml", "postgresql"
    ),
    "synapse": Program(
        "v1.163.2",
        8008,
        Probe("/health", 120, 10, 1, 3),
        Probe("/health", 0, 10, 1, 3),
        "homeserver.yaml log.yaml",
        "postgresql",
        "RollingUpdate",
        metrics=(9090, "/_synapse/metrics"),
        hook=(
            "migrate",
            f"{SYNAPSE} synapse._scripts.update_synapse_database --database-config /config/homeserver.yaml",
        ),
    ),
    "gitea": Program(
        "1.25.4",
        3000,
        Probe(None, 200, 10, 1, 10),
        Probe(None, 5, 10, 1, 3),
        "app.ini",
        metrics=(3000, "/metrics"),
        hook=("backup", "cp -v /data/gitea.db /data/gitea.db.bak"),
    ),
    "verdaccio": Program(
        "6.8.0", 4873, Probe("/-/ping", 60, 10, 1, 3), Probe("/-/ping", 0, 10, 1, 3), "verdaccio.yaml"
    ),
    "postgresql": Program(
        "15",
        5432,
        Probe(PG_ISREADY, 30, 30, 5, 2),
        Probe(PG_ISREADY, 5, 30, 5, 2),
        exporter=("postgres-exporter:0.11", 9187),
    ),
    "mariadb": Program(
        "10.11",
        3306,
        Probe(MARIADB_STATUS, 120, 30, 5, 2),
        Probe(MARIADB_STATUS, 5, 30, 5, 2),
        "my.cnf",
        exporter=("mysqld-exporter:0.14", 9104),
    ),
}
