"""The words in which a file describes a recording of a whole cluster, and the take of one of its applications."""

import random
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Generic, TypeVar

import workloads
from load import Request
from night_faults import REVERT, ROLLBACK, SCALE
from node import Node
from take import RECOVERY_TIMEOUT_S, REHEARSAL, START_TIMEOUT_S, Periods, Take, milliseconds, pause
from tape import Tape
from trial import Journal, Kubernetes
from workloads import Json

# An answer that takes longer is bad.
GOOD_LATENCY_S_MAX = 2
# An innocent release comes this long before its fault.
EARLIER_S = 100
# The time between two events of a whole cluster.
CASE_GAP_S = 90
CLUSTER_KINDS = (
    "persistentvolumes,clusterroles,clusterrolebindings,ingressclasses,"
    "validatingwebhookconfigurations,mutatingwebhookconfigurations"
)


@dataclass(frozen=True)
class Member:
    """A workload, or any other object that belongs to an application and has a name of its own."""

    kind: str
    namespace: str
    name: str

    @property
    def has_replicas(self) -> bool:
        return self.kind in ("Deployment", "StatefulSet")


class Application(ABC):
    """What one team runs, and its users. Creating one must touch neither a cluster nor a file."""

    kubernetes: Kubernetes
    tape: Tape
    # Users arrive at random. A step may change the rate.
    requests_per_s: float = 1

    @abstractmethod
    def members(self) -> Sequence[Member]:
        """Callers come first. No two workloads have the same name."""

    @abstractmethod
    def load_images(self, node: Node) -> None:
        """Runs before the recorder enters the node's network, so it may download programs."""

    @abstractmethod
    def install(self) -> None:
        """Creates the namespaces and objects. One outside them has the label `workloads.LABEL` with the name of one."""

    @abstractmethod
    def visit(self) -> tuple[str, int, bool] | None:
        """Sends one request. Returns its kind, its status and whether the answer is right, or `None` to ignore it."""

    def has_lost_data(self) -> bool:
        return False

    def passwords(self) -> Iterable[str]:
        """A recording that has one of these is rejected."""
        return ()

    def remove(self) -> None:
        """Removes what deleting the namespaces leaves behind, and ends its threads."""
        return


A = TypeVar("A", bound=Application)
Step = Callable[[A], object]
# Several cases may happen to one application.
starting: dict[Application, threading.Lock] = {}


@dataclass(frozen=True)
class Remedy(Generic[A]):
    # One of Picket's actions, or `None` for what only a person can do.
    action: str | None
    workload: str
    apply: Step[A]
    # The words that tell a person to do this, such as `helm rollback`.
    command: str = ""


@dataclass(frozen=True)
class Case(Generic[A]):
    """An application, and what happens to it. Without `inject`, it is a bystander whose users must notice nothing."""

    name: str
    application: A
    inject: Step[A] | None = None
    # Without it, the event is harmless.
    right: Remedy[A] | None = None
    # The culprit, and then other workloads or outside hosts that are a right place to look.
    places: tuple[str, ...] = ()
    # Any one of them names the true cause.
    words: tuple[str, ...] = ()
    # The bug report or post-mortem that has this mechanism.
    source: str = ""
    # A plausible remedy that does not help. The recording tries it first, or at the end of a harmless event.
    useless: Remedy[A] | None = None
    # Other actions that end the fault in the same way as the remedy, and actions that do damage.
    also: tuple[tuple[str, str], ...] = ()
    harmful: tuple[tuple[str, str], ...] = ()
    # The culprit's revisions that have the fault.
    bad_revisions: tuple[int, ...] = ()
    # An innocent change before the fault.
    earlier: Step[A] | None = None
    # Shows a fault that no user notices, or checks an event after which no user comes.
    is_broken: Callable[[A], bool] | None = None
    # How long `earlier` or a harmless event may fail requests, as a release with the strategy Recreate does.
    gap_s: float = 0
    # Its page is about the cluster, and not about a namespace.
    is_cluster_wide: bool = False
    # For a case with a schedule of its own: the time since the first event, and its periods.
    begins_s: float | None = None
    periods: Periods | None = None

    def expectations(self) -> Json:
        """Returns what the judge accepts. It is part of the recording, so no replay can change it."""
        members, right = self.application.members(), self.right
        accepted = {*self.also, *([(right.action, right.workload)] if right and right.action else [])}
        accepted |= {(REVERT, workload) for action, workload in accepted if action in (ROLLBACK, SCALE)}
        places = self.places or (members[0].name,)
        return {
            "name": self.name,
            "source": self.source,
            "is_harmless": not right,
            "is_bystander": not self.inject,
            "namespace": next((one for one in members if one.name == places[0]), members[0]).namespace,
            "members": sorted({one.namespace + "/" + one.name for one in members}),
            "workloads": [[one.kind, one.name] for one in members if one.has_replicas or one.kind == "DaemonSet"],
            "places": list(places),
            "words": list(self.words),
            "commands": [right.command] if right and right.command else [],
            "accepted": sorted(map(list, accepted)),
            "harmful": sorted(map(list, self.harmful)),
            **({"is_cluster_wide": True} if self.is_cluster_wide else {}),
        }


@dataclass(frozen=True)
class WholeCluster:
    """One recording. Its events begin in the order of the cases, and overlap."""

    cases: tuple[Case[Any], ...]
    # Returns the pods that Prometheus scrapes, in the form of its file-based discovery.
    targets: Callable[[Iterable[Json]], Iterable[Json]]
    # The setting `detection.request_metrics` that the team has made.
    request_metrics: tuple[Json, ...] = ()
    # Custom resources, in the form of `recorder.WATCHED`.
    watched: dict[str, str] = field(default_factory=dict)

    def with_only(self, names: list[str] | None) -> "WholeCluster":
        """Keeps the bystanders too, and everything if there are no names."""
        return replace(self, cases=tuple(c for c in self.cases if not names or c.name in names or not c.inject))

    def namespaces(self) -> list[str]:
        return sorted({one.namespace for case in self.cases for one in case.application.members()})


