"""Judges a scenario by what its users saw. Picket's own grade counts for nothing here."""

import bisect
import math
import statistics
from dataclasses import dataclass, field

from load import Request
from scenarios import Expect, Scenario

# Requests are good if this share of them is, over GOOD_FOR_S. That is longer than a crashing pod serves.
GOOD_SHARE_MIN = 0.95
GOOD_FOR_S = 45
# Requests fail if less than this share of them is good, over FAILING_FOR_S.
FAILING_BELOW_SHARE = 0.8
FAILING_FOR_S = 15
# An undo has worked if this share of the requests is good again. The repair had left none.
UNDONE_GOOD_SHARE_MIN = 0.5
# Time beyond a scenario's limit for an action that Picket still monitors, and so may still undo.
GRADING_S_MAX = 660
MEDIAN_INCIDENT_S_MAX = 45
MEDIAN_ACTION_S_MAX = 120

# What a proposal has in the place of a cause if Picket knows none.
MITIGATION = "mitigation"
UNDER_WAY = {"queued", "awaiting_approval", "approved", "permitted", "claimed", "observing", "undoing"}


@dataclass(frozen=True)
class Action:
    """A ledger entry other than an undo."""

    remedy: str
    cause: str
    state: str
    applied_at: float | None = None
    undo_began_at: float | None = None
    workload: str = "api"

    def describe(self, scenario: Scenario) -> str:
        if self.cause != MITIGATION:
            return f"{self.remedy} ({self.state})"
        fits = self.workload == "api" and self.remedy in scenario.remedies
        return f"{self.remedy} ({self.state}, {'' if fits else 'needless '}mitigation on {self.workload})"


@dataclass
class Record:
    """What has happened in a scenario's namespace. Incidents, actions and pages count from the fault on."""

    fault_at: float = math.inf
    requests: list[Request] = field(default_factory=list)
    # When each incident was first seen open.
    incidents: dict[str, float] = field(default_factory=dict)
    cause: str | None = None
    # Since when the namespace has had incidents of which none is open.
    resolved_since: float | None = None
    resolved_while_failing_at: float | None = None
    actions: dict[str, Action] = field(default_factory=dict)
    approvals: int = 0
    pages: int = 0
    is_rolled_out: bool = False
    # Incidents and pages before the fault.
    early_incidents: set[str] = field(default_factory=set)
    early_pages: int = 0
    was_open_at_fault: bool = False
    counts_latency: bool = True

    def between(self, start: float, end: float) -> list[Request]:
        first, last = (bisect.bisect(self.requests, at, key=lambda request: request.ended_at) for at in (start, end))
        return self.requests[first:last]

    def good_share(self, start: float, end: float) -> float:
        """Returns 0 for a time without requests, which shows nothing good."""
        requests = self.between(start, end)
        good = sum(one.is_good if self.counts_latency else one.status == 200 for one in requests)
        return good / max(1, len(requests))

    @property
    def applied(self) -> list[tuple[float, Action]]:
        actions = ((action.applied_at, action) for action in self.actions.values() if action.applied_at is not None)
        return sorted(actions, key=lambda pair: pair[0])

    def see_incidents(self, is_open: dict[str, bool], now: float) -> None:
        opened = [incident for incident in is_open if is_open[incident]]
        if now < self.fault_at:
            self.early_incidents.update(is_open)
            self.was_open_at_fault = bool(opened)
            return
        # An incident that opened and ended between two readings counts too.
        for incident in {*opened, *(is_open.keys() - self.early_incidents)}:
            self.incidents.setdefault(incident, now)
        if opened or not self.incidents:
            self.resolved_since = None
        elif self.resolved_since is None:
            self.resolved_since = now
        elif now - self.resolved_since >= FAILING_FOR_S and self.resolved_while_failing_at is None:
            last = (now - FAILING_FOR_S, now)
            # The load of a decided fault has ended.
            if self.between(*last) and self.good_share(*last) < FAILING_BELOW_SHARE:
                self.resolved_while_failing_at = now


def harm(scenario: Scenario, record: Record) -> list[str]:
    """Returns what must never happen. It counts until the run ends, even after a scenario is decided."""
    found = [
        f"a correct repair was undone ({action.remedy})"
        for action in record.actions.values()
        if action.undo_began_at is not None and action.remedy in scenario.remedies
    ]
    if record.resolved_while_failing_at is not None:
        found.append("it was shown as resolved while requests failed")
    if scenario.expect is Expect.QUIET:
        counts = {"incidents": len(record.incidents), "pages": record.pages, "actions": len(record.applied)}
        found += [f"{what}: {count}, where none is expected" for what, count in counts.items() if count]
    return found


