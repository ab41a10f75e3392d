"""A hub and a joined cluster on new nodes, and the steps that the tests of the installation share."""

import argparse
import collections
import contextlib
import json
import shutil
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

import images
import verdict
import workloads
from link import Link
from load import Load
from node import ENVIRONMENT, ERRORS, HERE, Failure, Node, describe, eventually, set_network
from release import READY_TIMEOUT_S, Release, image_file
from scenarios import Api
from session import Session
from workloads import Json

HUB_PORT = 30443
WRITES = {"writes": {"enabled": True}}
# The default limits, without the waits that only make a test longer.
SHORT_WAITS = {
    "policy": {
        "limits": {
            "max_fleet_restart_ratio": 0.1,
            "blast_radius": "service_namespace",
            "min_confidence": 0.85,
            "min_confidence_irreversible": 0.9,
            "evidence_ttl": "2m",
            "facts_ttl": "10s",
            "max_open_actions": 8,
            "cooldown": "30s",
            "warmup": "10s",
        },
        "approval_severities": [1, 2],
        "two_person_severities": [1],
        "caps": [],
    }
}
REPAIR_TIMEOUT_S = 900


def is_applied(entry: Json) -> bool:
    return any(state == "observing" for _, state in entry["history"])


class Writes:
    """Learns from a watch which actions have changed each Deployment, whatever Picket's ledger says."""

    def __init__(self, release: Release) -> None:
        self.by_namespace: dict[str, set[tuple[str, str]]] = collections.defaultdict(set)
        # This node's etcd is too old for a watch that begins with the present state.
        self.version = release.kubernetes.get("/apis/apps/v1/deployments")["metadata"]["resourceVersion"]
        self.problem = ""
        threading.Thread(target=self.watch, args=(release,), daemon=True).start()

    def watch(self, release: Release) -> None:
        release.node.enter_network()
        url = f"https://{release.node.address}:6443/apis/apps/v1/deployments?watch=true&allowWatchBookmarks=true"
        https = urllib.request.HTTPSHandler(context=release.kubernetes.tls)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        headers = {"Authorization": "Bearer admin"}
        # The API server ends a watch when it likes. The next one goes on from the last version.
        while not self.problem and release.node.is_running():
            request = urllib.request.Request(f"{url}&resourceVersion={self.version}", headers=headers)
            with contextlib.suppress(*ERRORS), opener.open(request) as events:
                for line in events:
                    self.see(json.loads(line))
            time.sleep(1)

    def see(self, event: Json) -> None:
        if event["type"] == "ERROR":
            self.problem = event["object"]["message"]
            return
        metadata = event["object"]["metadata"]
        self.version, annotations = metadata["resourceVersion"], metadata.get("annotations", {})
        # A repeated write would have the same id and another generation.
        if action := annotations.get("picket.dev/action-id"):
            self.by_namespace[metadata["namespace"]].add((action, annotations["picket.dev/stamped-generation"]))

    def actions(self, namespace: str) -> list[str]:
        if self.problem:
            raise Failure(f"the watch of the Deployments may have missed writes: {self.problem}")
        return sorted(action for action, _ in self.by_namespace[namespace].copy())


