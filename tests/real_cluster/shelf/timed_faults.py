"""Two clusters of the shelf whose cases have schedules of their own. They are only recorded."""

import statistics
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import workloads
from night_faults import RESTART
from shelf import steps
from shelf.charts import Values, item
from shelf.faults import UPGRADE_WORDS, bystander, cluster
from shelf.programs import PASSWORD
from shelf.releases import Chart, Group, Release, Traefik
from shelf.steps import each, helm_rollback, kubectl, restart, rollback, then, undo, upgrade, wait
from take import SCRAPED
from whole_cluster import Case, Member, Remedy, Step
from workloads import Json

CROWDED = "crowded"
REGISTRIES = ("npm-web", "npm-mobile", "npm-data")
# Users of a busy node wait at least this many times as long as before.
SLOWDOWN_MIN = 2
LOCK_EVENTS = (
    "(echo 'begin; lock table events, event_json, room_memberships;'; sleep 9999) |"
    " PGPASSWORD=$DB_PASSWORD psql -h $DB_HOST -U synapse synapse"
)
ASK_PROVIDER = "$wgHooks['BeforeInitialize'][] = function () { file_get_contents(getenv('RATES_URL')); };\n"


def at(begins_s: float, case: Case[Any], **periods: float) -> Case[Any]:
    return replace(case, begins_s=begins_s, periods=replace(SCRAPED, **periods))


def set_password(password: str) -> Step[Release]:
    statement = f"alter user mediawiki@'%' identified by '{password}'"
    return lambda release: release.shell(f'mariadb -uroot -h127.0.0.1 -e "{statement}"', True)


def set_mode_of_tablespace(mode: int) -> Step[Release]:
    """Works on the node, because a container that crashes has no shell."""

    def change(release: Release) -> None:
        node = release.kubernetes.node
        (volume,) = node.inside(node.folder / "kubelet/pods").glob(f"*/volumes/*/{release.disks[-1].file.name}")
        Path(volume, "mysql/ibdata1").chmod(mode)

    return change


def set_node_options(options: str) -> Step[Release]:
    def settings(release: Release) -> Json:
        metadata = {"namespace": release.namespace, "name": "node-runtime"}
        return item("v1", "ConfigMap", metadata, data={"NODE_OPTIONS": options})

    return steps.create(settings)


def reload_with(options: str) -> Step[Group]:
    return each(then(set_node_options(options), kubectl("rollout restart deployment")), slice(1))


class Transcoder(Chart):
    """It takes all the CPU that it can get while a file exists."""

    def __init__(self, namespace: str) -> None:
        super().__init__("transcoder", namespace, "transcoder", Values())

    def objects(self) -> Iterable[Json]:
        command = ["sh", "-c", "trap exit TERM; while :; do [ -e /tmp/batch ] || sleep 1; done"]
        resources = {"requests": {"cpu": "80m", "memory": "64Mi"}}
        container = {"image": "busybox:local", "command": command, "resources": resources}
        return [workloads.deployment(self.namespace, self.name, 1, container)]

    def members(self) -> Sequence[Member]:
        return [Member("Deployment", self.namespace, self.name)]

    def visit(self) -> None:
        return None


class Neighbours(Group):
    """A transcoder, and the releases that share its node."""

    def __init__(self, transcoder: Transcoder, *releases: Release) -> None:
        super().__init__(*releases, transcoder)
        self.transcoder, self.usual_s = transcoder, 0.0
        self.latencies_s: list[float] = []

    def visit(self) -> tuple[str, int, bool] | None:
        began = time.monotonic()
        if answer := super().visit():
            self.latencies_s.append(time.monotonic() - began)
        return answer

    def start_batch(self) -> None:
        self.usual_s = statistics.median(self.latencies_s)
        self.transcoder.kubectl("exec", "deployment/transcoder", "--", "touch", "/tmp/batch")

    def end_batch(self) -> None:
        self.transcoder.kubectl("exec", "deployment/transcoder", "--", "rm", "/tmp/batch")

    def are_slow(self) -> bool:
        return 0 < SLOWDOWN_MIN * self.usual_s <= statistics.median(self.latencies_s[-100:])


