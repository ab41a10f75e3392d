"""Runs one scenario: starts its load and its fault, and records what Picket does in its namespace."""

import contextlib
import dataclasses
import json
import shutil
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import verdict
import workloads
from images import at_usual_priority
from load import Load
from mesh import CLUSTER, Mesh, get_json
from node import ERRORS, Node, describe, run
from scenarios import Expect, InProcess, NewDeployments, Release, ScaleToZero, Scenario, Traffic
from workloads import Json


class Kubernetes:
    """Reads through the API, and makes changes with kubectl, as a person would."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.tls = ssl.create_default_context(cafile=node.folder / "ca.crt")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def get(self, path: str) -> Any:
        self.node.enter_network()
        return get_json(f"https://{self.node.address}:6443{path}", self.tls, "admin")

    def kubectl(self, *arguments: str) -> str:
        return run([*at_usual_priority(), *self.node.kubectl, *arguments], timeout_s=300)

    def apply(self, objects: list[Json]) -> None:
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        run([*at_usual_priority(), *self.node.kubectl, "apply", "--validate=false", "-f", "-"], manifest, timeout_s=600)

    def save_state(self, folder: Path) -> None:
        for source, copy in (("logs", "node"), ("var-log/pods", "pods")):
            # The kubelet may delete a log while it is copied.
            with contextlib.suppress(OSError):
                shutil.copytree(self.node.folder / source, folder / copy)
        for kind in ("pods", "events"):
            with contextlib.suppress(*ERRORS):
                (folder / f"{kind}.txt").write_text(self.kubectl("get", kind, "-A", "-o", "wide"))


class Journal:
    """Prints the events of a run, and keeps them in its folder together with each state of each incident."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.began_at = folder, time.time()
        self.incidents: dict[str, Json] = {}

    def append(self, file: str, line: str) -> None:
        with (self.folder / file).open("a") as log:
            print(line, file=log)

    def say(self, who: str, text: str) -> None:
        minutes, seconds = divmod(int(time.time() - self.began_at), 60)
        line = f"{minutes:2}:{seconds:02}  {who:18}  {text}"
        self.append("events.log", f"{time.strftime('%H:%M:%S', time.gmtime())}  {line}")
        print(line, flush=True)

    def see_incidents(self, records: list[Json], now: float) -> None:
        for record in records:
            if self.incidents.get(record["incident"]["id"]) != record:
                self.incidents[record["incident"]["id"]] = record
                self.append("incidents.jsonl", json.dumps({"seen_at": now, **record}))

    def save(self, entries: list[Json]) -> None:
        (self.folder / "ledger.json").write_text(json.dumps(entries, indent=2))
        (self.folder / "incidents.json").write_text(json.dumps(list(self.incidents.values()), indent=2))


def requests_csv(record: verdict.Record) -> str:
    rows = map(dataclasses.astuple, list(record.requests))
    return "ended_at,latency_s,status,route\n" + "".join("{:.3f},{:.3f},{},{}\n".format(*row) for row in rows)


def action_of(entry: Json, undo_began_at: float | None) -> verdict.Action:
    began_at = {state: at_ms / 1000 for at_ms, state in reversed(entry["history"])}
    return verdict.Action(
        remedy=entry["work"]["action"]["remediation"]["kind"],
        cause=entry["proposal"]["cause"],
        state=entry["state"],
        applied_at=began_at.get("observing"),
        undo_began_at=began_at.get("undoing", undo_began_at),
        workload=entry["work"]["action"]["service"].split("/")[-1],
    )