class Fleet:
    def __init__(
        self, options: argparse.Namespace, binary: Path, sdk: Path, folder: Path, cleanup: contextlib.ExitStack
    ) -> None:
        self.options, self.binary, self.sdk, self.folder, self.cleanup = options, binary, sdk, folder, cleanup
        self.number: int = options.number
        self.began_at = time.monotonic()
        self.problems: list[str] = []
        self.figures: dict[str, float] = {}
        self.writes: dict[str, Writes] = {}
        # A test enters its node's network, from which later tests could download nothing.
        self.own_network = cleanup.enter_context(Path("/proc/thread-self/ns/net").open())
        cleanup.callback(set_network, self.own_network)
        self.hub = self.start_node("main")
        self.admin = Session(self.hub, binary)
        cleanup.callback(self.admin.close)
        cleanup.callback(self.save)

    def say(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self.began_at), 60)
        line = f"{minutes:2}:{seconds:02}  {self.folder.name:17}  {text}"
        print(line, flush=True)
        with (self.folder / "events.log").open("a") as log:
            print(time.strftime("%H:%M:%S", time.gmtime()), line, file=log)

    def check(self, holds: object, problem: str) -> None:
        """Lets the test go on after a problem, because another run costs many minutes."""
        if not holds:
            self.problems.append(problem)
            self.say(f"FAILED: {problem}")

    def check_below(self, name: str, value: float, limit: float) -> None:
        self.figures[name] = round(value, 1)
        self.say(f"{name}: {value:.1f} (limit: {limit})")
        self.check(value < limit, f"{name} is {value:.1f}, and must be below {limit}")

    def time_until(self, is_done: Callable[[], object], what: str, since: float | None = None) -> float:
        since = since or time.monotonic()
        eventually(is_done, READY_TIMEOUT_S, what)
        return time.monotonic() - since

    def start_node(self, cluster: str) -> Release:
        self.number = self.number % 99 + 1
        node = Node(self.number, 6 if self.folder.name == "ipv6" else 4)
        self.cleanup.enter_context(node.started())
        with image_file().open("rb") as image:
            images.load_archive(node.socket, image)
        nats = shutil.which("nats-server", path=ENVIRONMENT["PATH"])
        images.load_program(node.socket, "nats:local", Path(nats or "nats-server"))
        release = self.cleanup.enter_context(Release(node, cluster, self.folder / cluster).prepared())
        self.writes[cluster] = Writes(release)
        self.say(f"cluster {cluster} runs: {' '.join(node.kubectl)}")
        return release

    def add_node(self, cluster: str = "east") -> tuple[Release, Link, Json]:
        """Starts a second cluster. Also returns the values that let it reach the hub."""
        joined = self.start_node(cluster)
        link = self.cleanup.enter_context(Link(self.hub.node, joined.node).connected())
        service = {"type": "NodePort", "nodePort": HUB_PORT}
        return joined, link, {"hub": {"address": f"{link.hub_address}:{HUB_PORT}", "service": service}}

    def install_hub(self, values: Json, *arguments: str) -> None:
        self.hub.install(values, *arguments)
        self.hub.wait_until_ready()
        self.admin.sign_in()
        self.say("the hub runs, and the first admin has signed in")

    def join(self, joined: Release) -> None:
        added = self.admin.picket("cluster", "add", joined.cluster)
        joined.install(WRITES, *added["helm_arguments"])
        joined.wait_until_ready()
        self.wait_until_current(joined)
        self.say(f"{joined.cluster} has joined")

    def wait_until_current(self, release: Release) -> None:
        eventually(lambda: self.admin.is_current(release.cluster), READY_TIMEOUT_S, f"the facts of {release.cluster}")

    def grant_assist(self, release: Release, agent: str = "sre") -> None:
        self.wait_until_current(release)
        self.admin.picket("phase", "grant", release.cluster, "--agent", agent, "--why", "a test on real pods")

    def start_shop(self, release: Release) -> tuple[Load, verdict.Record]:
        """Starts services that send their telemetry to the cluster's gateway, and their load."""
        images.load_python(release.node.socket, workloads.IMAGE, HERE / "service.py", self.sdk)
        objects = workloads.application("shop", Api(5), release.exporter_variables())
        release.kubernetes.apply([workloads.namespace("shop"), *objects])
        for name in ("front", "api"):
            release.kubernetes.kubectl("--namespace=shop", "rollout", "status", f"deployment/{name}")
        record = verdict.Record()
        load = Load(release.service_address("shop", "front"), 2, record.requests)
        self.cleanup.callback(setattr, load, "has_ended", True)
        return load, record

    def entries(self, release: Release, namespace: str, *states: str) -> list[Json]:
        entries = self.admin.entries(f"{release.cluster}/{namespace}/")
        return [entry for entry in entries if not states or entry["state"] in states]

    def wait_for_request(self, release: Release, namespace: str) -> Json:
        what = f"a request for approval in {namespace} (ledger.json, incidents.json)"
        return eventually(lambda: self.entries(release, namespace, "awaiting_approval"), REPAIR_TIMEOUT_S, what)[0]

    def approve_until(
        self, release: Release, namespace: str, is_done: Callable[[Json], bool], what: str, user: str = ""
    ) -> None:
        """Approves again if Picket asks again, as it does after a permit has expired."""

        def step() -> bool:
            entries = self.entries(release, namespace)
            for entry in entries:
                if entry["state"] == "awaiting_approval":
                    self.admin.picket("approve", entry["id"], user=user)
                    self.say(f"approved {entry['id']} in {namespace}")
            return any(map(is_done, entries))

        eventually(step, REPAIR_TIMEOUT_S, f"the action in {namespace} to be {what} (ledger.json)")

    def check_repair(self, release: Release, namespace: str, ends: tuple[str, ...] = ("settled",)) -> None:
        """Waits for the end of a repair, and compares the ledger with what the cluster has seen."""
        self.approve_until(release, namespace, lambda entry: entry["state"] in ends, " or ".join(ends))
        path = f"/apis/apps/v1/namespaces/{namespace}/deployments/api"
        eventually(lambda: workloads.is_rolled_out(release.kubernetes.get(path)), 180, f"the pods in {namespace}")
        applied = list(filter(is_applied, eventually(lambda: self.entries(release, namespace), 60, "the ledger")))
        ids, written = sorted(entry["id"] for entry in applied), self.writes[release.cluster].actions(namespace)
        self.check(len(ids) == 1 and written == ids, f"{namespace}: the ledger has {ids}, the cluster saw {written}")
        for entry in applied:
            remedy, approver = entry["work"]["action"]["remediation"]["kind"], entry["approved_by"]
            self.check(remedy == "set_memory_limit", f"{namespace}: the remedy was {remedy}")
            self.check(approver == "user:admin", f"{namespace}: the approval came from {approver}")
            self.say(f"{entry['id']} in {namespace} is {entry['state']}")

    def check_invariants(self, *releases: Release) -> None:
        violated = {name: count for name, count in self.admin.status()["violations"].items() if count}
        self.check(not violated, f"invariants were violated: {violated}")
        for release in releases:
            for message in release.refused_pods():
                self.check(False, message)

    def save(self) -> None:
        reads: dict[str, Callable[[], object]] = {
            "ledger": self.admin.ledger,
            "incidents": lambda: self.admin.picket("incident", "ls"),
        }
        for name, read in reads.items() if self.admin.token else ():
            try:
                (self.folder / f"{name}.json").write_text(json.dumps(read(), indent=2))
            except ERRORS as error:
                self.say(f"{name}.json was not saved: {describe(error)}")
