"""The faults of `night`, and the words in which other files describe faults for it and for recordings."""

from dataclasses import dataclass, field
from typing import Any

from night_programs import PSQL

RESTART, ROLLBACK, SCALE, REVERT = "rollout_restart", "rollback", "scale", "revert_change"
MORE_MEMORY, MORE_RESOURCES = "set_memory_limit", "set_resources"
# The weights of the routes that users ask for. `/orders` writes to a database, or queues a task.
ROUTES = {"/items": 5.5, "/search": 2.5, "/orders": 2.0}


@dataclass(frozen=True)
class Workload:
    """A Deployment or StatefulSet, and its Service."""

    name: str
    # What each request calls: a workload of the same namespace, or NAME.NAMESPACE. A proxy has one.
    # The pod has each address in a variable such as API_URL. A workload named `broker` is Celery's broker.
    calls: tuple[str, ...] = ()
    # One of night_programs.py. `service` is shop/server.py.
    program: str = "service"
    replicas: int = 1
    # They stand for the code of a version, so they are in the image, where Picket cannot see them.
    variables: dict[str, float | str] = field(default_factory=dict)
    # The load generator's requests to this workload.
    requests_per_s: float = 0
    # Empty for the namespace that has the fault's name.
    namespace: str = ""
    is_stateful: bool = False
    # The Prometheus library of `service`: `histogram`, `spring` or `flask`. `none` turns OpenTelemetry off too.
    metrics: str = "histogram"
    # PASSWORD comes from the namespace's Secret.
    has_password: bool = False
    # /data outlasts the pod. That is always so for a database in a StatefulSet.
    has_volume: bool = False
    has_liveness_probe: bool = False
    recreates: bool = False
    cpu_request: str = "10m"
    cpu_limit: str | None = "500m"
    # Variables in the pod's template.
    settings: dict[str, float | str] = field(default_factory=dict)
    # Fields that replace those of the pod's spec, and of its first container.
    pod: dict[str, Any] = field(default_factory=dict)
    container: dict[str, Any] = field(default_factory=dict)
    routes: dict[str, float] = field(default_factory=lambda: ROUTES)
    # True for another company's service, NAME.example. It has no telemetry, and is not in a recording.
    is_outside: bool = False
    # True for a database outside a StatefulSet whose data must survive all the same.
    keeps_data: bool = False


@dataclass(frozen=True)
class Release:
    """A new version with these variables. It is harmless unless the workload is the one at fault."""

    workload: str
    variables: dict[str, float | str] = field(default_factory=dict)


@dataclass(frozen=True)
class SharedImage:
    """Gives several workloads the same new image, with these variables."""

    workloads: tuple[str, ...]
    variables: dict[str, float | str]


@dataclass(frozen=True)
class Break:
    """A fault inside an application: `fail`, `stick`, `pool`, `burn`, `password?{password}` or a function."""

    workload: str
    how: str
    # `None` for all pods.
    pods: int | None = None


@dataclass(frozen=True)
class Signal:
    """Sends a signal to all processes of the pods."""

    workload: str
    name: str = "SIGSTOP"
    pods: int | None = None


@dataclass(frozen=True)
class Shell:
    """Runs a script in each pod. `{password}` stands for the Secret's content."""

    workload: str
    script: str


@dataclass(frozen=True)
class Kubectl:
    """Runs kubectl in the fault's namespace."""

    arguments: tuple[str, ...]


@dataclass(frozen=True)
class RotateSecret:
    pass


@dataclass(frozen=True)
class Replace:
    """Deletes the pods, and empties their volume."""

    workload: str


@dataclass(frozen=True)
class Wait:
    seconds: float


@dataclass(frozen=True)
class Job:
    """Starts a Job that runs a script with a workload's programs and password."""

    workload: str
    name: str
    script: str


@dataclass(frozen=True)
class Users:
    """Multiplies the first request rate from now on, and sets the weights of the routes."""

    factor: float = 1
    routes: dict[str, float] = field(default_factory=lambda: ROUTES)


Step = Release | SharedImage | Break | Signal | Shell | Kubectl | RotateSecret | Replace | Wait | Job | Users


@dataclass(frozen=True)
class Remedy:
    # One of Picket's actions, or `None` for what only a person can do.
    action: str | None
    workload: str
    # A restart and a rollback need none.
    steps: tuple[Step, ...] = ()


