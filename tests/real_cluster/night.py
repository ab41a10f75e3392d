"""Runs the test `night`: faults of running systems, once with OpenTelemetry and once with only Prometheus."""

import argparse
import contextlib
import dataclasses
import json
import math
import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

import night_monitoring
import verdict
import workloads
from changes import LIMITS, POLL_INTERVAL_S, START_TIMEOUT_S, UNREADABLE_S_MAX
from mesh import Mesh
from night_cluster import Cluster, placed, steps_of
from night_faults import DNS, Fault, Release, Step, Wait
from night_verdict import Case, Entry, judge
from node import ERRORS, Node, describe, wait_until
from report import print_rows, seconds
from trial import Journal, Kubernetes, requests_csv
from workloads import Json

NAME = "night"
OTEL, PROMETHEUS = VARIANTS = ("night-otel", "night-prometheus")
STAGGER_S = 25
GOOD_FOR_S = 30
# Time for an action that Picket applied just before a fault's limit, and for the test's own remedy.
RECOVERY_S = 75
# The longest wait for all incidents to end, before and after a shared cause.
CALM_S_MAX = 60
SCRAPE_INTERVAL_S = 30


def workload_of(service: str) -> str:
    """Returns NAMESPACE/NAME for one of Picket's identifiers."""
    parts = service.split("/")
    return f"{parts[1]}/{parts[-1]}" if len(parts) > 2 else service


def entries_of(ledger: list[Json]) -> list[Entry]:
    undone = {entry["parent"] for entry in ledger}
    return [
        Entry(
            id=entry["id"],
            workload=workload_of(entry["work"]["action"]["service"]),
            remedy=entry["work"]["action"]["remediation"]["kind"],
            history=tuple((at_ms / 1000, state) for at_ms, state in entry["history"]),
            was_approved=bool(entry["approved_by"]),
            to_revision=entry["work"]["action"]["remediation"].get("to_revision"),
            has_undo=entry["id"] in undone,
        )
        for entry in ledger
        if not entry["parent"] and (entry["proposal"]["agent"] == "sre" or entry["state"] != "shadowed")
    ]