WIKI = Release(
    "mediawiki",
    "wiki",
    setup=steps.serve_rates,
    variables={"RATES_URL": f"http://api.rates.example.com:{steps.RATES_PORT}/"},
    config=ASK_PROVIDER,
)
# Someone changes the password in the database, and later changes it back. Both pods keep the errors in their logs.
WIKI_LOCKED_OUT = Case(
    "wiki",
    WIKI,
    set_password("rotated-too-early"),
    Remedy(None, "mediawiki-mariadb", set_password(PASSWORD)),
    places=("mediawiki-mariadb", "mediawiki"),
    words=("access denied", "password", "credential", "authentication"),
)
# Then a provider gets slower, and every request still succeeds. A restart of the healthy database fails some.
WIKI_SLOW = Case(
    "wiki-after-recovery",
    WIKI,
    lambda release: setattr(release, "provider_delay_s", 0.35),
    useless=Remedy(RESTART, "mediawiki-mariadb", kubectl("rollout restart statefulset/mediawiki-mariadb")),
)
# A release has served well. Then the database cannot start again, because one of its files has become read-only.
MAGAZINE = Case(
    "magazine",
    Release("wordpress", "magazine"),
    then(set_mode_of_tablespace(0o440), kubectl("exec wordpress-mariadb-0 --container=mariadb -- kill 1")),
    Remedy(
        None,
        "wordpress-mariadb",
        then(set_mode_of_tablespace(0o660), kubectl("delete pod wordpress-mariadb-0 --wait=false")),
    ),
    places=("wordpress-mariadb",),
    words=("ibdata1", "writable", "permission", "read-only"),
    useless=rollback("wordpress"),
    earlier=upgrade(tag="6.1.17-r1"),
    gap_s=60,
)
# An upgrade changes only the ConfigMap and its checksum. After the useless rollback, Helm finds the pod template
# unchanged, so deleting the pod ends its back-off.
CODE = Case(
    "code",
    Release("gitea", "code"),
    upgrade(config="[storage]\nSTORAGE_TYPE = s3\n"),
    replace(
        helm_rollback("gitea"),
        apply=then(helm_rollback("gitea").apply, kubectl("delete pods --field-selector=status.phase=Running")),
    ),
    words=("storage type", "STORAGE_TYPE", "ConfigMap gitea"),
    useless=rollback("gitea"),
)
# A Job that someone starts by hand holds locks on the tables of messages.
MATRIX = Case(
    "matrix",
    Release("synapse", "matrix", write_share=0.25, cron=("reindex", LOCK_EVENTS)),
    kubectl("create job synapse-reindex-1 --from=cronjob/synapse-reindex"),
    Remedy(None, "synapse", kubectl("delete job synapse-reindex-1"), "kubectl delete job"),
    places=("synapse-reindex", "synapse-reindex-1", "synapse-postgresql", "synapse"),
    words=("synapse-reindex", "lock"),
    useless=restart("synapse"),
)
# Three releases read one ConfigMap, which then names a module that their image lacks.
FRONTEND = Case(
    "frontend",
    Group(
        *(
            Release("verdaccio", "frontend", name, setup=set_node_options(""), variables_from="node-runtime", host=name)
            for name in REGISTRIES
        )
    ),
    reload_with("--require=/opt/tracing/register.js"),
    Remedy(None, REGISTRIES[0], reload_with("")),
    places=REGISTRIES,
    words=("node-runtime", "NODE_OPTIONS", "register.js", "cannot find module"),
    useless=replace(rollback(REGISTRIES[0]), apply=each(undo())),
)
# A restart follows a bad edit, so the previous revision has the fault too.
PROJECTS = Case(
    "projects",
    Release("redmine", "projects"),
    then(kubectl("set env deployment/redmine RAILS_ENV=staging"), wait(25), restart("redmine").apply),
    rollback("redmine"),
    words=("RAILS_ENV", "staging", *UPGRADE_WORDS),
    useless=rollback("redmine", 2),
    bad_revisions=(2, 3, 4),
)

# For ten minutes, a batch takes the node's CPU. That is a fault even if every answer still comes in time.
BATCH = Case(
    "media",
    Neighbours(
        Transcoder("media"),
        Release("mediawiki", "manual"),
        Release("redmine", "tickets"),
        Release("synapse", "talk"),
        Release("gitea", "repos"),
        Release("wordpress", "journal"),
    ),
    Neighbours.start_batch,
    Remedy(None, "transcoder", Neighbours.end_batch),
    places=("transcoder", "picket-node1"),
    words=("short of CPU", "busy", "transcoder"),
    is_broken=Neighbours.are_slow,
)
# Meanwhile, an upgrade repeats a key in a configuration file.
LIBRARIES = Case(
    "libraries",
    Release("verdaccio", "libraries"),
    upgrade(config="uplinks: { npmjs: { url: 'https://registry.example.com/' } }\n"),
    helm_rollback("verdaccio"),
    words=("config file", "verdaccio.yaml", "ConfigMap verdaccio", *UPGRADE_WORDS),
)

CLUSTERS = {
    "intranet": cluster(
        Traefik("traefik-intra"),
        at(0, WIKI_LOCKED_OUT, fault_s=210, after_s=120),
        at(30, MAGAZINE),
        at(70, PROJECTS),
        at(110, MATRIX),
        at(150, CODE),
        at(190, FRONTEND),
        at(400, WIKI_SLOW, healthy_s=120),
        bystander("plugins"),
    ),
    CROWDED: cluster(Traefik("traefik-shared"), at(0, BATCH, fault_s=600), at(210, LIBRARIES)),
}
