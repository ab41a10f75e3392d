"""Runs the test `rollback-order`: one image stops four workloads, whose rollbacks are approved minutes apart."""

import contextlib
import json
import time
from pathlib import Path

import night_monitoring
import recorded_faults
import verdict
from changes import LIMITS, POLL_INTERVAL_S, START_TIMEOUT_S, UNREADABLE_S_MAX
from fault_take import FURTHER_REMEDY_GAP_S
from mesh import CLUSTER, Mesh
from night import entries_of
from night_cluster import Cluster
from night_faults import ROLLBACK, Fault
from night_verdict import Entry
from node import ERRORS, Node, describe, wait_until
from trial import Journal, Kubernetes
from workloads import Json

NAME = "rollback-order"
FAULTS = [fault for fault in recorded_faults.FAULTS if fault.further]
# Crashes need no baseline, but the observer must have seen the requests succeed.
WARM_UP_S = 90
LIMIT_S = 1200


def order_of(fault: Fault) -> list[str]:
    return [f"{fault.name}/{remedy.workload}" for remedy in (fault.right, *fault.further)]


def next_approval(fault: Fault, entries: list[Entry], now: float) -> Entry | None:
    """Returns the waiting rollback whose turn has come."""
    for workload in order_of(fault):
        own = [entry for entry in entries if entry.workload == workload and entry.remedy == ROLLBACK]
        applied_at = next((entry.applied_at for entry in own if entry.is_applied), None)
        if applied_at is None:
            return next((entry for entry in own if entry.history[-1][1] == "awaiting_approval"), None)
        if now < applied_at + FURTHER_REMEDY_GAP_S:
            break
    return None


class Run:
    def __init__(self, node: Node, binary: Path, output: Path) -> None:
        self.folder = output / NAME
        self.folder.mkdir()
        self.journal, self.kubernetes = Journal(self.folder), Kubernetes(node)
        self.mesh = Mesh(node, binary, self.folder / "mesh", scraped_container="front")
        self.cluster = Cluster(self.kubernetes, FAULTS, self.mesh.exporter_variables)
        self.ledger: list[Json] = []
        self.grades: dict[str, Json] = {}

    def start(self) -> None:
        self.mesh.configure()
        self.mesh.start_prometheus(night_monitoring.serve(self.kubernetes, False))
        self.cluster.create()
        wait_until(self.cluster.is_rolled_out, START_TIMEOUT_S, "the pods")
        self.cluster.open()
        self.mesh.start()
        self.mesh.change_policy({"two_person_severities": []}, LIMITS)
        # In Assist, each rollback waits for its approval. An undo needs none.
        self.mesh.picket("phase", "demote", "sre", "--why", NAME)
        self.mesh.picket("phase", "grant", CLUSTER, "--agent", "sre", "--why", NAME)
        self.journal.say(NAME, f"the faults begin after a warm-up of {WARM_UP_S} s")
        time.sleep(WARM_UP_S)
        for fault in FAULTS:
            for step in fault.steps:
                self.cluster.take(step, fault)

    def look(self) -> None:
        self.ledger, now = self.mesh.entries(), time.time()
        self.journal.see_incidents(self.mesh.incidents(), now)
        while not self.mesh.pages.empty():
            self.journal.append("pages.jsonl", json.dumps({"seen_at": now, **self.mesh.pages.get()}))
        entries, outcomes = entries_of(self.ledger), {entry["id"]: entry["outcome"] for entry in self.ledger}
        for entry in entries:
            if (outcome := outcomes[entry.id]) and entry.workload not in self.grades:
                self.grades[entry.workload] = outcome
                self.journal.say(NAME, f"{entry} is graded {outcome['outcome']}: {outcome['why']}")
        for due in filter(None, (next_approval(fault, entries, now) for fault in FAULTS)):
            self.mesh.picket("approve", due.id, "--json")
            self.journal.say(NAME, f"approved {due}")

    def problems(self) -> list[str]:
        found = [f"{entry} was undone" for entry in entries_of(self.ledger) if entry.has_undo]
        for workload in (workload for fault in FAULTS for workload in order_of(fault)):
            if (grade := self.grades.get(workload, {}).get("outcome", "missing")) != "recovered":
                found.append(f"the grade of the rollback of {workload} is {grade}")
        for name, record in self.cluster.requests.items():
            # A busy machine makes requests slow, which says nothing about a rollback.
            statuses = [one.status for one in record.between(time.time() - verdict.FAILING_FOR_S, time.time())]
            if statuses.count(200) < max(1, verdict.GOOD_SHARE_MIN * len(statuses)):
                found.append(f"requests to {name} still fail")
        return found

    def watch(self) -> None:
        began_at = read_at = time.time()
        while self.problems() and time.time() - began_at < LIMIT_S:
            self.mesh.check_processes()
            try:
                self.look()
                read_at = time.time()
            except ERRORS as error:
                if time.time() - read_at > UNREADABLE_S_MAX:
                    raise
                self.journal.say(NAME, f"trying again: {describe(error)}")
            if any(grade["outcome"] == "regressed" for grade in self.grades.values()):
                return
            time.sleep(POLL_INTERVAL_S)

    def run(self) -> bool:
        try:
            self.start()
            self.watch()
            problems = self.problems()
        except ERRORS as error:
            problems = [f"the run cannot go on: {describe(error)}"]
        finally:
            self.mesh.stop()
            self.journal.save(self.ledger)
            self.kubernetes.save_state(self.folder)
            with contextlib.suppress(*ERRORS):
                self.cluster.remove()
        print(f"{NAME}: {'failed:' if problems else 'passed'}", *problems, sep="\n  ", flush=True)
        return not problems