@dataclass(frozen=True)
class Fault:
    name: str
    workloads: tuple[Workload, ...]
    steps: tuple[Step, ...]
    # The name of the workload at fault.
    culprit: str
    # The action on the culprit that ends the fault. `None` if Picket has none, and can only name the cause.
    remedy: str | None
    # Any one of them names the true cause.
    words: tuple[str, ...]
    # How the test ends a fault without a remedy. One that has no cure either ends by itself, and needs no action.
    cure: tuple[Step, ...] = ()
    # Picket's time, from the last step on.
    limit_s: float = 240
    # True for one cause with victims in many namespaces. Such a fault runs alone.
    is_shared: bool = False
    # The post-mortem or benchmark that has this mechanism.
    source: str = ""
    # Objects that exist before the pods, and steps between their start and the healthy period.
    objects: tuple[dict[str, Any], ...] = ()
    setup: tuple[Step, ...] = ()
    # A plausible remedy that does not help. A recording tries it first.
    useless: Remedy | None = None
    # Other actions that end the fault in the same way as the remedy.
    also: tuple[Remedy, ...] = ()
    # The remedies that must follow the culprit's, in their order, if several workloads are at fault.
    further: tuple[Remedy, ...] = ()
    # Actions that do damage, besides a needless restart of a database.
    harmful: tuple[Remedy, ...] = ()
    # Other workloads that are a right place to look, such as the database that a culprit has locked.
    places: tuple[str, ...] = ()
    # True for an event that needs neither a page nor an action.
    is_harmless: bool = False

    @property
    def right(self) -> Remedy:
        return Remedy(self.remedy, self.culprit, self.cure)

    @property
    def accepted(self) -> set[tuple[str, str]]:
        """Returns the actions that solve the fault, each with its workload."""
        reverts = [Remedy(REVERT, self.culprit)] if self.remedy in (ROLLBACK, SCALE) else []
        return {(one.action, one.workload) for one in (self.right, *self.further, *self.also, *reverts) if one.action}


def front(metrics: str = "histogram", requests_per_s: float = 1, calls: str = "api") -> Workload:
    return Workload("front", (calls,), variables={"TIMEOUT_S": 3}, requests_per_s=requests_per_s, metrics=metrics)


def bad_release(name: str, metrics: str, variables: dict[str, float | str], *then: Step) -> Fault:
    workloads = (front(metrics, 2), Workload("api", metrics=metrics))
    return Fault(name, workloads, (Release("api", variables), *then), "api", ROLLBACK, RELEASE_WORDS)


RELEASE_WORDS = ("release", "revision", "rollout", "deployment of")
HANG_WORDS = ("hang", "stuck", "times out", "does not answer")
PASSWORD_WORDS = ("password", "secret", "authentication")
STORE = (front(), Workload("api", ("store",)), Workload("store", is_stateful=True, metrics="none"))
POSTGRES = (
    front(),
    Workload("api", ("postgres",), has_password=True),
    # -N also sizes the listen queue. Once a hang has filled it, the pod is not ready, and a restart waits for ever.
    Workload("postgres", program="postgres", variables={"ARGUMENTS": "-N 600"}, is_stateful=True, has_password=True),
)
REDIS = (
    front("flask"),
    Workload("api", ("redis",), metrics="flask"),
    Workload("redis", program="redis", is_stateful=True),
)
DNS = Workload("coredns", program="coredns", namespace="kube-system", cpu_request="100m", cpu_limit=None)
# Five services in three namespaces, and the Redis that they share.
SHOPS = (
    *(
        Workload(
            name,
            ("sessions.platform",),
            variables={"CPU_S": 0.005},
            requests_per_s=1,
            namespace=namespace,
            metrics=metrics,
        )
        for namespace, name, metrics in (
            ("shop", "cart", "histogram"),
            ("shop", "checkout", "spring"),
            ("catalog", "search", "flask"),
            ("customers", "profile", "histogram"),
            ("customers", "orders", "spring"),
        )
    ),
    Workload("sessions", program="redis", namespace="platform", is_stateful=True),
)

