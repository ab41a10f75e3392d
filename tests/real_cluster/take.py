"""The periods of one recorded fault, and the checks that it was what its definition claims."""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass

from load import Request
from node import Failure
from tape import Tape
from trial import Journal
from workloads import Json

START_TIMEOUT_S = 900
RECOVERY_TIMEOUT_S = 330
# A period is healthy up to the first share of bad requests, and shows a fault from the second.
HEALTHY_SHARE_MAX, FAULTY_SHARE_MIN = 0.03, 0.08
CONTROL_SHARE_MAX = 0.01
interrupted = threading.Event()


@dataclass(frozen=True)
class Periods:
    # A baseline needs twelve intervals between reports, and SDKs report every minute.
    healthy_s: float = 780
    fault_s: float = 300
    useless_s: float = 210
    good_s: float = 30
    after_s: float = 300


# Prometheus scrapes twice a minute.
SCRAPED = Periods(healthy_s=540)
REHEARSAL = Periods(15, 70, 70, 15, 15)


def pause(seconds: float) -> None:
    if interrupted.wait(max(0, seconds)):
        raise Failure("interrupted")


def milliseconds(at: float) -> int:
    return round(1000 * at)


def doubts(bad_shares: dict[str, float], is_harmless: bool) -> list[str]:
    """Returns the periods in which the users did not see what the fault's definition claims."""
    limits = {"healthy": HEALTHY_SHARE_MAX, "after": HEALTHY_SHARE_MAX, "control": CONTROL_SHARE_MAX}
    limits |= {"fault": HEALTHY_SHARE_MAX} if is_harmless else {}
    least = dict.fromkeys(("fault", "damage"), FAULTY_SHARE_MIN)
    least |= {"useless": max(FAULTY_SHARE_MIN, bad_shares.get("fault", 0) / 3)}
    return [key for key, share in bad_shares.items() if (share > limits[key] if key in limits else share < least[key])]


class Take(ABC):
    """One fault, from the start of its pods until five minutes after its end."""

    def __init__(self, truth: Json, tape: Tape, journal: Journal, periods: Periods) -> None:
        self.truth: Json = truth | {"remedies": [], "bad_revisions": []}
        self.tape, self.journal, self.periods = tape, journal, periods
        self.bad_shares: dict[str, float] = {}
        self.opened_at = 0.0
        # In these times, bad requests are no fault.
        self.gaps: list[tuple[float, float]] = []

    @abstractmethod
    def start(self) -> None:
        """Returns when the pods are ready."""

    @abstractmethod
    def admit_users(self) -> None: ...

    @abstractmethod
    def requests(self) -> Iterable[Request]: ...

    @abstractmethod
    def is_rolled_out(self) -> bool: ...

    @abstractmethod
    def inject(self) -> float:
        """Returns when the fault began."""

    @abstractmethod
    def repair(self) -> None:
        """Tries each remedy with `note_remedy`, and measures the period `useless` between them."""

    @abstractmethod
    def lost_data(self) -> Iterable[str]: ...

    @abstractmethod
    def passwords(self) -> Iterable[str]: ...

    @abstractmethod
    def remove(self) -> None: ...

    def open(self) -> None:
        self.admit_users()
        self.opened_at = time.time()

    def bad_share(self, start: float) -> float:
        """Returns 1 for a time without requests."""
        recent = (one for one in self.requests() if one.ended_at >= start)
        requests = [one for one in recent if not any(first <= one.ended_at <= last for first, last in self.gaps)]
        return round(1 - sum(one.is_good for one in requests) / max(1, len(requests)), 4)

    def measure(self, period: str, seconds: float, last_s: float) -> None:
        pause(seconds)
        self.bad_shares[period] = share = self.bad_share(time.time() - last_s)
        self.journal.say(self.tape.name, f"{self.truth['namespace']} {period}: {share:.1%} are bad")

    def wait_until_well(self, good_s: float, timeout_s: float) -> None:
        deadline = time.time() + timeout_s
        pause(good_s)
        while (good_s and self.bad_share(time.time() - good_s) > 0) or not self.is_rolled_out():
            if time.time() > deadline:
                raise Failure(f"{self.truth['namespace']} is not well after {timeout_s:.0f} s")
            pause(3)

    def note_remedy(
        self, action: str | None, workload: str, helps: bool, began_at: float, is_measured: bool = True
    ) -> None:
        times = {"at": milliseconds(began_at), "applied_at": milliseconds(time.time())}
        self.truth["remedies"].append({"action": action, "workload": workload, "helps": helps, **times})
        if is_measured and not helps:
            self.measure("useless", self.periods.useless_s, self.periods.useless_s / 2)

    def play(self, begins_at: float) -> None:
        periods = self.periods
        self.measure("healthy", begins_at - time.time(), periods.healthy_s)
        broken_at = self.inject()
        self.truth["broken_at"] = milliseconds(broken_at)
        self.journal.say(self.tape.name, f"{self.truth['name']} has begun")
        if self.truth["is_harmless"]:
            seconds = max(periods.after_s, periods.fault_s)
            self.measure("fault", seconds, time.time() - broken_at + seconds)
            return
        self.measure("fault", periods.fault_s, periods.fault_s / 2)
        self.repair()
        self.wait_until_well(periods.good_s, RECOVERY_TIMEOUT_S)
        self.truth["recovered_at"] = milliseconds(time.time() - periods.good_s)
        self.measure("after", periods.after_s - periods.good_s, periods.after_s)
        if lost := list(self.lost_data()):
            raise Failure(f"the remedies have lost the data of {', '.join(lost)}")
