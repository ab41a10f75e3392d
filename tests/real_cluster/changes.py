"""Runs the tests `changes` and `ordinary-hour` side by side, on one node and with one mesh."""

import argparse
import contextlib
import json
import time
from pathlib import Path

import blame
import entrance
import ordinary
import workloads
from change_trial import FaultTrial, OrdinaryTrial
from edits import TAINT, Namespace
from enforcer import Enforcer
from mesh import Mesh
from node import ERRORS, Node, describe, require_programs, wait_until
from report import print_rows, seconds
from trial import Journal, Kubernetes, requests_csv
from workloads import Json

NAME = "changes"
POLL_INTERVAL_S = 2
STAGGER_S = 8
START_TIMEOUT_S = 900
UNREADABLE_S_MAX = 60
# Far more goes wrong at once than the default limits are made for.
LIMITS = {
    "max_fleet_restart_ratio": 0.25,
    "max_open_actions": 64,
    "max_actions_per_hour": 200,
    "breaker_failures": 50,
    "warmup_ms": 10_000,
}
LISTS = {
    "Deployment": "/apis/apps/v1/deployments",
    "Service": "/api/v1/services",
    "Ingress": "/apis/networking.k8s.io/v1/ingresses",
    "HTTPRoute": "/apis/gateway.networking.k8s.io/v1/httproutes",
}
CLUSTER_KINDS = "validatingwebhookconfigurations,mutatingwebhookconfigurations,clusterroles,clusterrolebindings"
SAVED_KINDS = "namespaces,nodes,deployments,services,endpointslices,configmaps,ingresses,networkpolicies,hpa,quota"


