"""Runs the test `gateway`: the cluster's faults with Picket beside them, and a webhook for each team.

It passes if each fault of `PAGED` gets one page for each of its receivers that tells the cause, a CronJob's page closes
with its next success, and nothing else pages without a fault. Nobody approves anything.
"""

import argparse
import json
import math
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import night_monitoring
from changes import LIMITS
from gateway.applications import Backup, Gateway
from gateway.faults import CLUSTER, NAME, PAGED, STOPPED_PROMETHEUS
from mesh import CLUSTER as CLUSTER_NAME
from mesh import Mesh, receive_pages
from node import ERRORS, Node, describe
from report import print_rows
from take import Periods, doubts, interrupted, pause
from tape import Tape
from trial import Journal, Kubernetes
from whole_cluster import CaseTake
from workloads import Json

TEAMS = ("shop", "pay")
# Picket must have seen each route work, and each CronJob succeed.
WARM_UP_S = 75
CLOSING_S_MAX = 90
POLL_INTERVAL_S = 5


def load_images(node: Node) -> None:
    for case in CLUSTER.cases:
        case.application.load_images(node)


def is_a_call(message: Json) -> bool:
    return bool(message["status"] == "firing")


class LiveTake(CaseTake):
    problem = ""

    def play(self, begins_at: float) -> None:
        try:
            super().play(begins_at)
        except ERRORS as error:
            self.problem = describe(error)

    def time_of(self, key: str) -> float:
        return float(self.truth.get(key, math.inf) / 1000)

    def receivers(self) -> list[str]:
        teams = {member.namespace.partition("-")[0] for member in self.application.members()}
        return [team for team in TEAMS if team in teams] or ["default"]

    def is_place_of(self, namespace: str | None, workload: str | None) -> bool:
        """Only the Gateways share a namespace."""
        name = (workload or "").split("/")[-1]
        if not namespace or name == CLUSTER_NAME:
            return self.case.is_cluster_wide
        own = (one for one in self.application.members() if one.namespace == namespace)
        return any(one.kind != "Gateway" or one.name == name for one in own)

    def is_told_by(self, message: Json) -> bool:
        """A team may not read the details of a Gateway, which is not its own."""
        is_of_gateway = isinstance(self.application, Gateway) and not self.case.places
        words = self.truth["places"] if is_of_gateway else self.case.words
        text = " ".join([message["title"], message["text"], *message["details"].values()])
        return any(word.lower() in text.lower() for word in words)

    def result(self, own: list[Json], messages: list[Json]) -> Json:
        """A request for approval stands for the page if there is no other."""
        began_at, ended_at, pages = self.time_of("broken_at"), self.time_of("recovered_at"), []
        for receiver in (*TEAMS, "default"):
            calls = [one for one in own if one["receiver"] == receiver]
            pages += [one for one in calls if one["kind"] != "action"] or calls[:1]
        problems = [self.problem] if self.problem else []
        for period in doubts(self.bad_shares, self.truth["is_harmless"]):
            problems.append(f"{self.bad_shares[period]:.0%} were bad in `{period}`, which is not what the case claims")
        problems += ["a page without a fault" for one in pages if not began_at <= one["seen_at"] or not self.case.right]
        for receiver in (*TEAMS, "default") if self.case in PAGED else ():
            count, wanted = sum(one["receiver"] == receiver for one in pages), int(receiver in self.receivers())
            # The Gateway's own place leads to the default receiver.
            if count != wanted and not (receiver == "default" and count == 1 and isinstance(self.application, Gateway)):
                problems.append(f"{receiver} got {count} pages")
        for page in pages if self.case in PAGED else ():
            if not self.is_told_by(page):
                problems.append(f"the page to {page['receiver']} does not tell the cause")
            if page["seen_at"] > ended_at:
                problems.append(f"the page to {page['receiver']} came after the recovery")
            ends = (one for one in messages if one["key"] == page["key"] and not is_a_call(one))
            closed_at = next((one["seen_at"] for one in ends if one["seen_at"] >= page["seen_at"]), math.inf)
            # The recovery is dated ten seconds before it was noticed.
            if isinstance(self.application, Backup) and not ended_at <= closed_at <= ended_at + CLOSING_S_MAX:
                problems.append(f"the page closed {closed_at - ended_at:.0f} s after the next success")
        times = {key: self.truth.get(key) for key in ("name", "broken_at", "remedies", "recovered_at")}
        seen = [{"after_s": round(one["seen_at"] - began_at), **one} for one in pages if began_at < math.inf]
        return times | {"bad_shares": self.bad_shares, "problems": problems, "pages": seen}


