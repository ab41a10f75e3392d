"""Quarantines real pods, and hardens two workloads, of which one cannot run without its privileges."""

import contextlib
import json
import sqlite3
import subprocess
import time
import urllib.request
from pathlib import Path

import workloads
from enforcer import Enforcer
from load import Load, Request
from mesh import CLUSTER, START_TIMEOUT_S, Mesh
from node import ERRORS, HERE, Failure, Node, describe, eventually, require_programs, wait_until
from trial import Kubernetes
from verdict import GOOD_SHARE_MIN
from workloads import PORT, Json

TESTS = ("quarantine", "hardening")
ENFORCED, ALLOW_ALL, UNENFORCED, HARDENED = NAMESPACES = ("enforced", "allow-all", "unenforced", "hardened")
# Its `api` takes no harm from its hardening, but crashes without its `store`.
DEPENDENT = "dependent"
LIMITS = {"max_fleet_restart_ratio": 0.25, "warmup_ms": 10_000}
FALCO_RULES = ("Drop and execute new binary in container", "Detect crypto miners using the Stratum protocol")
QUARANTINE_LABEL = "picket.dev/quarantine"
SECRET = "hunter2"
# It needs a root file system that it can write to.
SERVER = f"echo up > /tmp/items || exit 1; echo serving with password={SECRET}; httpd -f -p {PORT} -h /tmp & wait"
STAGE_S_MAX = 300
OUTAGE_AFTER_GRADE_S = 120
# The other hardening runs between the grade and the outage, which must still fall into the window on a slow machine.
SAFETY = {"remediation": {"post_action_monitor_window": "30m"}}


def check(holds: object, what: str) -> None:
    if not holds:
        raise Failure(what)


def server(namespace: str, name: str, replicas: int) -> Json:
    container = workloads.shell(SERVER) | {
        "ports": [{"containerPort": PORT}],
        "env": [{"name": "LICENCE", "value": SECRET}],
        "securityContext": {"runAsUser": 1000},
        "lifecycle": {"preStop": {"sleep": {"seconds": 3}}},
    }
    return workloads.deployment(namespace, name, replicas, container)


def server_with_one_privilege(name: str, replicas: int, container: Json) -> Json:
    """Returns a Deployment in which level 1 can only forbid privilege escalation, which works on every kernel."""
    deployment = workloads.deployment(DEPENDENT, name, replicas, container | {"ports": [{"containerPort": PORT}]})
    deployment["spec"]["template"]["spec"]["securityContext"] = {"seccompProfile": {"type": "Unconfined"}}
    return deployment


def store() -> Json:
    hardened = {"securityContext": {"allowPrivilegeEscalation": False}}
    return server_with_one_privilege("store", 1, workloads.shell(SERVER) | hardened)


def client_of_store(address: str) -> Json:
    """Returns an `api` that ends after five failed calls in a row. Its variable tells Picket whom it calls."""
    call = f"printf 'GET /items HTTP/1.0\\r\\n\\r\\n' | nc -w 2 {address} {PORT} 2>&1 | grep -q '200 OK'"
    count = f"if {call}; then missed=0; else missed=$((missed+1)); fi"
    script = (
        f"httpd -f -p {PORT} -h /tmp & missed=0; while [ $missed -lt 5 ]; do {count}; sleep 1; done; "
        "echo 'cannot connect to the store' >&2; exit 1"
    )
    variables = {"env": [{"name": "STORE_HOST", "value": "store"}]}
    return server_with_one_privilege("api", 2, workloads.shell(script) | variables)


def network_policy(namespace: str, name: str, spec: Json) -> Json:
    metadata = {"namespace": namespace, "name": name}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}


def objects(namespace: str, node: Node) -> list[Json]:
    """Returns `api`, with a rule that lets `client` and the observer in and everything out."""
    peers = [{"podSelector": {"matchLabels": {"app": "client"}}}, {"ipBlock": {"cidr": f"10.{node.number}.1.1/32"}}]
    allow = {"podSelector": {"matchLabels": {"app": "api"}}, "ingress": [{"from": peers}], "egress": [{}]}
    policies = [network_policy(namespace, "api", allow)]
    if namespace == ALLOW_ALL:
        policies.append(network_policy(namespace, "everything", {"podSelector": {}, "ingress": [{}], "egress": [{}]}))
    servers = [server(namespace, "api", 2), *([] if namespace == HARDENED else [server(namespace, "client", 1)])]
    return [workloads.namespace(namespace), workloads.service(namespace, "api"), *policies, *servers]