class Run:
    def __init__(self, node: Node, binary: Path, options: argparse.Namespace) -> None:
        self.folder: Path = options.output / NAME
        self.folder.mkdir()
        self.options, self.journal = options, Journal(self.folder)
        self.kubernetes, self.mesh = Kubernetes(node), Mesh(node, binary, self.folder / "mesh", scraped_container="api")
        say = self.journal.say
        self.faults = [FaultTrial(fault, self.namespace(fault.name), self.mesh, say) for fault in options.chosen_faults]
        self.trials: list[FaultTrial | OrdinaryTrial] = [*self.faults]
        if options.ordinary:
            self.trials.append(OrdinaryTrial(options.hour, self.namespace(ordinary.NAME), self.mesh, say))
        self.entries: list[Json] = []

    def namespace(self, name: str) -> Namespace:
        return Namespace(name, self.kubernetes, self.mesh.exporter_variables)

    def items(self, kind: str) -> list[Json]:
        return list(self.kubernetes.get(f"{LISTS[kind]}?resourceVersion=0")["items"])

    def clear(self) -> None:
        self.kubernetes.kubectl("delete", CLUSTER_KINDS, "--selector", workloads.LABEL)
        # kubectl fails if the node has no such taint.
        with contextlib.suppress(*ERRORS):
            self.kubernetes.kubectl("taint", "node", self.kubernetes.node.name, f"{TAINT}-")
        self.kubernetes.kubectl("delete", "namespaces", "--selector", workloads.LABEL)

    def start(self) -> None:
        self.clear()
        self.kubernetes.apply([entrance.ROUTE_DEFINITION])
        self.kubernetes.kubectl("wait", "--for=condition=Established", "customresourcedefinitions", "--all")
        self.kubernetes.apply([one for trial in self.trials for one in trial.objects])
        self.journal.say("", "the pods are starting")
        opaque = {trial.name for trial in self.faults if trial.fault.is_opaque}
        self.mesh.configure([trial.name for trial in self.trials if trial.name not in opaque])
        self.mesh.start_prometheus()
        wait_until(lambda: all(map(workloads.is_rolled_out, self.items("Deployment"))), START_TIMEOUT_S, "the pods")
        self.mesh.start()
        self.mesh.change_policy({"two_person_severities": []}, LIMITS)
        self.journal.say("", f"the mesh is running; the changes begin after a warm-up of {self.options.warm_up:.0f} s")
        begins_at, stagger_s = time.time() + self.options.warm_up, self.options.stagger or STAGGER_S
        for index, trial in enumerate(self.trials):
            trial.plan(begins_at + (index * stagger_s if isinstance(trial, FaultTrial) else 0))

    def look(self) -> None:
        objects = {kind: self.items(kind) for kind in LISTS}
        self.entries, records, now = self.mesh.entries(), self.mesh.incidents(), time.time()
        self.journal.see_incidents(records, now)
        for trial in self.trials:
            trial.see_objects(objects, now)
            trial.see_incidents(records, now)
            trial.see_entries(self.entries)
            trial.advance(now)
        while not self.mesh.pages.empty():
            page = self.mesh.pages.get()
            self.journal.append("pages.jsonl", json.dumps({"seen_at": now, **page}))
            for trial in self.trials:
                trial.record.pages += now >= trial.record.fault_at and trial.owns(f"{page['key']} {page['text']}")

    def watch(self, enforcer: Enforcer) -> None:
        read_at = time.time()
        while not all(trial.decided_at for trial in self.trials) and not enforcer.error:
            self.mesh.check_processes()
            try:
                self.look()
                read_at = time.time()
            except ERRORS as error:
                if time.time() - read_at > UNREADABLE_S_MAX:
                    raise
                self.journal.say("", f"trying again: {describe(error)}")
            time.sleep(POLL_INTERVAL_S)

    def save(self) -> None:
        self.journal.save(self.entries)
        for trial in self.trials:
            (self.folder / f"requests-{trial.name}.csv").write_text(requests_csv(trial.record))
        self.kubernetes.save_state(self.folder)
        with contextlib.suppress(*ERRORS):
            objects = self.kubernetes.kubectl("get", SAVED_KINDS, "-A", "--show-managed-fields", "--output=json")
            (self.folder / "objects.json").write_text(objects)

    def report(self, ended_at: float) -> bool:
        rows = [["test", "verdict", "named after", "way back", "approvals", "pages", "actions"]]
        results: list[Json] = []
        for trial in self.trials:
            case, record, problems = trial.case, trial.record, trial.problems(ended_at)
            way = trial.fault.way.value if isinstance(trial, FaultTrial) else None
            actions = [f"{action.remedy} ({action.state})" for _, action in record.applied]
            actions += ["by a person"] if case.followed_at else []
            verdict = "FAILED" if problems else "missed" if way and not case.is_named_in_time else "passed"
            counts = map(str, (record.approvals, record.pages))
            rows.append([trial.name, verdict, seconds(case.named_s), way or "-", *counts, ", ".join(actions) or "-"])
            if record.early_incidents:
                case.notes.add(f"{len(record.early_incidents)} incidents before the changes")
            if record.resolved_while_failing_at:
                case.notes.add("it was shown as resolved while requests failed")
            results.append(
                {
                    "name": trial.name,
                    "verdict": verdict,
                    "problems": problems,
                    "notes": sorted(case.notes),
                    "symptom_at": case.symptom_at,
                    "named_s": case.named_s,
                    "named_as": case.named_as,
                    "actions": actions,
                    "incidents": sorted(record.incidents),
                }
            )
        print()
        print_rows(rows)
        problems = [f"{one['name']}: {problem}" for one in results for problem in one["problems"]]
        named = sum(trial.case.is_named_in_time for trial in self.faults)
        score = f"{named} of {len(self.faults)} causes were named within {blame.NAMED_WITHIN_S} s"
        if named < blame.NAMED_SHARE_MIN * len(self.faults):
            problems.append(f"only {score}")
        notes = [f"note: {one['name']}: {note}" for one in results for note in one["notes"]]
        print("", *notes, *([score] if self.faults else []), *(f"FAILED: {one}" for one in problems), sep="\n")
        summary = {"passed": not problems, "problems": problems, "named": named, "tests": results}
        (self.folder / "results.json").write_text(json.dumps(summary, indent=2) + "\n")
        print(f"the results are in {self.folder / 'results.json'}")
        return not problems

    def run(self) -> bool:
        require_programs({"nft": "nftables"})
        has_ended = False
        try:
            with (enforcer := Enforcer(self.kubernetes, POLL_INTERVAL_S)):
                self.start()
                self.watch(enforcer)
            has_ended = True
        except KeyboardInterrupt:
            self.journal.say("", "interrupted")
        except ERRORS as error:
            self.journal.say("", f"the run cannot go on: {describe(error)}")
        finally:
            ended_at = time.time()
            for load in (trial.load for trial in self.trials if trial.load):
                load.has_ended = True
            self.mesh.stop()
            self.save()
        return self.report(ended_at) and has_ended