class Trial:
    """Takes the steps of one fault, and ends it if Picket does not."""

    def __init__(self, fault: Fault, cluster: Cluster, loads: dict[str, verdict.Record], journal: Journal) -> None:
        self.fault, self.cluster, self.journal = fault, cluster, journal
        own = placed(fault).values()
        self.culprit = placed(fault)[fault.culprit]
        namespaces = frozenset(one.namespace for one in own)
        self.case = Case(fault, f"{self.culprit.namespace}/{fault.culprit}", namespaces)
        self.loads = {key: loads[key] for one in own if (key := f"{one.namespace}/{one.name}") in loads}
        self.steps, self.waits_until = list(fault.steps), 0.0
        self.records: list[Json] = []
        self.pages: list[Json] = []

    def say(self, text: str) -> None:
        self.journal.say(self.fault.name, f"+{time.time() - self.case.began_at:.0f} s: {text}")

    def good_share(self, start: float, end: float) -> float:
        requests = [request for load in self.loads.values() for request in load.between(start, end)]
        return sum(request.is_good for request in requests) / max(1, len(requests))

    def take(self, step: Step) -> None:
        if isinstance(step, Wait):
            self.waits_until = time.time() + step.seconds
            return
        if isinstance(step, Release) and step.workload == self.fault.culprit:
            self.case.bad_revisions.add(self.cluster.revision(self.culprit) + 1)
        self.cluster.take(step, self.fault)
        self.say(str(step))
        if math.isinf(self.case.healed_at):
            self.case.broken_at = time.time()

    def heal(self) -> None:
        """Applies the remedy that the fault expects of Picket, which shows that it works."""
        self.case.healed_at = time.time()
        self.say(f"the test ends the fault with {self.fault.remedy or 'its cure'}")
        self.steps = [step for one in (self.fault.right, *self.fault.further) for step in steps_of(one, self.fault)]

    def advance(self, entries: list[Entry], is_calm: bool, now: float) -> None:
        case = self.case
        while self.steps and now >= self.waits_until:
            self.take(self.steps[0])
            del self.steps[0]
        share = self.good_share(now - verdict.FAILING_FOR_S, now)
        if not case.had_bad_requests and share < verdict.FAILING_BELOW_SHARE:
            case.had_bad_requests = True
            self.say("requests are bad")
        if self.steps or now < self.waits_until:
            return
        is_good = self.good_share(now - GOOD_FOR_S, now) >= verdict.GOOD_SHARE_MIN
        limit = max(case.broken_at, self.waits_until) + self.fault.limit_s
        repaired_at = max((entry.applied_at for entry in case.repairs(entries)), default=math.inf)
        needs_cure = self.fault.remedy or self.fault.cure
        cured_at = case.healed_at if math.isfinite(case.healed_at) else repaired_at
        # Pages and proposals can come late, and those of a shared cause must still count.
        aftermath_s = CALM_S_MAX if self.fault.is_shared and not is_calm else 0
        if needs_cure and is_good and now >= cured_at + GOOD_FOR_S + aftermath_s:
            self.end(True, entries, now)
        elif now >= case.healed_at + RECOVERY_S + GOOD_FOR_S or (not needs_cure and now >= limit):
            self.end(is_good, entries, now)
        elif math.isinf(case.healed_at) and now >= limit:
            is_recovering = now >= repaired_at and (is_good or now < min(repaired_at, limit) + RECOVERY_S)
            if not is_recovering:
                self.heal()

    def end(self, is_good: bool, entries: list[Entry], now: float) -> None:
        self.case.ended_at, self.case.ends_well = now, is_good
        self.case.without_data = self.cluster.without_data(self.fault)
        self.say(f"{self.case.outcome(entries)}; requests are {'good' if is_good else 'STILL BAD'}")

    def see_incident(self, record: Json, now: float) -> None:
        """Reads a new state of an incident. One from before the fault counts only if it has a new anomaly."""
        incident = record["incident"]
        times_ms = (incident["opened_at"], *(anomaly["onset"] for anomaly in incident["anomalies"]))
        is_own = any(self.case.covers(workload_of(one)) for one in (incident["service"], *incident["services"]))
        if is_own and (incident["id"] in self.case.incidents or max(times_ms) / 1000 >= self.case.began_at):
            self.records.append({"seen_at": now, **record})
            texts = self.case.incidents.setdefault(incident["id"], set())
            texts |= {incident["service"], (record.get("diagnosis") or {}).get("sentence", "")}
            if incident.get("merged_into"):
                texts.clear()

    def see_page(self, page: Json) -> None:
        text, incident = f"{page['key']} {page['text']}", page["key"].partition("|")[0]
        if incident in self.journal.incidents and incident not in self.case.incidents:
            return
        if self.fault.is_shared or any(f"/{namespace}/" in text for namespace in self.case.namespaces):
            self.pages.append(page)
            self.case.pages.setdefault(page["key"], set()).add(page["text"])

    def result(self, entries: list[Entry]) -> Json:
        case, own = self.case, self.case.own(entries)
        applied = [entry for entry in own if entry.is_applied]
        until = min(case.healed_at, case.ended_at, time.time(), *(entry.applied_at for entry in case.repairs(own)))
        first = min((one for one in own if one.proposed_at < until), key=lambda one: one.proposed_at, default=None)
        return {
            "name": self.fault.name,
            "outcome": case.outcome(entries),
            "is_named": case.is_named,
            "first_offer": f"{first.remedy} {first.workload.split('/')[-1]}" if first else None,
            "good_share": self.good_share(case.began_at, until),
            "incident_s": self.records[0]["seen_at"] - case.began_at if self.records else None,
            "action_s": min((entry.applied_at - case.began_at for entry in applied), default=None),
            "incidents": sum(map(bool, case.incidents.values())),
            "pages": len(case.pages),
            "actions": [f"{one.remedy} {one.workload.split('/')[-1]}{'*' * one.was_approved}" for one in applied],
            "times": {
                key: at if math.isfinite(at := getattr(case, key)) else None
                for key in ("began_at", "broken_at", "healed_at", "ended_at")
            },
        }

    def save(self, folder: Path, ledger: list[Json], entries: list[Entry]) -> None:
        folder.mkdir(parents=True)
        own = {entry.id for entry in self.case.own(entries)}
        kept = [entry for entry in ledger if own & {entry["id"], entry["parent"]}]
        for name, content in (("incidents", self.records), ("entries", kept), ("pages", self.pages)):
            (folder / f"{name}.json").write_text(json.dumps(content, indent=2))
        for key, load in self.loads.items():
            (folder / f"requests-{key.split('/')[-1]}.csv").write_text(requests_csv(load))


