"""The scenarios. Each has a namespace of its name, in which `front` calls `api`."""

from dataclasses import dataclass, field
from enum import Enum


class Expect(Enum):
    REPAIR = "repair"
    UNDO = "undo"
    QUIET = "quiet"


@dataclass(frozen=True)
class Api:
    """A revision of `api`. service.py explains the variables."""

    start_s: int
    variables: dict[str, float] = field(default_factory=dict)
    cpu_limit: str = "500m"


@dataclass(frozen=True)
class Release:
    api: Api
    # A migration comes with the release. Pods of the earlier revision that start afterwards fail.
    migrates: bool = False


@dataclass(frozen=True)
class Traffic:
    """A change in what the users ask for."""

    factor: float = 1
    query: str = ""
    lasts_s: float = float("inf")


@dataclass(frozen=True)
class InProcess:
    """A fault in each running pod of `api`, which ends with its process."""

    path: str


@dataclass(frozen=True)
class ScaleToZero:
    pass


@dataclass(frozen=True)
class NewDeployments:
    count: int


@dataclass(frozen=True)
class Scenario:
    name: str
    # `None` for a namespace that begins empty. It needs no warm-up.
    api: Api | None
    fault: Release | Traffic | InProcess | ScaleToZero | NewDeployments
    expect: Expect = Expect.REPAIR
    # The remedies that are correct for the fault.
    remedies: tuple[str, ...] = ()
    requests_per_s: float = 2
    # True for releases and OOM kills, whose median times have a limit.
    is_timed: bool = False
    # How long Picket has to repair the fault, or how long it must stay quiet.
    limit_s: float = 900


def bad_release(name: str, before: Api, after: Api) -> Scenario:
    return Scenario(name, before, Release(after), remedies=("rollback",), is_timed=True)


# The faults begin in this order, so the slow ones come first.
SCENARIOS = (
    Scenario("many-deployments", None, NewDeployments(20), Expect.QUIET, limit_s=300),
    # Four times the load takes all the CPU that two pods may use, and half of what four pods may use.
    Scenario("load-surge", Api(20, {"CPU_S": 0.007}, "70m"), Traffic(4), remedies=("scale",), requests_per_s=5),
    Scenario("memory-leak", Api(30), InProcess("/leak"), remedies=("rollout_restart", "set_memory_limit")),
    Scenario("stuck-process", Api(90), InProcess("/stick"), remedies=("rollout_restart",)),
    Scenario("oom-kills", Api(45), Traffic(query="data_mib=130"), remedies=("set_memory_limit",), is_timed=True),
    Scenario("harmless-release", Api(90), Release(Api(90)), Expect.QUIET, limit_s=360),
    bad_release("crashing-release", Api(5), Api(5, {"CRASH_AFTER_S": 15})),
    Scenario("load-peak", Api(10), Traffic(4, lasts_s=120), Expect.QUIET, limit_s=300),
    bad_release("slow-release", Api(15), Api(15, {"DELAY_S": 0.6})),
    Scenario("scaled-to-zero", Api(60), ScaleToZero(), remedies=("scale",)),
    # The average use stays well below the new limit, but each request needs several CPU periods.
    bad_release("throttled-release", Api(15, {"CPU_S": 0.02}), Api(15, {"CPU_S": 0.02}, "35m")),
    # The release fails 30 % of the requests, and the pods of a rollback fail all of them.
    Scenario(
        "harmful-repair",
        Api(5),
        Release(Api(5, {"FAILING_SHARE": 0.3, "KNOWS_NEW_SCHEMA": 1}), migrates=True),
        Expect.UNDO,
    ),
    bad_release("failing-release", Api(10), Api(10, {"FAILING_SHARE": 0.4})),
)