class SecOps:
    def __init__(self, node: Node, binary: Path, folder: Path) -> None:
        self.node, self.kubernetes = node, Kubernetes(node)
        self.mesh = Mesh(node, binary, folder, scraped_container="api")
        self.approved: set[str] = set()

    def deployment(self, namespace: str, name: str = "api") -> Json:
        return dict(self.kubernetes.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/{name}"))

    def wait_for_rollout(self, namespace: str, name: str = "api") -> None:
        wait_until(lambda: workloads.is_rolled_out(self.deployment(namespace, name)), START_TIMEOUT_S, f"{name}'s pods")

    def pods(self, namespace: str, selector: str) -> list[Json]:
        pods = self.kubernetes.get(f"/api/v1/namespaces/{namespace}/pods?labelSelector={selector}")["items"]
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    def endpoints(self, namespace: str) -> set[str]:
        slices = self.kubernetes.get(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices")["items"]
        ready = (one for part in slices for one in part["endpoints"] or [] if one["conditions"]["ready"])
        return {one["targetRef"]["name"] for one in ready}

    def connects(self, source: Json, address: str) -> bool:
        """A failure of kubectl is an error, and never counts as a blocked connection."""
        namespace, name = source["metadata"]["namespace"], source["metadata"]["name"]
        script = f"printf 'GET /items HTTP/1.0\\r\\n\\r\\n' | nc -w 3 {address} {PORT} 2>&1; true"
        return "200 OK" in self.kubernetes.kubectl("--namespace", namespace, "exec", name, "--", "sh", "-c", script)

    def open_directions(self, pod: Json, client: Json) -> tuple[bool, bool]:
        return self.connects(client, pod["status"]["podIP"]), self.connects(pod, client["status"]["podIP"])

    def service_address(self, namespace: str, name: str = "api") -> str:
        return str(self.kubernetes.get(f"/api/v1/namespaces/{namespace}/services/{name}")["spec"]["clusterIP"])

    def start(self) -> None:
        self.mesh.configure(safety=SAFETY)
        self.kubernetes.kubectl("apply", "-f", str(HERE.parent.parent / "deploy/kubernetes/quarantine.yaml"))
        self.kubernetes.apply([one for namespace in NAMESPACES for one in objects(namespace, self.node)])
        self.kubernetes.apply([workloads.namespace(DEPENDENT), workloads.service(DEPENDENT, "store"), store()])
        self.mesh.start_prometheus()
        # A crash at the start would open an incident, for which a hardening waits.
        self.wait_for_rollout(DEPENDENT, "store")
        self.kubernetes.apply([client_of_store(self.service_address(DEPENDENT, "store"))])
        self.mesh.start()
        for _ in ("Assist", "Autonomous"):
            self.mesh.picket("phase", "promote", "secops")
        self.mesh.change_policy({"two_person_severities": []}, LIMITS)

    def graded(self, namespace: str, kind: str) -> Json | None:
        """Approves what the SecOps agent asks for, and returns its action of this kind once it has a grade."""
        self.mesh.check_processes()
        for entry in self.mesh.entries():
            action = entry["work"]["action"]
            if action["service"] != f"{CLUSTER}/{namespace}/api" or entry["proposal"]["agent"] != "secops":
                continue
            if entry["state"] == "awaiting_approval" and entry["id"] not in self.approved:
                self.mesh.picket("approve", entry["id"], "--json")
                self.approved.add(entry["id"])
            if action["remediation"]["kind"] == kind and entry["outcome"] and not entry["parent"]:
                return entry
        return None

    def report_intrusion(self, pod: Json) -> None:
        fields = {"k8s.ns.name": pod["metadata"]["namespace"], "k8s.pod.name": pod["metadata"]["name"]}
        events = ({"rule": rule, "priority": "Critical", "output_fields": fields} for rule in FALCO_RULES)
        headers = {"Authorization": f"Bearer {self.mesh.ingest_token}", "Content-Type": "application/json"}
        body = "\n".join(map(json.dumps, events)).encode()
        request = urllib.request.Request(f"http://{self.node.address}:4318/falco", body, headers)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20).close()

    def quarantine(self, namespace: str) -> tuple[Json, Json, Json]:
        """Returns the suspect as it was before, the client, and the graded action."""
        for name in ("api", "client"):
            self.wait_for_rollout(namespace, name)
        suspect, client = self.pods(namespace, "app%3Dapi")[0], self.pods(namespace, "app%3Dclient")[0]
        wait_until(lambda: self.open_directions(suspect, client) == (True, True), 60, "connections before the fault")

        def attempt() -> Json | None:
            if not self.pods(namespace, QUARANTINE_LABEL):
                self.report_intrusion(suspect)
            return self.graded(namespace, "quarantine_pod")

        entry = eventually(attempt, STAGE_S_MAX, f"a graded quarantine in {namespace}")
        print(f"quarantine: {namespace}: {entry['outcome']['why']}", flush=True)
        labelled = [pod["metadata"]["name"] for pod in self.pods(namespace, QUARANTINE_LABEL)]
        check(labelled == [suspect["metadata"]["name"]], f"the pods {labelled} are quarantined")
        return suspect, client, entry

    def lift(self, suspect: Json, client: Json) -> None:
        namespace, name = suspect["metadata"]["namespace"], suspect["metadata"]["name"]
        # The ReplicaSet will have one pod too many, and should end another one.
        cost = "controller.kubernetes.io/pod-deletion-cost"
        self.kubernetes.kubectl("--namespace", namespace, "annotate", "pod", name, f"{cost}=1000")
        self.mesh.picket("quarantine", "lift", f"{CLUSTER}/{namespace}/api")
        wait_until(lambda: name in self.endpoints(namespace), 60, f"{name} to return to its Service")
        wait_until(lambda: len(self.pods(namespace, "app%3Dapi")) == 2, 60, "the spare pod to end")
        now = self.kubernetes.get(f"/api/v1/namespaces/{namespace}/pods/{name}")["metadata"]
        for key in ("labels", "ownerReferences"):
            check(now[key] == suspect["metadata"][key], f"after the lift, {name} has the {key} {now[key]}")
        wait_until(lambda: self.open_directions(suspect, client) == (True, True), 30, "connections after the lift")
        policies = self.kubernetes.get(f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies")["items"]
        selected = [one["spec"]["podSelector"].get("matchLabels", {}).get(QUARANTINE_LABEL) for one in policies]
        check("api" not in selected, "the deny rule is still in force after the lift")
        check(f"/{namespace}/api" not in self.mesh.picket("hold", "ls"), "the hold outlasts the lift")

    def stored_evidence(self, entry: Json) -> str:
        file, query = self.mesh.folder / "data/store/picket.db", "SELECT body FROM pod_evidence WHERE entry = ?"
        with contextlib.closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as store:
            return "".join(row[0] for row in store.execute(query, [entry["id"]]))

    def expect_isolation(self) -> None:
        suspect, client, entry = self.quarantine(ENFORCED)
        check(entry["outcome"]["why"].startswith("isolated:"), "the pod was not graded as isolated")
        check(self.open_directions(suspect, client) == (False, False), "the pod still opens or accepts connections")
        name = suspect["metadata"]["name"]
        wait_until(lambda: len(self.endpoints(ENFORCED) - {name}) == 2, START_TIMEOUT_S, "the replacement")
        check(name not in self.endpoints(ENFORCED), "the pod is still in its Service")
        addresses = [pod["status"]["podIP"] for pod in self.pods(ENFORCED, "app%3Dapi")]
        for address in addresses + [self.service_address(ENFORCED)] * 10:
            check(self.connects(client, address), f"{address} does not serve the client")
        evidence = eventually(lambda: self.stored_evidence(entry), 60, "the stored evidence")
        check(json.loads(evidence)["is_before_quarantine"], "the evidence was read after the quarantine")
        check("serving with" in evidence and "LICENCE" in evidence, "the evidence lacks the log or the spec")
        check(SECRET not in evidence, "the evidence contains a secret")
        self.lift(suspect, client)

    def expect_no_isolation(self, namespace: str, why: str, proposed: str = "") -> None:
        suspect, client, entry = self.quarantine(namespace)
        check(self.open_directions(suspect, client) == (True, True), "the test's pod is isolated after all")
        grade = entry["outcome"]["why"]
        check(grade.startswith("not verified:") and why in grade, f"the grade does not say `not verified` and `{why}`")
        check(proposed in entry["proposal"]["sentence"], f"the proposal does not say `{proposed}`")
        self.lift(suspect, client)

    def test_quarantine(self) -> None:
        require_programs({"nft": "nftables"})
        with Enforcer(self.kubernetes):
            self.expect_isolation()
            self.expect_no_isolation(ALLOW_ALL, "everything", "not isolated: the NetworkPolicy everything")
        self.expect_no_isolation(UNENFORCED, "still connects")

    def harden(self, namespace: str, level: int) -> Json:
        """Returns the approved hardening once it has a grade."""
        setting = {"name": "hardening_level", "namespace": namespace, "value": level}
        self.mesh.change_policy({"agents": {"secops": {"settings": [setting]}}}, LIMITS)
        entry = eventually(lambda: self.graded(namespace, "harden"), 2 * STAGE_S_MAX, f"a grade in {namespace}")
        print(f"hardening: {namespace}: {entry['outcome']['outcome']}: {entry['outcome']['why']}", flush=True)
        check(entry["id"] in self.approved, "the hardening ran without approval")
        return entry

    def expect_undo_of_harmful_hardening(self) -> None:
        self.wait_for_rollout(HARDENED)
        before = self.deployment(HARDENED)["spec"]["template"]
        requests: list[Request] = []
        load = Load(self.service_address(HARDENED), 4, requests)
        try:
            entry = self.harden(HARDENED, 2)
            check(entry["outcome"]["outcome"] == "regressed", "the hardening was not graded as harmful")
            check("crash" in entry["outcome"]["why"], "the grade names no crash")

            def is_undone() -> bool:
                return any(one["id"] == entry["id"] and one["state"] == "rolled_back" for one in self.mesh.entries())

            wait_until(is_undone, 2 * STAGE_S_MAX, "the undo")
            self.wait_for_rollout(HARDENED)
        finally:
            load.has_ended = True
        check(self.deployment(HARDENED)["spec"]["template"] == before, "the undo has left another pod template")
        good = sum(one.is_good for one in requests)
        check(good and good >= GOOD_SHARE_MIN * len(requests), f"only {good} of {len(requests)} requests were good")

    def expect_to_survive_outage(self, hardening: Json) -> None:
        template = self.deployment(DEPENDENT)["spec"]["template"]
        context = template["spec"]["containers"][0].get("securityContext", {})
        check(context.get("allowPrivilegeEscalation") is False, "the hardening is not in the pod template")
        self.kubernetes.kubectl("--namespace", DEPENDENT, "scale", "deployment/store", "--replicas=0")

        def find_decision() -> str | None:
            """An unchanged ledger proves something only once the observer has seen the crashes."""
            lines = (self.mesh.folder / "observer.log").read_text(errors="replace").splitlines()
            decisions = [line for line in lines if "Not blaming the action" in line and hardening["id"] in line]
            entry = next(one for one in self.mesh.entries() if one["id"] == hardening["id"])
            check(not entry["child"], "Picket has undone the hardening")
            check(entry["outcome"] == hardening["outcome"], f"the hardening is now graded {entry['outcome']}")
            return decisions[0] if decisions else None

        decision = eventually(find_decision, STAGE_S_MAX, "the observer to judge the crashes")
        print(f"hardening: {DEPENDENT}: {decision}", flush=True)
        check(self.deployment(DEPENDENT)["spec"]["template"] == template, "the outage has changed the pod template")

    def test_hardening(self) -> None:
        self.wait_for_rollout(DEPENDENT)
        harmless = self.harden(DEPENDENT, 1)
        graded_at = time.monotonic()
        check(harmless["outcome"]["outcome"] == "recovered", "the harmless hardening got no good grade")
        # A hardening waits for open incidents, so the harmful one runs before the outage.
        self.expect_undo_of_harmful_hardening()
        time.sleep(max(0, graded_at + OUTAGE_AFTER_GRADE_S - time.monotonic()))
        print(f"hardening: the outage begins {time.monotonic() - graded_at:.0f} s after the good grade", flush=True)
        self.expect_to_survive_outage(harmless)


def run_tests(names: list[str], node: Node, binary: Path, folder: Path) -> bool:
    test, name = SecOps(node, binary, folder / "secops"), names[0]
    try:
        test.start()
        for name in names:
            began = time.monotonic()
            getattr(test, f"test_{name}")()
            print(f"{name}: passed in {time.monotonic() - began:.0f} s", flush=True)
    except ERRORS as error:
        print(f"{name}: failed: {describe(error)}", flush=True)
        return False
    finally:
        with contextlib.suppress(OSError, AttributeError, subprocess.SubprocessError):
            test.mesh.write("ledger.json", {"entries": test.mesh.entries(), "incidents": test.mesh.incidents()})
        test.mesh.stop()
        test.kubernetes.save_state(test.mesh.folder)
        test.kubernetes.kubectl("delete", "namespace", *NAMESPACES, DEPENDENT, "--ignore-not-found")
    return True