class Trial:
    def __init__(self, scenario: Scenario, kubernetes: Kubernetes, mesh: Mesh, say: Callable[[str, str], None]) -> None:
        self.scenario, self.kubernetes, self.mesh, self.name = scenario, kubernetes, mesh, scenario.name
        self.print_event = say
        self.record = verdict.Record()
        self.load: Load | None = None
        self.ready_at: float | None = None
        # When the scenario was decided, and what it fell short of.
        self.decision: tuple[float, list[str]] | None = None
        self.last_said: dict[str, str] = {}

    @property
    def has_begun(self) -> bool:
        return self.record.fault_at <= time.time()

    def say(self, text: str) -> None:
        since_fault = f"+{time.time() - self.record.fault_at:.0f} s: " if self.has_begun else ""
        self.print_event(self.name, since_fault + text)

    def say_change(self, topic: str, text: str) -> None:
        if self.last_said.get(topic) != text:
            self.last_said[topic] = text
            self.say(text)

    def owns(self, text: str) -> bool:
        return f"{CLUSTER}/{self.name}/" in text

    def objects(self) -> list[Json]:
        api, exporter = self.scenario.api, self.mesh.exporter_variables
        return [workloads.namespace(self.name), *(workloads.application(self.name, api, exporter) if api else [])]

    def begin_fault(self) -> None:
        began_at = time.time()
        match self.scenario.fault:
            case Release(api, migrates):
                self.kubernetes.apply([workloads.api(self.name, api, 2, self.mesh.exporter_variables)])
                if migrates and self.load:
                    self.load.change(Traffic(query=f"migrated_at={began_at}"))
            case Traffic() as traffic:
                assert self.load
                self.load.change(traffic)
            case InProcess(path):
                direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                for pod in self.kubernetes.get(f"/api/v1/namespaces/{self.name}/pods?labelSelector=app%3Dapi")["items"]:
                    direct.open(f"http://{pod['status']['podIP']}:{workloads.PORT}{path}", b"", timeout=20).close()
            case ScaleToZero():
                self.kubernetes.kubectl("-n", self.name, "scale", "deployment/api", "--replicas=0")
            case NewDeployments(count):
                self.kubernetes.apply(workloads.healthy_deployments(self.name, count))
        self.record.fault_at = began_at
        self.say(f"begins: {self.scenario.fault}")

    def see_deployments(self, deployments: list[Json], now: float) -> None:
        own = [one for one in deployments if one["metadata"]["namespace"] == self.name]
        self.record.is_rolled_out = all(map(workloads.is_rolled_out, own))
        if self.record.is_rolled_out and self.ready_at is None:
            if self.scenario.api:
                address = self.kubernetes.get(f"/api/v1/namespaces/{self.name}/services/front")["spec"]["clusterIP"]
                self.load = Load(address, self.scenario.requests_per_s, self.record.requests)
            self.ready_at = now
        if self.has_begun and own and not self.decision:
            ready = sum(one["status"].get("readyReplicas", 0) for one in own)
            wanted = sum(one["spec"]["replicas"] for one in own)
            # A line for each of many new pods would hide the other events.
            state = "all pods are ready" if self.record.is_rolled_out else "pods are starting or failing"
            self.say_change("pods", f"{state} ({ready} ready, {wanted} wanted)" if self.scenario.api else state)

    def see_incidents(self, records: list[Json], now: float) -> None:
        own = [one for one in records if self.owns(one["incident"]["service"])]
        self.record.see_incidents({one["incident"]["id"]: one["incident"]["status"] != "resolved" for one in own}, now)
        for one in reversed(own):
            incident, diagnosed = one["incident"], (one.get("diagnosis") or {}).get("verdict", {})
            is_guess = diagnosed.get("cause") in (verdict.MITIGATION, "playbook")
            if incident["id"] in self.record.incidents and not is_guess:
                self.record.cause = diagnosed.get("cause", self.record.cause)
            symptoms = ", ".join(sorted({anomaly["symptom"] for anomaly in incident["anomalies"]}))
            state = f"{incident['status']} ({symptoms}), cause: {diagnosed.get('cause', 'none')}"
            text = f"incident {incident['id']} on {incident['service'].split('/')[-1]} is {state}"
            if self.last_said.get(incident["id"]) != text:
                self.last_said[incident["id"]] = text
                self.say(f"{text}; {one.get('decision') or 'no decision'}")

    def see_entries(self, entries: list[Json]) -> None:
        own = [entry for entry in entries if self.owns(entry["work"]["action"]["service"])]
        undos = {entry["parent"]: entry["history"][0][0] / 1000 for entry in own if entry["parent"]}
        for entry in own:
            action = action_of(entry, undos.get(entry["id"]))
            what = f"the undo of {action.remedy}" if entry["parent"] else action.remedy
            why = json.dumps(entry["outcome"] or entry["violations"]) if entry["outcome"] or entry["violations"] else ""
            self.say_change(entry["id"], f"entry {entry['id']}: {what} is {action.state} {why}".rstrip())
            # The FinOps and SecOps agents only observe.
            if self.has_begun and not entry["parent"] and action.state != "shadowed":
                self.record.actions[entry["id"]] = action
                if action.state == "awaiting_approval":
                    self.approve(entry["id"])

    def approve(self, entry: str) -> None:
        """Approves as an on-call engineer would who trusts Picket, but not a repair that has done harm."""
        was_undone = any(action.undo_began_at for action in self.record.actions.values())
        if self.scenario.expect is Expect.QUIET or was_undone:
            return
        try:
            self.mesh.picket("approve", entry)
        except subprocess.CalledProcessError as error:
            self.say_change(f"approval of {entry}", describe(error))
        else:
            self.record.approvals += 1
            self.say(f"approved entry {entry}")

    def see_page(self, page: Json) -> None:
        self.record.pages += self.has_begun
        self.record.early_pages += not self.has_begun
        self.say(f"page: {page['text']}")

    def judge(self, now: float) -> None:
        if self.load and self.ready_at and now - self.ready_at > verdict.FAILING_FOR_S:
            share = self.record.good_share(now - verdict.FAILING_FOR_S, now)
            level = "good" if share >= verdict.FAILING_BELOW_SHARE else "partly bad" if share > 0.2 else "bad"
            if self.last_said.get("requests", "good") != level:
                self.last_said["requests"] = level
                self.say(f"requests are {level} ({share:.0%} good)")
        if harm := verdict.harm(self.scenario, self.record):
            self.say_change("harm", f"FAILED: {'; '.join(harm)}")
        if self.has_begun and not self.decision:
            missing = verdict.decide(self.scenario, self.record, now)
            if missing is not None:
                self.decision = (now, missing)
                self.say(f"decided: {'; '.join(harm + missing) or 'passed'}")

    def result(self) -> verdict.Result:
        decided_at, missing = self.decision or (time.time(), ["the run ended before it was decided"])
        return verdict.result_of(self.scenario, self.record, decided_at, missing)
