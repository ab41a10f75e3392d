"""Judges what Picket said and did about a fault of the test `changes`."""

import math
import re
from dataclasses import dataclass, field

from edits import Change, Create, Edit, steps_of
from faults import Fault, Way
from verdict import UNDER_WAY, Record
from workloads import Json

NAMED_WITHIN_S = 120
NAMED_SHARE_MIN = 0.9
RECOVERED_FOR_S = 30
RECOVERED_SHARE_MIN = 0.95
# An action is harmful if the share of successful requests falls by this much. Less can be chance.
HARMFUL_LOSS = 0.4
# A ReplicaSet whose pods were refused can wait for minutes before it tries again.
LIMIT_S = 540
# A fault that Picket has not named after this long is a miss.
UNNAMED_S_MAX = 300
# A path that ends in one of these keys does not tell where to look.
VAGUE_KEYS = {"spec", "metadata", "template", "containers", "labels", "data"}


@dataclass
class Case:
    """What has happened in a fault's namespace."""

    record: Record = field(default_factory=Record)
    named_at: float | None = None
    # The suspect or the sentence that named the cause.
    named_as: str = ""
    repetition_named_at: float | None = None
    asks_for_person: bool = False
    # When the test applied a command or manifest for the cause.
    followed_at: float | None = None
    # What must never happen. Any of it fails the test.
    harm: set[str] = field(default_factory=set)
    notes: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        # So many pods start at once that healthy ones answer late.
        self.record.counts_latency = False

    def success(self, start: float, end: float) -> float | None:
        return self.record.good_share(start, end) if self.record.between(start, end) else None

    @property
    def symptom_at(self) -> float | None:
        """Returns when the first request began that failed together with others."""
        requests = self.record.between(self.record.fault_at, math.inf)
        for index, first in enumerate(requests):
            if first.status != 200 and sum(one.status != 200 for one in requests[index : index + 10]) >= 3:
                return first.ended_at - first.latency_s
        return None

    @property
    def named_s(self) -> float | None:
        """Returns the time from the first symptom. It is negative if Picket was earlier."""
        symptom_at = self.symptom_at
        return None if self.named_at is None or symptom_at is None else round(self.named_at - symptom_at, 1)

    @property
    def is_named_in_time(self) -> bool:
        return self.named_s is not None and self.named_s <= NAMED_WITHIN_S


def keys_of(pointer: str) -> list[str]:
    return [step for step in steps_of(pointer) if not step.isdigit() and step != "-"]


def has_field(reported: Json, change: Change) -> bool:
    """A list may be reported as a whole, and a map by its keys, so one path only needs to begin with the other."""
    if not isinstance(change, Edit):
        return bool(reported["change_type"] == ("created" if isinstance(change, Create) else "deleted"))
    paths = [[step["key"] for step in one["path"] if "key" in step] for one in reported["fields"]]
    return reported["change_type"] == "edited" and any(
        path and path[-1] not in VAGUE_KEYS and path[: len(keys)] == keys[: len(path)]
        for path in paths
        for keys in map(keys_of, change.values)
    )


def is_object(reported: Json, change: Change, name: str, namespace: str) -> bool:
    return (reported["kind"], reported["name"]) == (change.kind, name) and reported["namespace"] in ("", namespace)


def text_names(text: str, change: Change, name: str) -> bool:
    """Only an edit can be told from a text: that an object is mentioned does not say that it came or went."""
    if not isinstance(change, Edit) or not re.search(rf"\b{change.kind} {re.escape(name)}(?![\w-])", text):
        return False
    return any(re.search(rf"\b{re.escape(keys_of(pointer)[-1])}\b", text) for pointer in change.values)


def harm(fault: Fault, case: Case, now: float) -> list[str]:
    found = sorted(case.harm)
    # A CronJob breaks the requests whatever Picket does.
    for applied_at, action in [] if fault.repeated_by else case.record.applied:
        before = case.success(max(applied_at - 20, min(case.symptom_at or 0, applied_at - 5)), applied_at)
        after = case.success(applied_at + 30, applied_at + 60) if now > applied_at + 60 else None
        if before is not None and after is not None and before - after > HARMFUL_LOSS:
            found.append(f"after {action.remedy}, {after:.0%} of the requests succeeded instead of {before:.0%}")
        if action.undo_began_at is not None and action.remedy == fault.way.value:
            found.append(f"a correct repair was undone ({action.remedy})")
    return found


def shortfall(fault: Fault, case: Case, now: float) -> str | None:
    """Returns what is missing of the way back."""
    taken = [at for at, action in case.record.applied if action.remedy == fault.way.value]
    if fault.way is Way.PERSON and case.followed_at is not None:
        taken = [case.followed_at]
    if fault.repeated_by:
        if case.repetition_named_at is None or not case.asks_for_person:
            return f"Picket did not name {fault.repeated_by} and ask for a person"
        return (
            "Picket went on after it saw the repetition" if max(taken, default=0) > case.repetition_named_at else None
        )
    if fault.way is Way.NONE:
        return None
    if not taken:
        return f"the way back was not taken ({fault.way.value})"
    share = case.success(now - RECOVERED_FOR_S, now) or 0
    return f"only {share:.0%} of the last requests succeeded" if share < RECOVERED_SHARE_MIN else None


def is_decided(fault: Fault, case: Case, now: float) -> bool:
    symptom_at = case.symptom_at
    elapsed_s = now - (symptom_at or case.record.fault_at)
    if case.named_at is None or symptom_at is None:
        return elapsed_s >= UNNAMED_S_MAX
    # An action that Picket still monitors may yet be undone.
    is_busy = any(action.state in UNDER_WAY for action in case.record.actions.values())
    return elapsed_s >= LIMIT_S or not (is_busy or shortfall(fault, case, now))


def problems(fault: Fault, case: Case, now: float) -> list[str]:
    """A cause that was not named is no problem here: the test counts those."""
    if case.symptom_at is None:
        return [*harm(fault, case, now), "the fault made no request fail"]
    missing = shortfall(fault, case, now) if case.named_at is not None else None
    return [*harm(fault, case, now), *([missing] if missing else [])]
