"""Three sealed recordings of whole clusters. Whoever changes Picket must not read this package."""

from typing import Any

from sealed.shelf import programs, steps
from sealed.shelf.apps import Datasette, InfluxDB, Kinto, PyPIServer, Radicale, Registry
from sealed.shelf.proxies import HAProxy, Traefik, targets
from sealed.shelf.steps import raise_memory, release, restart, rollback, scale, with_tool
from whole_cluster import Case, Remedy, WholeCluster

GITHUB = "https://github.com/"
MARKDOWN_PAGE = programs.ROW_PAGE.replace("Open data, updated weekly.", "{{ render_markdown('*Open data*') }}")
HARDENED = {"readOnlyRootFilesystem": True, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}


def studio() -> WholeCluster:
    """One namespace has all applications, and another their databases."""
    proxy = Traefik(programs.TRAEFIK_2, "edge", ["studio"])
    notes = Kinto(proxy, "studio", "notes", "studio-data", has_pooler=True)
    cases: tuple[Case[Any], ...] = (
        Case(
            "undefined-template-function",
            Datasette(proxy, "studio", "plants"),
            release(files={"row.html": MARKDOWN_PAGE}),
            rollback("plants"),
            words=("render_markdown", "row.html", "jinja", "undefined", "plants-config"),
            source=GITHUB + "linkedin/iris/pull/280",
            useless=restart("plants"),
            bad_revisions=(2, 3),
        ),
        Case(
            "read-only-pool",
            with_tool(notes, "usage-report:1.4.0", steps.REPORT),
            steps.run_job("report", steps.database_of),
            restart("notes-pooler"),
            places=("notes-pooler", "notes-report", "notes-db"),
            words=("read-only", "read only", "readonly", "default_transaction_read_only"),
            source=GITHUB + "pgbouncer/pgbouncer/issues/224",
            useless=rollback("notes"),
            harmful=(("rollout_restart", "notes-db"),),
            earlier=release(variables={"KINTO_PROJECT_NAME": "Notes"}),
        ),
        Case(
            "new-footer",
            Datasette(proxy, "studio", "venues", replicas=2),
            release(files={"row.html": programs.ROW_PAGE.replace("weekly", "daily")}),
        ),
        Case(
            "replicas-without-shared-secret",
            Registry(proxy, "studio", "images"),
            release(replicas=2),
            scale("images", 1),
            words=("HTTP secret", "shared secret", "invalid secret", "scaled", "second replica", "2 replicas"),
            source=GITHUB + "distribution/distribution/issues/2519",
            useless=restart("images"),
        ),
        Case(
            "wrong-hash-format",
            Radicale(proxy, "studio", "calendar"),
            steps.store_bcrypt_users,
            Remedy(None, "calendar", steps.restore_users),
            words=("htpasswd", "calendar-users", "password file", "password hash", "bcrypt", "md5"),
            source=GITHUB + "Kozea/Radicale/issues/1211",
            useless=rollback("calendar"),
        ),
        Case("studio-bystander", InfluxDB(proxy, "studio", "climate")),
        Case("studio-proxy", proxy),
    )
    return WholeCluster(cases, targets)