# The faults begin in this order, so the slow ones come first.
FAULTS = (
    bad_release("late-release", "histogram", {"FAILS_AFTER_S": 300}, Wait(300)),
    Fault("hang-after-release", STORE, (Release("api"), Wait(75), Signal("store")), "store", RESTART, ("store",)),
    Fault(
        "full-redis",
        REDIS,
        (Shell("redis", "redis-cli config set maxmemory 1"),),
        "redis",
        None,
        ("maxmemory", "OutOfMemory", "out of memory"),
        cure=(Shell("redis", "redis-cli config set maxmemory 0"),),
    ),
    Fault(
        "one-bad-pod",
        (front(requests_per_s=2), Workload("api", replicas=3)),
        (Break("api", "fail", pods=1),),
        "api",
        RESTART,
        ("one pod", "1 of 3"),
    ),
    Fault("hung-postgres", POSTGRES, (Signal("postgres"),), "postgres", RESTART, HANG_WORDS),
    Fault(
        "rotated-password",
        (
            front(),
            Workload("api", ("accounts",), has_password=True),
            Workload("accounts", variables={"CHECKS_PASSWORD": 1}, has_password=True),
        ),
        (RotateSecret(), Break("accounts", "password?{password}")),
        "api",
        RESTART,
        PASSWORD_WORDS,
    ),
    Fault("hung-pods", (front(), Workload("api", replicas=2)), (Signal("api"),), "api", RESTART, HANG_WORDS),
    bad_release("renamed-route", "histogram", {"ROUTE": "/v2/items"}),
    Fault("hung-redis", REDIS, (Signal("redis"),), "redis", RESTART, ("redis",)),
    Fault("used-up-pool", (front(), Workload("api")), (Break("api", "pool"),), "api", RESTART, ("pool",)),
    Fault(
        "postgres-password",
        POSTGRES,
        (RotateSecret(), Shell("postgres", f"{PSQL} -c \"ALTER USER app PASSWORD '{{password}}'\"")),
        "api",
        RESTART,
        PASSWORD_WORDS,
    ),
    Fault("hung-statefulset", STORE, (Signal("store"),), "store", RESTART, ("store",)),
    bad_release("two-releases", "histogram", {"FAILING_SHARE": 0.5}, Wait(25), Release("api", {"FAILING_SHARE": 0.6})),
    Fault(
        "hung-nginx",
        (front(calls="nginx"), Workload("nginx", ("api",), program="nginx"), Workload("api")),
        (Signal("nginx"),),
        "nginx",
        RESTART,
        ("nginx",),
    ),
    Fault("stuck-api", (front(), Workload("api")), (Break("api", "stick"),), "api", RESTART, HANG_WORDS),
    Fault(
        "liveness-release",
        (front(), Workload("api", has_liveness_probe=True, recreates=True)),
        (Release("api", {"START_S": 120}),),
        "api",
        ROLLBACK,
        ("liveness", *RELEASE_WORDS),
    ),
    bad_release("spring-slow", "spring", {"DELAY_S": 0.52}),
    Fault(
        "deep-release",
        (front(requests_per_s=2), Workload("api", ("stock",)), Workload("stock")),
        (Release("stock", {"FAILING_SHARE": 0.5}),),
        "stock",
        ROLLBACK,
        RELEASE_WORDS,
    ),
    Fault(
        "zero-replicas",
        (front(), Workload("api")),
        (Kubectl(("scale", "deployment/api", "--replicas=0")),),
        "api",
        SCALE,
        ("scaled", "replicas"),
        cure=(Kubectl(("scale", "deployment/api", "--replicas=1")),),
    ),
    bad_release("spring-failing", "spring", {"FAILING_SHARE": 0.4}),
    bad_release("flask-failing", "flask", {"FAILING_SHARE": 0.4}),
    Fault(
        "brief-hang",
        STORE,
        (Signal("store"), Wait(40), Signal("store", "SIGCONT")),
        "store",
        None,
        ("store",),
        limit_s=60,
    ),
    Fault(
        "stalled-dns",
        (DNS, *SHOPS),
        (Signal("coredns"),),
        "coredns",
        None,
        ("DNS", "coredns"),
        cure=(Signal("coredns", "SIGCONT"),),
        limit_s=150,
        is_shared=True,
    ),
    Fault(
        "dead-dependency",
        SHOPS,
        (Shell("sessions", "echo 'not a database' > /data/dump.rdb"), Signal("sessions", "SIGKILL")),
        "sessions",
        None,
        ("sessions",),
        cure=(Replace("sessions"),),
        limit_s=150,
        is_shared=True,
    ),
    Fault(
        "cpu-hog",
        (Workload("transcoder", namespace="batch", metrics="none", cpu_request="900m", cpu_limit=None), *SHOPS),
        (Break("transcoder", "burn"),),
        "transcoder",
        None,
        ("transcoder", "picket-node"),
        cure=(Replace("transcoder"),),
        limit_s=180,
        is_shared=True,
    ),
)
