"""Judges a case by what each team has received and could read."""

import json
import math
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from night_faults import RESTART
from three_teams.cases import PLATFORM, WORDS, Case
from workloads import Json


@dataclass
class Trial:
    """What has happened in one case."""

    case: Case
    began_at: float = math.inf
    deleted_at: float = math.inf
    messages: list[Json] = field(default_factory=list)
    # The incidents and the ledger of the whole cluster, before the case's namespaces were deleted.
    incidents: list[Json] = field(default_factory=list)
    entries: list[Json] = field(default_factory=list)
    # The workload of each investigation until then.
    investigated: list[str] = field(default_factory=list)
    # What a team has read: the team, the command or path, and the answer.
    outputs: list[tuple[str, str, str]] = field(default_factory=list)
    # The steps of the test that have failed.
    errors: list[str] = field(default_factory=list)

    def covers(self, workload: str) -> bool:
        return workload.partition("/")[2].partition("/")[0] in self.case.namespaces

    def calls(self, receiver: str) -> list[Json]:
        """Returns the pages and requests for approval. Picket may deliver one twice."""
        firing = (one for one in self.messages if (one["receiver"], one["status"]) == (receiver, "firing"))
        distinct: dict[tuple[str, object], Json] = {}
        for message in firing:
            distinct.setdefault((message["key"], message["severity"]), message)
        return list(distinct.values())

    def pages(self, receiver: str) -> list[Json]:
        """A request for approval stands for the page if there is no other."""
        calls = [call for call in self.calls(receiver) if call["seen_at"] < self.deleted_at]
        return [call for call in calls if call["kind"] != "action"] or calls[:1]

    def own_incidents(self) -> list[Json]:
        def is_own(incident: Json) -> bool:
            onset_ms = max([incident["opened_at"], *(anomaly["onset"] for anomaly in incident["anomalies"])])
            return onset_ms / 1000 >= self.began_at and any(map(self.covers, incident["services"]))

        distinct = (one for one in self.incidents if not one.get("merged_into") and not one["id"].startswith("ep-"))
        return list(filter(is_own, distinct))


def owner_of(message: Json, trials: list[Trial]) -> Trial | None:
    """Goes by the namespace. A message about no team's namespace belongs to the latest fault of the whole cluster."""
    placed = [trial for trial in trials if message["namespace"] in trial.case.namespaces]
    candidates = placed or [trial for trial in trials if trial.case.restore]
    begun = (trial for trial in candidates if trial.began_at <= message["seen_at"])
    return max(begun, key=lambda trial: trial.began_at, default=None)


def as_text(message: Json) -> str:
    details = (f"{label}: {text}" for label, text in message["details"].items())
    return "\n".join(filter(None, [message["title"], message["text"], *details, message["link"]])) + "\n"


def judge_pages(trial: Trial) -> Iterator[str]:
    case = trial.case
    for receiver in (*WORDS, PLATFORM):
        pages = trial.pages(receiver)
        wanted = int(receiver in case.pages)
        if len(pages) != wanted and not (receiver in case.optional and len(pages) == 1):
            yield f"{receiver} got {len(pages)} pages instead of {wanted}"
        for pattern in case.pages.get(receiver, ()) if pages else ():
            if not re.search(pattern, as_text(pages[0]), re.IGNORECASE):
                yield f"the page to {receiver} lacks `{pattern}`"
        for call in trial.calls(receiver):
            if call["seen_at"] >= trial.deleted_at:
                yield f"after the namespaces were deleted, {receiver} got: {call['title']}"
    concluded = {message["receiver"] for message in trial.messages if message["kind"] == "conclusion"}
    if case.owner and case.owner not in concluded:
        yield f"{case.owner} got no conclusion"


def judge_incidents(trial: Trial) -> Iterator[str]:
    case, incidents = trial.case, trial.own_incidents()
    if case.has_one_incident and len(incidents) != 1:
        yield f"it has {len(incidents)} incidents: {[incident['id'] for incident in incidents]}"
    for incident in () if case.restore else incidents:
        if foreign := [workload for workload in incident["services"] if not trial.covers(workload)]:
            yield f"{incident['id']} includes the unrelated {foreign}"
    investigated = list(filter(trial.covers, trial.investigated))
    if case.has_one_investigation and len(investigated) != 1:
        yield f"it has {len(investigated)} investigations: {investigated}"
    callers = {f"{caller.namespace}/{caller.name}" for caller in case.callers}
    for action in (entry["work"]["action"] for entry in trial.entries):
        if action["remediation"]["kind"] == RESTART and action["service"].partition("/")[2] in callers:
            yield f"Picket offered to restart the caller {action['service']}"


def find_leaks(outputs: Iterable[tuple[str, str, str]]) -> Iterator[str]:
    for reader, source, text in outputs:
        for team, word in WORDS.items():
            if reader not in (team, PLATFORM) and word in text.lower():
                yield f"{reader} read `{word}`, which belongs to {team}, in {source}"


def judge(trial: Trial) -> list[str]:
    sent = [(one["receiver"], f"the {one['kind']} {one['key']}", json.dumps(one)) for one in trial.messages]
    problems = [*trial.errors, *judge_pages(trial), *judge_incidents(trial), *find_leaks([*sent, *trial.outputs])]
    return list(dict.fromkeys(problems))