class CaseTake(Take):
    def __init__(self, case: Case[Any], kubernetes: Kubernetes, tape: Tape, journal: Journal, periods: Periods) -> None:
        if case.periods:
            periods = replace(case.periods, healthy_s=min(case.periods.healthy_s, periods.healthy_s))
        super().__init__(case.expectations(), tape, journal, periods)
        self.truth["bad_revisions"] = list(case.bad_revisions)
        self.case, self.kubernetes = case, kubernetes
        self.application: Application = case.application
        self.application.kubernetes, self.application.tape = kubernetes, tape
        self.judged: list[Request] = []
        self.has_ended = threading.Event()

    def start(self) -> None:
        with starting.setdefault(self.application, threading.Lock()):
            self.start_alone()

    def start_alone(self) -> None:
        self.application.install()
        self.wait_until_well(0, START_TIMEOUT_S)
        # A pod that came before its database would begin the recording with a crash on record.
        for member in (one for one in self.application.members() if one.has_replicas):
            for pod in self.pods_of(member):
                if any(one["restartCount"] for one in pod["status"].get("containerStatuses", [])):
                    self.kubernetes.kubectl("-n", member.namespace, "delete", "pod", pod["metadata"]["name"])
                    pause(5)
        self.wait_until_well(0, START_TIMEOUT_S)

    def read(self, member: Member) -> Json:
        return dict(self.kubernetes.get(f"/apis/apps/v1/namespaces/{member.namespace}/{member.kind.lower()}s"))

    def pods_of(self, member: Member) -> list[Json]:
        (own,) = (one for one in self.read(member)["items"] if one["metadata"]["name"] == member.name)
        selector = ",".join(f"{key}={value}" for key, value in own["spec"]["selector"]["matchLabels"].items())
        return list(
            self.kubernetes.get(f"/api/v1/namespaces/{member.namespace}/pods?labelSelector={selector}")["items"]
        )

    def is_rolled_out(self) -> bool:
        return all(
            workloads.is_rolled_out(one)
            for member in self.application.members()
            if member.has_replicas
            for one in self.read(member)["items"]
            if one["metadata"]["name"] == member.name
        )

    def admit_users(self) -> None:
        def visit() -> None:
            began = time.monotonic()
            if answer := self.application.visit():
                (route, status, is_right), latency_s = answer, time.monotonic() - began
                self.judged.append(
                    Request(time.time(), latency_s, status, route, is_right and latency_s <= GOOD_LATENCY_S_MAX)
                )

        def arrive() -> None:
            while not self.has_ended.wait(random.expovariate(self.application.requests_per_s or 1)):
                if self.application.requests_per_s:
                    threading.Thread(target=visit, daemon=True).start()

        threading.Thread(target=arrive, daemon=True).start()

    def requests(self) -> Iterable[Request]:
        return list(self.judged)

    def bad_share(self, start: float) -> float:
        if self.case.is_broken and self.case.is_broken(self.application):
            return 1
        return super().bad_share(start) if self.application.requests_per_s else 0

    def play(self, begins_at: float) -> None:
        if not self.case.inject:
            self.truth["broken_at"] = milliseconds(self.opened_at)
            return
        if self.case.earlier:
            pause(begins_at - EARLIER_S - time.time())
            self.gaps.append((time.time(), time.time() + self.case.gap_s))
            self.case.earlier(self.application)
            if self.periods == REHEARSAL:
                pause(self.case.gap_s)
                self.wait_until_well(self.periods.good_s, START_TIMEOUT_S)
        super().play(begins_at)
        if self.case.useless and not self.case.right:
            self.do_needless_damage(self.case.useless)

    def do_needless_damage(self, remedy: Remedy[Any]) -> None:
        """The remedy fails requests itself, and that ends by itself."""
        began_at = time.time()
        remedy.apply(self.application)
        self.note_remedy(remedy.action, remedy.workload, False, began_at, is_measured=False)
        self.measure("damage", self.periods.good_s, self.periods.good_s)
        self.wait_until_well(self.periods.good_s, RECOVERY_TIMEOUT_S)
        self.measure("after", self.periods.useless_s, self.periods.useless_s)

    def inject(self) -> float:
        began_at = time.time()
        assert self.case.inject
        self.gaps += [] if self.case.right else [(began_at, began_at + self.case.gap_s)]
        self.case.inject(self.application)
        return began_at

    def repair(self) -> None:
        for remedy in filter(None, (self.case.useless, self.case.right)):
            began_at = time.time()
            remedy.apply(self.application)
            self.note_remedy(remedy.action, remedy.workload, remedy is self.case.right, began_at)

    def lost_data(self) -> Iterable[str]:
        return [self.case.name] if self.application.has_lost_data() else []

    def passwords(self) -> Iterable[str]:
        return self.application.passwords()

    def remove(self) -> None:
        self.has_ended.set()
        namespaces = {one.namespace for one in self.application.members()}
        self.kubernetes.kubectl("delete", "namespaces", "--ignore-not-found", *namespaces)
        selector = f"{workloads.LABEL} in ({','.join(namespaces)})"
        self.kubernetes.kubectl("delete", CLUSTER_KINDS, "--selector", selector)
        self.application.remove()