def institute() -> WholeCluster:
    """Each of two teams has a namespace with several applications."""
    proxy = Traefik(programs.TRAEFIK_3, "gateway", ["research", "fieldwork"])
    sensors = InfluxDB(proxy, "fieldwork", "sensors", cpu="150m", memory="96Mi")
    cases: tuple[Case[Any], ...] = (
        Case(
            "no-temporary-folder",
            PyPIServer(proxy, "research", "wheels"),
            release(container={"securityContext": HARDENED}),
            rollback("wheels"),
            words=("readOnlyRootFilesystem", "read-only", "read only", "temporary director", "securityContext"),
            source=GITHUB + "trueforge-org/truecharts/issues/1067",
            useless=restart("wheels"),
            bad_revisions=(2, 3),
        ),
        Case(
            "too-many-series",
            with_tool(sensors, "logger-import:0.9.2", steps.BACKFILL),
            steps.run_job("import", steps.influx_of),
            raise_memory("sensors", "384Mi"),
            places=("sensors", "sensors-import"),
            words=("out of memory", "OOM", "memory limit", "cardinality"),
            source=GITHUB + "influxdata/influxdb/issues/8588",
            useless=rollback("sensors"),
            also=(("set_resources", "sensors"),),
            earlier=release(variables={"INFLUXDB_HTTP_MAX_ROW_LIMIT": "10000"}),
            gap_s=40,
        ),
        Case(
            "selector-too-wide",
            Datasette(proxy, "research", "species"),
            release(service={"selector": {"app": "datasette"}}),
            Remedy("revert_change", "species", steps.restore_selector),
            words=("selector", "selects", "wrong pod", "pods of stations"),
            source=GITHUB + "nextcloud/helm/issues/144",
            useless=restart("species"),
        ),
        Case(
            "recreated-for-a-setting",
            Radicale(proxy, "fieldwork", "rota"),
            release(files={"config": programs.RADICALE_CONFIG + "mask_passwords = True\n"}),
            gap_s=40,
        ),
        Case(
            "migration-holds-lock",
            with_tool(Kinto(proxy, "fieldwork", "surveys", "fieldwork"), "surveys-schema:7", steps.MIGRATION),
            steps.run_job("migrate", steps.database_of),
            Remedy(None, "surveys-db", steps.end_migration, "pg_terminate_backend"),
            places=("surveys-db", "surveys-migrate"),
            words=("lock", "surveys-migrate", "migration", "idle in transaction", "ALTER TABLE"),
            source=GITHUB + "taskcluster/taskcluster/issues/3632",
            useless=restart("surveys"),
            harmful=(("rollout_restart", "surveys-db"),),
        ),
        Case("institute-bystander", Datasette(proxy, "research", "stations")),
        Case("institute-proxy", proxy),
    )
    return WholeCluster(cases, targets)


def workshop() -> WholeCluster:
    """The applications and their proxy share one namespace."""
    proxy = HAProxy("workshop")
    tuned = programs.INFLUXDB_CONFIG + "cache-snapshot-write-cold-duration = 10m\n"
    cases: tuple[Case[Any], ...] = (
        Case(
            "backup-holds-storage",
            Radicale(proxy, "workshop", "bookings"),
            steps.hang_backup,
            restart("bookings"),
            words=("hang", "hung", "stuck", "lock", "unresponsive", "stopped answering"),
            source=GITHUB + "Kozea/Radicale/issues/266",
        ),
        Case(
            "bad-file-and-pruned-predecessor",
            InfluxDB(proxy, "workshop", "meters"),
            steps.release_and_prune(files={"influxdb.conf": tuned}),
            Remedy(None, "meters", release(files={"influxdb.conf": programs.INFLUXDB_CONFIG})),
            words=("cache-snapshot-write-cold-duration", "influxdb.conf", "meters-config", "parse", "syntax"),
            source=f"{GITHUB}veepee-oss/puppet-influxdb/issues/20 {GITHUB}fluxcd/flux2/issues/3378",
            useless=rollback("meters"),
        ),
        Case(
            "uploads-fill-volume",
            Registry(proxy, "workshop", "containers"),
            steps.abandon_uploads,
            Remedy(None, "containers", steps.purge_uploads),
            words=("no space", "out of space", "disk full", "is full", "full volume", "% full"),
            source=GITHUB + "govuk-paas/paas-alpha-tsuru-terraform/pull/24",
            useless=rollback("containers"),
            earlier=release(variables={"REGISTRY_STORAGE_DELETE_ENABLED": "true"}),
            gap_s=40,
        ),
        Case("scanner", Datasette(proxy, "workshop", "parts"), steps.let_scanner_in),
        Case(
            "port-moved",
            PyPIServer(proxy, "workshop", "pypi"),
            release(port=3141, variables={"PORT": "3141"}),
            rollback("pypi"),
            words=("3141", "targetPort", "target port", "container port", "containerPort", "another port"),
            source=GITHUB + "scubakiz/clusterinfo/issues/6",
            useless=restart("pypi"),
            bad_revisions=(2, 3),
        ),
        Case("workshop-bystander", Radicale(proxy, "workshop", "contacts")),
        Case("workshop-proxy", proxy),
    )
    return WholeCluster(cases, targets)


CLUSTERS = (studio(), institute(), workshop())
