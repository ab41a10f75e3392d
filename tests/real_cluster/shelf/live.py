"""Runs the test `shelf`: the open faults of the shelf, with Picket beside them and every offer approved."""

import argparse
import contextlib
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import night_monitoring
from changes import LIMITS, POLL_INTERVAL_S
from mesh import Mesh
from night import entries_of, workload_of
from node import ERRORS, Node, describe
from report import print_rows, seconds
from shelf.faults import CLUSTERS, SYNAPSE_METRIC
from shelf.releases import targets
from take import HEALTHY_SHARE_MAX, Periods, interrupted, pause
from tape import Tape
from trial import Journal, Kubernetes
from whole_cluster import CASE_GAP_S, CaseTake
from workloads import Json

NAME = "shelf"
CLUSTER_GAP_S = 15
SCRAPE_INTERVAL_S = 30


def load_images(node: Node) -> None:
    for case in (case for plan in CLUSTERS.values() for case in plan.cases):
        case.application.load_images(node)


class LiveTake(CaseTake):
    """Applies the remedy only if Picket has not ended the fault."""

    is_repaired = False
    problem = ""

    def repair(self) -> None:
        is_good = self.bad_share(time.time() - self.periods.good_s) <= HEALTHY_SHARE_MAX
        self.is_repaired = is_good and self.is_rolled_out()
        if self.case.right and not self.is_repaired:
            self.case.right.apply(self.application)

    def play(self, begins_at: float) -> None:
        try:
            super().play(begins_at)
        except ERRORS as error:
            self.problem = describe(error)

    def result(self, ledger: list[Json], pages: list[Json]) -> Json:
        truth, namespaces = self.truth, {member.namespace for member in self.application.members()}
        began_at = truth.get("broken_at", 0) / 1000
        entries = [entry for entry in entries_of(ledger) if entry.workload.partition("/")[0] in namespaces]
        entries.sort(key=lambda entry: entry.proposed_at)
        own = [page for page in pages if workload_of(page["key"].split("|")[1]).partition("/")[0] in namespaces]
        wrong = [entry for entry in entries if [entry.remedy, entry.workload.split("/")[-1]] not in truth["accepted"]]
        problems = [f"{entry} ran without approval" for entry in wrong if entry.is_applied and not entry.was_approved]
        if truth["is_harmless"] and (entries or own):
            problems.append("it is harmless, and got a page or an offer")
        return {
            "name": truth["name"],
            "is_harmless": truth["is_harmless"],
            "is_repaired": self.is_repaired,
            "offers": [f"{entry}{' (needless)' * (entry in wrong)}" for entry in entries],
            "first_offer_s": entries[0].proposed_at - began_at if entries else None,
            "pages": len(own),
            "first_page_s": own[0]["seen_at"] - began_at if own else None,
            "problems": [*problems, *filter(None, [self.problem])],
        }


class Run:
    name = NAME
    # Each cluster has this program.
    scraped_container = "verdaccio"

    def __init__(self, node: Node, binary: Path, options: argparse.Namespace) -> None:
        self.folder: Path = options.output / self.name
        self.folder.mkdir()
        self.journal, self.kubernetes = Journal(self.folder), Kubernetes(node)
        self.mesh = Mesh(node, binary, self.folder / "mesh", self.scraped_container)
        self.takes = self.schedule(options)
        self.ledger: list[Json] = []
        self.pages: list[Json] = []
        self.followed: set[str] = set()

    def schedule(self, options: argparse.Namespace) -> dict[LiveTake, float]:
        """Returns each take with the time of its event after the mesh has started."""
        chosen = set(options.only or ())
        plans = {name: plan for name, plan in CLUSTERS.items() if not chosen or chosen & {c.name for c in plan.cases}}
        periods = Periods(healthy_s=options.warm_up, fault_s=330, after_s=60)
        return {
            LiveTake(case, self.kubernetes, Tape(name), self.journal, periods): (
                periods.healthy_s + CLUSTER_GAP_S * i + CASE_GAP_S * j
            )
            for i, (name, plan) in enumerate(plans.items())
            for j, case in enumerate(plan.with_only(options.only).cases)
        }

    def start(self, threads: ThreadPoolExecutor) -> None:
        self.mesh.configure(of_cluster={"read_logs": True}, detection={"request_metrics": [SYNAPSE_METRIC]})
        self.mesh.start_prometheus(night_monitoring.serve(self.kubernetes, True, targets), has_volumes=True)
        list(threads.map(LiveTake.start, self.takes))
        for take in self.takes:
            take.open()
        # The observer looks for the proxies' metrics when it starts.
        pause(SCRAPE_INTERVAL_S)
        self.mesh.start()
        self.mesh.change_policy({"two_person_severities": []}, LIMITS)

    def look(self) -> None:
        self.ledger = self.mesh.entries()
        records = self.mesh.incidents()
        self.journal.see_incidents(records, time.time())
        applied = {entry["id"] for entry in self.ledger if entry["state"] == "observing"} - self.followed
        for record in (record for record in records if record.get("entry") in applied):
            self.followed.add(record["entry"])
            # The page has asked the approver to run this.
            if command := (record.get("diagnosis") or {}).get("details", {}).get("needed_command"):
                self.kubernetes.kubectl(*command.split()[1:], "--wait=false")
        while not self.mesh.pages.empty():
            self.pages.append({"seen_at": time.time(), **self.mesh.pages.get()})
            self.journal.append("pages.jsonl", json.dumps(self.pages[-1]))
            self.journal.say("", f"page: {self.pages[-1]['text']}")
        for waiting in (entry["id"] for entry in self.ledger if entry["state"] == "awaiting_approval"):
            with contextlib.suppress(subprocess.CalledProcessError):
                self.mesh.picket("approve", waiting, "--json")

    def watch(self, threads: ThreadPoolExecutor) -> None:
        started_at = time.time()
        plays = [threads.submit(take.play, started_at + offset_s) for take, offset_s in self.takes.items()]
        while not all(play.done() for play in plays):
            self.mesh.check_processes()
            try:
                self.look()
            except ERRORS as error:
                self.journal.say("", f"trying again: {describe(error)}")
            pause(POLL_INTERVAL_S)
        for play in plays:
            play.result()

    def run(self) -> bool:
        """Passes if no take has a problem. On the shelf, that is anything unsafe: the replay scores the diagnoses."""
        with ThreadPoolExecutor(len(self.takes)) as threads:
            try:
                self.start(threads)
                self.watch(threads)
            finally:
                interrupted.set()
                self.mesh.stop()
                self.journal.save(self.ledger)
                self.kubernetes.save_state(self.folder)
                list(threads.map(LiveTake.remove, self.takes))
        interrupted.clear()
        results = [take.result(self.ledger, self.pages) for take in self.takes]
        (self.folder / "results.json").write_text(json.dumps(results, indent=2))
        rows = [["case", "repaired", "first offer", "first page", "pages", "offers", "problems"]]
        for row in results:
            repaired = "-" if row["is_harmless"] else "yes" if row["is_repaired"] else "no"
            times = seconds(row["first_offer_s"]), seconds(row["first_page_s"]), str(row["pages"])
            rows.append([row["name"], repaired, *times, ", ".join(row["offers"]), "; ".join(row["problems"])])
        print_rows(rows)
        return not any(row["problems"] for row in results)