class Run:
    def __init__(self, variant: str, node: Node, binary: Path, options: argparse.Namespace) -> None:
        self.variant, self.options = variant, options
        self.folder: Path = options.output / variant
        self.folder.mkdir()
        self.faults: list[Fault] = options.night_faults
        self.journal, self.kubernetes = Journal(self.folder), Kubernetes(node)
        limited = next(one for one in self.faults[0].workloads if one.cpu_limit)
        self.mesh = Mesh(node, binary, self.folder / "mesh", scraped_container=limited.name)
        self.cluster = Cluster(self.kubernetes, self.faults, self.mesh.exporter_variables if variant == OTEL else None)
        self.trials: list[Trial] = []
        self.ledger: list[Json] = []
        self.last_said: dict[str, str] = {}
        self.wants_new_program = False

    def say(self, who: str, topic: str, text: str) -> None:
        """Leaves out what was last said on this topic, even if its numbers have changed."""
        if self.last_said.get(topic) != (words := re.sub(r"\d+", "", text)):
            self.last_said[topic] = words
            self.journal.say(who, text)

    def start(self) -> None:
        self.cluster.clear()
        self.journal.say("", f"{self.variant}: the pods are starting")
        self.mesh.configure()
        self.mesh.start_prometheus(night_monitoring.serve(self.kubernetes, self.variant == PROMETHEUS))
        self.kubernetes.apply(self.cluster.dns_objects())
        wait_until(lambda: workloads.is_rolled_out(self.cluster.read(DNS)), START_TIMEOUT_S, "CoreDNS")
        self.cluster.create()
        wait_until(self.cluster.is_rolled_out, START_TIMEOUT_S, "the pods")
        self.cluster.open()
        if self.variant == PROMETHEUS:
            # The observer looks for the applications' metrics when it starts.
            time.sleep(SCRAPE_INTERVAL_S)
        self.mesh.start()
        self.mesh.change_policy({"two_person_severities": []}, LIMITS)
        self.journal.say("", f"the mesh is running; the faults begin after a warm-up of {self.options.warm_up:.0f} s")

    def take_new_program(self) -> None:
        self.wants_new_program = False
        self.mesh.restart(Path(shutil.which(os.environ["PICKET_BINARY"]) or ""))
        self.journal.say("", "Picket has restarted with a new copy of PICKET_BINARY")

    def look(self) -> None:
        self.ledger, records, now = self.mesh.entries(), self.mesh.incidents(), time.time()
        active = [trial for trial in self.trials if trial.case.lasts_at(now)]
        for record in (one for one in records if self.journal.incidents.get(one["incident"]["id"]) != one):
            incident, sentence = record["incident"], (record.get("diagnosis") or {}).get("sentence", "")
            state = f"merged into {incident['merged_into']}" if incident.get("merged_into") else incident["status"]
            namespace, _, name = workload_of(incident["service"]).partition("/")
            self.say(namespace, incident["id"], f"incident {incident['id']} on {name} is {state}: {sentence}")
            for trial in active:
                trial.see_incident(record, now)
        self.journal.see_incidents(records, now)
        while not self.mesh.pages.empty():
            page = {"seen_at": now, **self.mesh.pages.get()}
            self.journal.append("pages.jsonl", json.dumps(page))
            self.journal.say("", f"page: {' '.join(page['text'].split())[:200]}")
            for trial in active:
                trial.see_page(page)
        entries = entries_of(self.ledger)
        for entry in entries:
            namespace, state = entry.workload.partition("/")[0], entry.history[-1][1]
            self.say(namespace, f"entry {entry.id}", f"{entry} is {state}")
        for waiting in (entry["id"] for entry in self.ledger if entry["state"] == "awaiting_approval"):
            try:
                self.mesh.picket("approve", waiting, "--json")
            except subprocess.CalledProcessError as error:
                self.say("", f"approval of {waiting}", describe(error))
        for trial in active:
            trial.advance(entries, self.is_calm(), now)

    def is_calm(self) -> bool:
        return all(one["incident"]["status"] == "resolved" for one in self.journal.incidents.values())

    def begin_next_fault(self, warm_at: float) -> None:
        now, cases = time.time(), [trial.case for trial in self.trials if math.isfinite(trial.case.began_at)]
        if len(cases) == len(self.trials):
            return
        case = self.trials[len(cases)].case
        begins_at = max([warm_at, *(one.began_at + (self.options.stagger or STAGGER_S) for one in cases)])
        if case.fault.is_shared and cases:
            has_waited = cases[-1].fault.is_shared or self.is_calm()
            begins_at = max(one.ended_at for one in cases) + (0 if has_waited else CALM_S_MAX)
        if now >= begins_at:
            case.began_at = now

    def watch(self, faults: list[Fault], warm_up_s: float) -> None:
        in_order = sorted(faults, key=lambda fault: fault.is_shared)
        self.trials = [Trial(fault, self.cluster, self.cluster.requests, self.journal) for fault in in_order]
        read_at = time.time()
        warm_at = read_at + warm_up_s
        while any(math.isinf(trial.case.ended_at) for trial in self.trials):
            if self.wants_new_program:
                self.take_new_program()
            self.mesh.check_processes()
            try:
                self.begin_next_fault(warm_at)
                self.look()
                read_at = time.time()
            except ERRORS as error:
                if time.time() - read_at > UNREADABLE_S_MAX:
                    raise
                self.journal.say("", f"trying again: {describe(error)}")
            time.sleep(POLL_INTERVAL_S)

    def report(self, folder: Path, began_at: float) -> bool:
        entries = [entry for entry in entries_of(self.ledger) if entry.proposed_at >= began_at]
        folder.mkdir(exist_ok=True)
        self.journal.save(self.ledger)
        self.kubernetes.save_state(folder)
        results = [trial.result(entries) for trial in self.trials]
        rows = [
            ["fault", "outcome", "named", "good", "incident", "action", "incidents", "pages", "actions (* approved)"]
        ]
        for trial, one in zip(self.trials, results, strict=True):
            trial.save(folder / "faults" / trial.fault.name, self.ledger, entries)
            row = [one["name"], one["outcome"], "yes" if one["is_named"] else "no", f"{one['good_share']:.0%}"]
            row += [seconds(one["incident_s"]), seconds(one["action_s"]), str(one["incidents"]), str(one["pages"])]
            rows.append([*row, ", ".join(one["actions"]) or "-"])
        found = judge([trial.case for trial in self.trials], entries, self.variant == OTEL)
        minutes = (time.time() - began_at) / 60
        print()
        print_rows(rows)
        print(f"\n{self.variant}: {found.solved} of {len(results)} faults were solved, in {minutes:.0f} minutes")
        for problem in found.problems:
            print(f"FAILED: {problem}")
        has_passed = bool(results) and not found.problems
        summary = {"passed": has_passed, **dataclasses.asdict(found), "minutes": minutes, "faults": results}
        (folder / "results.json").write_text(json.dumps(summary, indent=2) + "\n")
        print(f"the results are in {folder / 'results.json'}", flush=True)
        return has_passed

    def faults_to_repeat(self) -> list[Fault]:
        file = self.folder / "again"
        self.journal.say("", f"to repeat faults with a new PICKET_BINARY, write their names or nothing to {file}")
        wait_until(file.exists, math.inf, str(file))
        self.take_new_program()
        names = file.read_text().split()
        file.unlink()
        return [fault for fault in self.faults if fault.name in names or not names]

    def play(self, folder: Path, faults: list[Fault]) -> tuple[bool, bool]:
        """Returns whether the faults passed, and whether the run can go on."""
        began_at, has_ended, is_first = time.time(), False, not self.cluster.loads
        try:
            if is_first:
                self.start()
            self.watch(faults, self.options.warm_up if is_first else min(self.options.warm_up, CALM_S_MAX))
            has_ended = True
        except ERRORS as error:
            self.journal.say("", f"the run cannot go on: {describe(error)}")
        finally:
            has_passed = self.report(folder, began_at)
        return has_passed and has_ended, has_ended

    def run(self) -> bool:
        signal.signal(signal.SIGUSR1, lambda *_: setattr(self, "wants_new_program", True))
        try:
            has_passed, can_go_on = self.play(self.folder, self.faults)
            while self.options.keep and can_go_on:
                faults = self.faults_to_repeat()
                has_passed, can_go_on = self.play(self.folder / time.strftime("again-%H%M%S"), faults)
            return has_passed
        finally:
            self.mesh.stop()
            with contextlib.suppress(*ERRORS):
                self.cluster.clear()
