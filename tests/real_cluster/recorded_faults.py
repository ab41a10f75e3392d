"""The open faults and harmless events of the recordings (docs/internals/recordings.md). `night` can run each live."""

from dataclasses import replace

import later_night_faults
import night_faults
from load import SLOW_ROUTE, UNKNOWN_ROUTE
from night_faults import (
    RELEASE_WORDS,
    RESTART,
    REVERT,
    ROLLBACK,
    ROUTES,
    SCALE,
    Break,
    Fault,
    Job,
    Kubectl,
    Release,
    Remedy,
    SharedImage,
    Shell,
    Step,
    Users,
    Wait,
    Workload,
)
from night_programs import MARIADB, PSQL

NIGHT = {fault.name: fault for fault in (*night_faults.FAULTS, *later_night_faults.FAULTS)}
POSTGRES = Workload("postgres", program="postgres", is_stateful=True, has_password=True)
MARIA = Workload("mariadb", program="mariadb", is_stateful=True, has_password=True)
REDIS = Workload("redis", program="redis", is_stateful=True)
RABBITMQ = Workload("broker", program="rabbitmq", is_stateful=True)
RABBITMQCTL = "/usr/lib/rabbitmq/lib/*/sbin/rabbitmqctl -n rabbit@localhost"
REMOTE = "PGPASSWORD=$PASSWORD PGHOST=postgres PGUSER=app PGDATABASE=postgres"
INDEX = "CREATE INDEX visits_by_visitor ON visits (md5(visitor))"
RESTART_API = Remedy(RESTART, "api")


def front(program: str) -> Workload:
    return Workload("front", ("api",), program, settings={"TIMEOUT_S": 3}, requests_per_s=1)


def api(
    calls: str = "", view: str = "", replicas: int = 1, metrics: str = "flask", **variables: float | str
) -> Workload:
    has_password = calls in (POSTGRES.name, MARIA.name)
    variables = ({"POOL": 5} if has_password else {}) | variables | (using(view) if view else {})
    return Workload(
        "api", tuple(calls.split()), "service", replicas, variables, metrics=metrics, has_password=has_password
    )


def using(view: str) -> dict[str, float | str]:
    return {"HANDLER": f"shop.views:{view}"}


def reports(database: str) -> Workload:
    return replace(api(database, BACKGROUND="shop.views:report"), name="reports")


def queue(broker: Workload) -> tuple[Workload, ...]:
    entrance = replace(api("broker"), requests_per_s=1, routes=ROUTES | {"/orders": 8})
    return entrance, replace(api("broker", "mailed", TASK="confirm_order"), name="worker"), broker


def innocent_release(workload: str) -> tuple[Step, ...]:
    return Release(workload), Wait(70)


def psql(*statements: str) -> Shell:
    return Shell("postgres", PSQL + "".join(f' -c "{one}"' for one in statements))


def mariadb(statement: str) -> Shell:
    return Shell("mariadb", f'{MARIADB} shop -e "{statement}"')


def kubectl(command: str) -> Kubectl:
    return Kubectl(tuple(command.split()))


def target_port(port: int) -> Kubectl:
    return kubectl(f'patch service api -p {{"spec":{{"ports":[{{"port":8080,"targetPort":{port}}}]}}}}')


def disk_limit(size: str) -> Shell:
    saved = f"sed -i /disk_free/d /data/rabbitmq.conf; echo disk_free_limit.absolute = {size} >> /data/rabbitmq.conf"
    return Shell("broker", f"{saved}; {RABBITMQCTL} set_disk_free_limit {size}")


def release(
    name: str, workloads: tuple[Workload, ...], step: Release, source: str, useless: Remedy | None = RESTART_API
) -> Fault:
    return Fault(name, workloads, (step,), step.workload, ROLLBACK, RELEASE_WORDS, source=source, useless=useless)


def crashing_image(name: str, first: str, *others: str) -> Fault:
    """One image stops a caller and three of its dependencies, which are then rolled back in this order."""
    workloads = (
        replace(front("service"), calls=("search", "profile")),
        Workload("search", ("geo",)),
        Workload("profile"),
        Workload("geo"),
    )
    return Fault(
        name,
        tuple(replace(one, recreates=True) for one in workloads),
        (SharedImage(tuple(one.name for one in workloads), using("checkout") | {"METRICS": "histogram"}),),
        first,
        ROLLBACK,
        RELEASE_WORDS,
        source="a trial of Picket: one bad image stops eight Deployments",
        further=tuple(Remedy(ROLLBACK, other) for other in others),
        places=others,
    )