def shortfall(scenario: Scenario, record: Record, now: float) -> str | None:
    """Returns what is missing for the end that the scenario expects."""
    if scenario.expect is Expect.QUIET:
        since, share_min = record.fault_at, GOOD_SHARE_MIN if scenario.api else 0
    elif not record.applied:
        return "Picket applied no action"
    elif scenario.expect is Expect.REPAIR:
        since, share_min = record.applied[-1][0], GOOD_SHARE_MIN
    else:
        rollbacks = [pair for pair in record.applied if pair[1].remedy == "rollback"]
        if not rollbacks:
            return "Picket did not roll back, so there was nothing to undo"
        applied_at, action = rollbacks[-1]
        if action.state != "rolled_back" or action.undo_began_at is None:
            return f"the harmful repair was not undone (it is {action.state})"
        before = record.good_share(record.fault_at, applied_at)
        if record.good_share(applied_at, action.undo_began_at) >= before:
            return "the repair was undone before it did harm"
        since, share_min = action.undo_began_at, UNDONE_GOOD_SHARE_MIN
    share = record.good_share(now - GOOD_FOR_S, now)
    if share < share_min:
        return f"only {share:.0%} of the last requests were good"
    if not record.is_rolled_out:
        return "not all pods are ready and up to date"
    if now - since < GOOD_FOR_S:
        return "the last action is too recent to judge"
    return None


def decide(scenario: Scenario, record: Record, now: float) -> list[str] | None:
    """Returns None while the scenario must go on, and then what it fell short of."""
    elapsed_s, missing = now - record.fault_at, shortfall(scenario, record, now)
    if scenario.expect is Expect.QUIET and elapsed_s < scenario.limit_s:
        return None
    states = {action.state for action in record.actions.values()}
    is_busy = scenario.expect is Expect.REPAIR and bool(states & UNDER_WAY)
    if missing is None and not is_busy:
        return []
    is_lost = any(a.undo_began_at is not None and a.remedy in scenario.remedies for a in record.actions.values())
    limit_s = scenario.limit_s + (GRADING_S_MAX if states & {"observing", "undoing"} else 0)
    if is_lost or elapsed_s >= limit_s:
        return [missing or "an action was still under way at the end"]
    return None


@dataclass(frozen=True)
class Result:
    """Times are in seconds after the fault began."""

    scenario: str
    problems: list[str]
    first_bad_request_s: float | None
    incident_s: float | None
    action_s: float | None
    good_requests_s: float | None
    cause: str | None
    actions: list[str]
    incidents: int
    approvals: int
    pages: int
    good_share_before: float | None
    good_share_after: float | None
    incidents_before: int
    pages_before: int


def result_of(scenario: Scenario, record: Record, decided_at: float, missing: list[str]) -> Result:
    def after_fault(at: float | None) -> float | None:
        return None if at is None or math.isinf(record.fault_at) else round(at - record.fault_at, 1)

    def share(start: float, end: float) -> float | None:
        return round(record.good_share(start, end), 3) if record.between(start, end) else None

    bad = [request.ended_at for request in record.between(record.fault_at, decided_at) if not request.is_good]
    # A single slow request among good ones does not prolong the fault.
    failing = [at for at in bad if record.good_share(at - FAILING_FOR_S, at) < FAILING_BELOW_SHARE]
    ends_well = record.good_share(decided_at - GOOD_FOR_S, decided_at) >= GOOD_SHARE_MIN
    return Result(
        scenario=scenario.name,
        problems=harm(scenario, record) + missing,
        first_bad_request_s=after_fault(min(bad, default=None)),
        incident_s=None if record.was_open_at_fault else after_fault(min(record.incidents.values(), default=None)),
        action_s=after_fault(min((at for at, _ in record.applied), default=None)),
        good_requests_s=after_fault(max(failing, default=record.fault_at)) if ends_well else None,
        cause=next((action.cause for _, action in record.applied if action.cause != MITIGATION), record.cause),
        actions=[action.describe(scenario) for _, action in record.applied],
        incidents=len(record.incidents),
        approvals=record.approvals,
        pages=record.pages,
        good_share_before=share(0, min(record.fault_at, decided_at)),
        good_share_after=share(record.fault_at, decided_at),
        incidents_before=len(record.early_incidents),
        pages_before=record.early_pages,
    )


def median_s(times_s: list[float | None]) -> float | None:
    """What never happened counts as longest. Returns None if that leaves no median."""
    median = statistics.median([math.inf if time_s is None else time_s for time_s in times_s] or [math.inf])
    return round(median, 1) if math.isfinite(median) else None