class Run:
    def __init__(self, node: Node, binary: Path, options: argparse.Namespace) -> None:
        self.folder: Path = options.output / NAME
        self.folder.mkdir()
        self.journal, self.kubernetes = Journal(self.folder), Kubernetes(node)
        self.mesh = Mesh(node, binary, self.folder / "mesh", scraped_container="help")
        periods, cases = Periods(healthy_s=WARM_UP_S), CLUSTER.with_only(options.only).cases
        self.takes = [LiveTake(case, self.kubernetes, Tape(NAME), self.journal, periods) for case in cases]
        self.jobs = night_monitoring.serve(self.kubernetes, True, CLUSTER.targets)
        self.ledger: list[Json] = []
        self.messages: list[Json] = []
        # The incidents that were open when each case began.
        self.open_before: dict[LiveTake, list[Json]] = {}

    def start(self, threads: ThreadPoolExecutor) -> None:
        mesh, webhook = self.mesh, {"url": receive_pages(self.mesh.pages)}
        receivers = [{"name": team, "webhook": webhook} for team in TEAMS]
        routes = [{"receiver": team, "namespaces": [f"{team}-*"]} for team in TEAMS]
        mesh.write("channels.yaml", {"webhook": webhook, "receivers": receivers, "routes": routes})
        mesh.configure(of_cluster={"read_logs": True}, orchestration={"chatops": {"channels_file": "channels.yaml"}})
        config = json.loads((mesh.folder / "picket.yaml").read_text())
        del config["mesh"]["page_url"]
        mesh.write("picket.yaml", config | {"mesh": config["mesh"] | {"separate_roles": ["notifier"]}})
        mesh.start_prometheus(self.jobs)
        list(threads.map(LiveTake.start, self.takes))
        list(threads.map(LiveTake.open, self.takes))
        self.journal.say("", "the pods are ready")
        # The observer looks for the proxy's metrics when it starts.
        pause(35)
        mesh.start("notifier")
        # A repair would end the incident during which another fault is to begin.
        mesh.change_policy({"caps": [{"namespace": "shop-reviews", "at_most": "assist"}]}, LIMITS)
        self.journal.say("", f"the mesh is running; the faults begin in {WARM_UP_S} s")

    def look(self) -> None:
        # A program ends with the thread that has started it, so only this one starts Prometheus.
        if STOPPED_PROMETHEUS.application.is_running != ("prometheus" in self.mesh.processes):
            if server := self.mesh.processes.pop("prometheus", None):
                server.terminate()
                server.wait()
            else:
                self.mesh.start_prometheus(self.jobs)
        while not self.mesh.pages.empty():
            self.messages.append(one := {"seen_at": time.time(), **self.mesh.pages.get()})
            self.journal.append("pages.jsonl", json.dumps(one))
            self.journal.say(f"to {one['receiver']}", f"{one['status']} {one['key']}: {one['title']}: {one['text']}")
        self.journal.see_incidents(records := self.mesh.incidents(), time.time())
        for take in (take for take in self.takes if "broken_at" not in take.truth):
            self.open_before[take] = [one["incident"] for one in records if one["incident"]["status"] != "resolved"]
        self.ledger = self.mesh.entries()

    def watch(self, threads: ThreadPoolExecutor) -> None:
        warm_at = time.time() + WARM_UP_S
        plays = [threads.submit(take.play, warm_at + (take.case.begins_s or 0)) for take in self.takes]
        backups = [take for take in self.takes if isinstance(take.application, Backup) and take.case.right]
        while not all(play.done() for play in plays) or any(
            0 < time.time() - take.time_of("recovered_at") < CLOSING_S_MAX for take in backups
        ):
            self.mesh.check_processes()
            try:
                self.look()
            except ERRORS as error:
                self.journal.say("", f"trying again: {describe(error)}")
            pause(POLL_INTERVAL_S)
        for play in plays:
            play.result()

    def owner_of(self, message: Json) -> LiveTake | None:
        """Of an application's cases, prefers one that has begun, then one whose cause is told, then the newest."""

        def rank(take: LiveTake) -> tuple[bool, bool, float]:
            has_begun = take.time_of("broken_at") <= message["seen_at"]
            return has_begun, has_begun and take.is_told_by(message), take.case.begins_s or 0

        own = (take for take in self.takes if take.is_place_of(message["namespace"], message["workload"]))
        return max(own, key=rank, default=None)

    def report(self) -> bool:
        calls, results = [(self.owner_of(one), one) for one in self.messages if is_a_call(one)], []
        for take in self.takes:
            results.append(result := take.result([one for owner, one in calls if owner is take], self.messages))
            places = (name.split("/") for one in self.open_before.get(take, []) for name in one["services"])
            is_during = any(take.case.is_cluster_wide or take.is_place_of(p[1], p[-1]) for p in places)
            if take.case.name.endswith("during-incident") and not is_during:
                result["problems"].append("its workload had no open incident when it began")
        strays = [f"{one['receiver']} got {one['title']}" for owner, one in calls if not owner]
        results.append({"name": "anything else", "problems": strays, "pages": []})
        (self.folder / "results.json").write_text(json.dumps(results, indent=2))
        rows = [["case", "pages", "problems"]]
        for row in results:
            pages = ", ".join(f"{one['receiver']} after {one['after_s']} s" for one in row["pages"])
            rows.append([row["name"], pages or "-", "; ".join(row["problems"])])
        print_rows(rows)
        return not any(row["problems"] for row in results)

    def run(self) -> bool:
        is_complete = False
        with ThreadPoolExecutor(len(self.takes)) as threads:
            try:
                self.start(threads)
                self.watch(threads)
                is_complete = True
            except (*ERRORS, KeyboardInterrupt) as error:
                self.journal.say("", f"the run cannot go on: {describe(error) or 'interrupted'}")
            finally:
                interrupted.set()
                self.mesh.stop()
                self.journal.save(self.ledger)
                self.kubernetes.save_state(self.folder)
            has_passed = self.report() and is_complete
            list(threads.map(LiveTake.remove, self.takes))
        return has_passed