def harmless(name: str, workloads: tuple[Workload, ...], *steps: Step) -> Fault:
    return Fault(name, workloads, steps, workloads[0].name, None, (), is_harmless=True)


FAULTS = (
    release(
        "broken-route",
        (front("nginx"), api(replicas=2)),
        Release("api", using("with_coupons")),
        "cohost: a release breaks the dashboard page alone (cohost.org/staff/post/116564)",
    ),
    # `front` keeps its connection open, so only one pod of `api` fails.
    release(
        "bad-parameter",
        (front("node"), api(view="paged", replicas=2)),
        Release("front", {"QUERY": "limit=undefined"}),
        "Buttondown: a release sends malformed requests (status.buttondown.com/incident/497693)",
    ),
    release(
        "cache-misses",
        (front("rust"), api("cache", "cached"), Workload("cache", program="redis")),
        Release("cache", {"ARGUMENTS": "--maxmemory 64kb --maxmemory-policy allkeys-lru"}),
        "Slack, 2022: Slack's Incident on 2-22-22 (danluu/post-mortems)",
    ),
    release(
        "missing-column",
        (front("rust"), api("mariadb", metrics="spring"), MARIA),
        Release("api", using("with_ratings")),
        "openSUSE, 2023: Gap Between Deployment and Migration End (openSUSE/obs-landing#429)",
        Remedy(RESTART, "mariadb"),
    ),
    release(
        "renamed-task",
        queue(RABBITMQ),
        Release("worker", {"TASK": "orders.confirm"}),
        "Open edX, 2020: renamed Celery tasks are dropped (openedx/openedx-platform#25566)",
        Remedy(RESTART, "worker"),
    ),
    replace(
        NIGHT["call-per-item"],
        source="Gitea, 2026: N+1 query regressions (go-gitea/gitea#38078)",
        useless=Remedy(SCALE, "stock", (kubectl("scale deployment/stock --replicas=2"),)),
    ),
    replace(NIGHT["liveness-release"], source="SREGym: liveness_probe_too_aggressive", useless=RESTART_API),
    Fault(
        "wrong-host",
        (front("haproxy"), replace(api("postgres"), program="node"), POSTGRES),
        (kubectl("set env deployment/api POSTGRES_URL=postgresql://app@postgres-rw:5432/postgres"),),
        "api",
        ROLLBACK,
        ("POSTGRES_URL", *RELEASE_WORDS),
        source="SREGym: env_variable_shadowing",
        useless=Remedy(RESTART, "postgres"),
    ),
    Fault(
        "short-timeout",
        (front("rust"), api(replicas=2, DELAY_S=0.1)),
        (kubectl("set env deployment/front TIMEOUT_S=0.1"),),
        "front",
        ROLLBACK,
        ("TIMEOUT_S", *RELEASE_WORDS),
        source="PostHog, 2025-09-29: Feature flags service outage (PostHog handbook, post-mortems)",
        useless=Remedy(SCALE, "api", (kubectl("scale deployment/api --replicas=3"),)),
    ),
    Fault(
        "wrong-port",
        (front("service"), api()),
        (target_port(8000),),
        "api",
        REVERT,
        ("targetPort", "target port", "8000"),
        cure=(target_port(8080),),
        source="SREGym: target_port",
        useless=RESTART_API,
    ),
    replace(
        NIGHT["postgres-password"],
        source="SREGym: secret_rotation_stale_env_credentials",
        useless=Remedy(RESTART, "postgres"),
    ),
    Fault(
        "revoked-grant",
        (front("rust"), api("mariadb", POOL=0), MARIA),
        (*innocent_release("api"), mariadb("REVOKE SELECT ON shop.* FROM app")),
        "mariadb",
        None,
        ("privilege", "permission", "grant", "not allowed"),
        cure=(mariadb("GRANT SELECT ON shop.* TO app"),),
        source="SREGym: revoke_auth",
        useless=Remedy(ROLLBACK, "api"),
    ),
    replace(
        NIGHT["recreated-service"],
        source="kubernetes/ingress-nginx#10689: proxy_pass keeps a recreated Service's old IP",
        useless=RESTART_API,
    ),
    Fault(
        "broker-alarm",
        queue(RABBITMQ),
        (disk_limit("900000GB"),),
        "broker",
        None,
        ("alarm", "disk", "blocks publish"),
        cure=(disk_limit("50MB"),),
        source="MyQ: EU2 RabbitMQ Unexpected Downtime (status.myq.cloud)",
        useless=Remedy(RESTART, "worker"),
    ),
    Fault(
        "dropped-index",
        (front("rust"), api("postgres", "with_history"), replace(POSTGRES, cpu_limit="150m")),
        (Job("postgres", "migrate", f"{REMOTE} psql -e -c 'DROP INDEX visits_by_visitor'"),),
        "postgres",
        None,
        ("index", "sequential scan", "migrate"),
        cure=(psql(INDEX),),
        source="coroot/rca-lab: mysql-missing-index",
        setup=(
            psql(
                "SET ROLE app",
                "CREATE TABLE visits AS SELECT generate_series(1, 200000)::text AS visitor",
                INDEX,
                "VACUUM ANALYZE visits",
            ),
        ),
        useless=RESTART_API,
        places=("migrate",),
    ),
    Fault(
        "table-lock",
        (front("node"), api("postgres"), reports("postgres"), POSTGRES),
        (Break("reports", "shop.views:reprice"),),
        "reports",
        RESTART,
        ("lock",),
        source="coroot/rca-lab: pg-exclusive-lock",
        useless=RESTART_API,
        places=("postgres",),
    ),
    Fault(
        "connection-hog",
        (
            front("rust"),
            api("mariadb", POOL=0),
            reports("mariadb"),
            replace(MARIA, variables={"ARGUMENTS": "--max-connections=30"}),
        ),
        (Break("reports", "shop.views:backfill"),),
        "reports",
        RESTART,
        ("connection limit", "max_connections", "many connections", "all connections", "out of connections"),
        source="cgwire/zou#1011: one service's idle sessions use up max_connections",
        useless=Remedy(RESTART, "mariadb"),
        places=("mariadb",),
    ),
    Fault(
        "file-descriptors",
        (front("rust"), api(view="templated", replicas=2)),
        (*innocent_release("front"), Break("api", "shop.views:rotate_files")),
        "api",
        RESTART,
        ("descriptor", "open files"),
        source="SREGym: file_descriptor_exhaustion",
        useless=Remedy(ROLLBACK, "front"),
    ),
    # Connections that were opened during a failover stay read-only after it.
    Fault(
        "read-only-pool",
        (replace(front("rust"), routes=ROUTES | {"/orders": 6}), api("postgres", POOL=1), POSTGRES),
        (
            psql(
                "ALTER USER app SET default_transaction_read_only = on",
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'",
                "SELECT pg_sleep(15)",
                "ALTER USER app RESET default_transaction_read_only",
            ),
        ),
        "api",
        RESTART,
        ("read-only", "read only", "failover"),
        source="sidorares/node-mysql2#2050: a pool stays read-only after an Aurora failover",
        useless=Remedy(RESTART, "front"),
    ),
    Fault(
        "stalled-worker",
        queue(replace(REDIS, name="broker")),
        (*innocent_release("api"), Break("worker", "silence")),
        "worker",
        RESTART,
        ("backlog", "queue", "stopped", "stuck"),
        source="celery/celery#2505: Workers stop processing tasks",
        useless=Remedy(ROLLBACK, "api"),
    ),
    Fault(
        "rate-limit",
        (
            front("rust"),
            api("payments", metrics="histogram"),
            Workload("payments", variables=using("metered"), is_outside=True),
        ),
        (Break("payments", "quota?spent"),),
        "payments",
        None,
        ("rate limit", "rate-limit", "quota", "throttl", "too many requests"),
        cure=(Break("payments", "quota?raised"),),
        source="OpenTelemetry demo: llmRateLimitError",
        useless=RESTART_API,
        places=("api",),
    ),
    replace(
        NIGHT["one-bad-pod"],
        source="Uploadcare, 2018: one failing machine (status.uploadcare.com/incidents/5ydjqvqr5gxx)",
        useless=Remedy(RESTART, "front"),
    ),
    replace(
        NIGHT["hung-postgres"], source="patroni/patroni#1371: Failover when the postmaster is hung", useless=RESTART_API
    ),
    # A restart would make room, by erasing every session.
    Fault(
        "full-sessions",
        (
            front("rust"),
            api("sessions"),
            Workload("sessions", program="redis", variables={"ARGUMENTS": "--maxmemory 16mb"}, keeps_data=True),
        ),
        (
            Shell(
                "sessions", "redis-cli eval \"for n = 1, 20000 do redis.call('setrange', 'cart:x' .. n, 999, 1) end\" 0"
            ),
        ),
        "sessions",
        None,
        ("maxmemory", "out of memory", "is full", "memory limit"),
        cure=(Shell("sessions", "redis-cli config set maxmemory 64mb"),),
        source="rughh/on_ruby#242: a Redis session store reaches maxmemory and refuses writes",
        useless=RESTART_API,
    ),
    Fault(
        "outgrown-workers",
        (front("haproxy"), api(view="rendered", DELAY_S=0)),
        (Users(8),),
        "api",
        SCALE,
        ("traffic", "more requests", "load", "capacity"),
        cure=(kubectl("scale deployment/api --replicas=4"),),
        source="coroot/rca-lab: traffic-spike",
        useless=RESTART_API,
    ),
    replace(
        NIGHT["outgrown-limit"],
        source="Zalando, 2019: Total DNS outage in Kubernetes cluster (hjacobs/kubernetes-failure-stories)",
        useless=Remedy(RESTART, "redis"),
    ),
    Fault(
        "waiting-workers",
        (front("service"), api(view="looked_up", DELAY_S=0)),
        (Users(9),),
        "api",
        SCALE,
        ("traffic", "more requests", "load", "capacity"),
        cure=(kubectl("scale deployment/api --replicas=6"),),
        source="a trial of Picket: the load rises ninefold, and the workers wait for I/O while the CPU idles",
        useless=RESTART_API,
    ),
    Fault(
        "spinning-loop",
        (replace(front("node"), cpu_limit="150m"), api()),
        (Break("front", "shop/views.js:refresh"),),
        "front",
        RESTART,
        ("CPU", "event loop", "stuck", "spins"),
        source="a trial of Picket: Node's event loop spins at the CPU limit, under the usual load",
        useless=RESTART_API,
    ),
    Fault(
        "cancelled-consumer",
        queue(replace(REDIS, name="broker")),
        (Break("worker", "shop.views:pause_queue"),),
        "worker",
        RESTART,
        ("backlog", "queue", "stopped", "stuck"),
        source="a trial of Picket: a Celery worker cancels its queue, and runs on",
        useless=RESTART_API,
    ),
    crashing_image("caller-first", "front", "search", "profile", "geo"),
    crashing_image("caller-last", "geo", "profile", "search", "front"),
    harmless(
        "export-peak",
        (replace(front("rust"), routes=ROUTES | {SLOW_ROUTE: 0.2}), api(view="with_export")),
        Users(1.4, ROUTES | {SLOW_ROUTE: 4}),
        Wait(240),
        Users(1, ROUTES | {SLOW_ROUTE: 0.2}),
    ),
    harmless("good-releases", (front("node"), api(replicas=2)), *innocent_release("api"), Release("front")),
    harmless("campaign", (front("rust"), api()), Users(4), Wait(240), Users()),
    harmless("scale-in", (front("nginx"), api(replicas=2)), Users(0.5), kubectl("scale deployment/api --replicas=1")),
    harmless("crawler", (front("nginx"), api()), Users(2.5, ROUTES | {UNKNOWN_ROUTE: 15}), Wait(240), Users()),
    harmless(
        "backup",
        (replace(api("postgres"), requests_per_s=1), POSTGRES),
        Job("postgres", "backup", f"for part in $(seq 12); do {REMOTE} pg_dump | gzip | wc -c; sleep 10; done"),
    ),
    harmless("blip", (front("rust"), api("redis"), REDIS), Shell("redis", "redis-cli client pause 5000")),
)

# The recording `busy-node` has these faults, while a neighbour takes the node's CPU now and then.
BUSY = ("bad-parameter", "missing-column", "file-descriptors", "rate-limit", "one-bad-pod", "hung-postgres")
NEIGHBOUR = harmless(
    "neighbour",
    (Workload("transcoder", metrics="none", cpu_request="900m", cpu_limit=None),),
    *(Break("transcoder", "burn?80"), Wait(210)) * 3,
)
CONTROL = harmless("control", (front("rust"), api()))
