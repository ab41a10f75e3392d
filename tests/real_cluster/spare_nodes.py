"""Plants removable nodes and blockers among 30 stand-in nodes, and drains those that `picket savings` names."""

import http.client
import json
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

import workloads
from mesh import PROMETHEUS, Mesh
from node import ERRORS, Failure, Node, describe, eventually, run, wait_until
from trial import Kubernetes
from workloads import Json

NAME = "spare-nodes"
TENANT = "spare-nodes-tenant"
HOST = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
NAMED_SHARE_MIN = 0.8
PAST_S = 6 * 3_600
STEP_S_MAX = 180
IDLE = [f"idle-{number}" for number in range(8)]
OVERSIZED = [f"oversized-{number}" for number in range(12)]
# For each node, what its small pod has, and the kind of blocker that Picket must name.
BLOCKED: dict[str, tuple[Json, str]] = {
    "budget": ({}, "disruption_budget"),
    "do-not-disrupt": ({"annotations": {"karpenter.sh/do-not-disrupt": "true"}}, "annotation"),
    "not-safe": ({"annotations": {"cluster-autoscaler.kubernetes.io/safe-to-evict": "false"}}, "annotation"),
    "protected": ({}, "annotation"),
    "empty-dir": ({"volumes": [{"name": "data", "emptyDir": {}}]}, "local_storage"),
    "host-path": ({"volumes": [{"name": "data", "hostPath": {"path": "/data"}}]}, "local_storage"),
    "bare": ({}, "no_controller"),
    "bound": ({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}, "bound_volume"),
    "selected": ({"nodeSelector": {HOST: "selected"}}, "node_selector"),
    "repelling": (
        {
            "affinity": {
                "podAntiAffinity": {
                    REQUIRED: [
                        {"topologyKey": HOST, "namespaceSelector": {}, "labelSelector": {"matchLabels": {"shy": "no"}}}
                    ]
                }
            }
        },
        "anti_affinity",
    ),
}
NODES = [*IDLE, *OVERSIZED, *BLOCKED]


def manifest(kind: str, namespace: str, name: str, spec: Json) -> Json:
    version = {"StatefulSet": "apps/v1", "PodDisruptionBudget": "policy/v1"}.get(kind, "v1")
    return {"apiVersion": version, "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec}


def stateful_set(namespace: str, name: str, replicas: int, cpu: str, more: Json) -> Json:
    """A change of its template replaces no pod, so only the drain moves them."""
    resources = {"requests": {"cpu": cpu, "memory": "1Gi"}, "limits": {"memory": "2Gi"}}
    container = {"name": "app", "image": "none", "resources": resources}
    pod = {"containers": [container], "terminationGracePeriodSeconds": 0, "nodeSelector": {NAME: "yes"}} | more
    labels = {"app": name, "shy": "yes" if "repelling" in name else "no"}
    template = {"metadata": {"labels": labels, "annotations": pod.pop("annotations", {})}, "spec": pod}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    spec |= {"podManagementPolicy": "Parallel", "updateStrategy": {"type": "OnDelete"}}
    return manifest("StatefulSet", namespace, name, spec)


def budget(name: str, **rule: int) -> Json:
    return manifest("PodDisruptionBudget", NAME, name, {"selector": {"matchLabels": {"app": name}}, **rule})


def objects_on(node: str) -> list[Json]:
    if node in IDLE:
        return [stateful_set(NAME, f"{node}-app", 2, "500m", {}), budget(f"{node}-app", maxUnavailable=1)]
    if node in OVERSIZED:
        return [stateful_set(TENANT, f"{node}-app", 2, "3", {})]
    small = stateful_set(NAME, node, 1, "100m", BLOCKED[node][0])
    if node == "bare":
        small = manifest("Pod", NAME, node, small["spec"]["template"]["spec"])
    return [stateful_set(NAME, f"{node}-base", 1, "5", {}), small]


def cores_used(pod: str) -> float:
    if pod.startswith("oversized-0-"):
        return 0.02
    return 5 if "-base" in pod else 0.3 if "-app" in pod else 0.1


def surroundings() -> list[Json]:
    bounds = {"type": "Container", "min": {"cpu": "100m"}, "maxLimitRequestRatio": {"memory": "4"}}
    size = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "local",
        "resources": {"requests": {"storage": "1Gi"}},
    }
    claim = manifest("PersistentVolumeClaim", NAME, "data", size)
    volume = workloads.local_volume(claim | {"metadata": claim["metadata"] | {"uid": ""}}, "/data", "bound")
    volume["metadata"]["name"] = NAME
    volume["metadata"]["labels"] = {NAME: "yes"}
    return [
        workloads.namespace(NAME),
        workloads.namespace(TENANT),
        manifest("LimitRange", TENANT, "bounds", {"limits": [bounds]}),
        manifest("ResourceQuota", TENANT, "quota", {"hard": {"requests.cpu": "76"}}),
        budget("budget", minAvailable=1),
        claim,
        volume,
    ]


class SpareNodes:
    def __init__(self, node: Node, binary: Path, folder: Path) -> None:
        self.node, self.binary = node, binary
        self.kubernetes, self.mesh = Kubernetes(node), Mesh(node, binary, folder)
        self.has_ended = threading.Event()

    def patch(self, path: str, body: Json) -> None:
        connection = http.client.HTTPSConnection(self.node.address, 6443, timeout=30, context=self.kubernetes.tls)
        headers = {"Authorization": "Bearer admin", "Content-Type": "application/merge-patch+json"}
        connection.request("PATCH", path, json.dumps(body), headers)
        connection.getresponse().read()
        connection.close()

    def pods(self) -> list[Json]:
        pods = self.kubernetes.get("/api/v1/pods")["items"]
        return [pod for pod in pods if pod["metadata"]["namespace"] in (NAME, TENANT)]

    def act_as_kubelets(self) -> None:
        """Reports each stand-in node as ready, and each pod on one as running."""
        beat_at = 0.0
        while not self.has_ended.wait(0.5):
            if time.time() - beat_at > 15:
                beat_at, now = time.time(), datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
                size = {"cpu": "8", "memory": "32Gi", "pods": "110"}
                ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": now}
                for name in NODES:
                    status = {"conditions": [ready], "capacity": size, "allocatable": size}
                    self.patch(f"/api/v1/nodes/{name}/status", {"status": status})
            for pod in self.pods():
                if pod["spec"].get("nodeName") and pod["status"]["phase"] == "Pending":
                    path = "/api/v1/namespaces/{namespace}/pods/{name}/status".format(**pod["metadata"])
                    ready = {"type": "Ready", "status": "True"}
                    self.patch(path, {"status": {"phase": "Running", "conditions": [ready]}})

    def await_pods(self, count: int, what: str) -> None:
        def are_running() -> bool:
            return [pod["status"]["phase"] for pod in self.pods()] == ["Running"] * count

        wait_until(are_running, STEP_S_MAX, f"all pods to run {what}")

    def cordon(self, names: list[str], is_closed: bool = True) -> None:
        for name in names:
            self.patch(f"/api/v1/nodes/{name}", {"spec": {"unschedulable": is_closed}})

    def plant(self) -> None:
        nodes = [manifest("Node", "", name, {"unschedulable": True}) for name in NODES]
        for number, node in enumerate(nodes):
            node["metadata"]["labels"] = {HOST: NODES[number], ZONE: "abc"[number % 3], NAME: "yes"}
        protection = {"cluster-autoscaler.kubernetes.io/scale-down-disabled": "true"}
        nodes[NODES.index("protected")]["metadata"]["annotations"] = protection
        self.kubernetes.apply([*nodes, *surroundings()])
        self.kubernetes.kubectl("label", "node", self.node.name, f"{CONTROL_PLANE}=")
        self.cordon([self.node.name])
        threading.Thread(target=self.act_as_kubelets, daemon=True).start()
        # With only one node open, the real scheduler puts each pod where it is meant to be.
        for number, name in enumerate(NODES, 1):
            self.cordon([name], False)
            self.kubernetes.apply(objects_on(name))
            self.await_pods(2 * number, f"on {name}")
            self.cordon([name])
        self.cordon(NODES, False)
        taints = ("get", "nodes", f"--selector={NAME}", "--output=jsonpath={..taints}")
        wait_until(lambda: not self.kubernetes.kubectl(*taints), STEP_S_MAX, "the nodes to lose their taints")

    def load_usage(self) -> None:
        lines, until = [], int(time.time()) - 300
        pods = [pod["metadata"] for pod in self.pods()]
        for metric in ("container_cpu_usage_seconds_total", "container_memory_working_set_bytes"):
            for pod in pods:
                series = f'{metric}{{namespace="{pod["namespace"]}",pod="{pod["name"]}",container="app"}}'
                for age_s in range(0, PAST_S, 60):
                    value = cores_used(pod["name"]) * age_s if "cpu" in metric else 200 << 20
                    lines.append(f"{series} {value} {until - PAST_S + age_s}")
        past = self.mesh.folder / "past.txt"
        past.write_text("\n".join([*lines, "# EOF", ""]))
        run(["promtool", "tsdb", "create-blocks-from", "openmetrics", past, self.mesh.folder / "prometheus"])
        self.mesh.start_prometheus()

    def savings(self, *options: str | Path) -> str:
        source = [f"--kubeconfig={self.node.folder}/admin.kubeconfig", f"--prometheus=http://{PROMETHEUS}"]
        return run([self.binary, "savings", *source, "--history-days-min=0", *options])

    def check_patch(self) -> None:
        folder = self.mesh.folder / "repository"
        folder.mkdir()
        for name in NODES:
            (folder / f"{name}.yaml").write_text(
                "\n---\n".join(json.dumps(item, indent=2) for item in objects_on(name))
            )
        patch = json.loads(self.savings("--repo", folder, "--path=.", "--json"))
        run(["git", "-C", folder, "apply"], patch["diff"])
        edited = [step["workload"] for step in patch["edited"]]
        if len(edited) != 20 or not patch["left_out"] or any("oversized" not in name for name in edited[:12]):
            raise Failure(f"the patch edits {edited}, and leaves out {patch['left_out']}")

    def apply_advice(self, containers: list[Json]) -> None:
        pods = []
        for row in (row for row in containers if row["workload"].startswith(NAME) and "StatefulSet" in row["workload"]):
            namespace, _, name = row["workload"].split("/")
            path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"
            template = self.kubernetes.get(path)["spec"]["template"]
            advised = {key: str(row[f"{key}_request"]["advised"]) for key in ("cpu", "memory")}
            template["spec"]["containers"][0]["resources"]["requests"] = advised
            self.patch(path, {"spec": {"template": template}})
            pods.append(manifest("Pod", namespace, f"advised-{name}", template["spec"]))
        admit = [*self.node.kubectl, "create", "--dry-run=server", "-f", "-"]
        run(admit, json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
        print(f"{NAME}: the server admits all {len(pods)} advised pods", flush=True)

    def drain(self, named: list[str], planted: list[str], when: str) -> None:
        found = len(set(named) & set(planted))
        print(f"{NAME}: {when}, Picket names {len(named)} nodes: {found} of {len(planted)} planted ones", flush=True)
        if found < NAMED_SHARE_MIN * len(planted) or set(named) & set(BLOCKED):
            raise Failure(f"{when}, Picket names {named}")
        self.cordon(named)
        # The server refuses an eviction that would break a budget, so the command would time out.
        self.kubernetes.kubectl("drain", f"--timeout={STEP_S_MAX}s", *named)
        self.await_pods(2 * len(NODES), f"after the drain {when}")

    def run(self) -> None:
        self.plant()
        self.load_usage()
        report = json.loads(eventually(lambda: self.savings("--json"), STEP_S_MAX, "Prometheus"))
        (self.mesh.folder / "savings.txt").write_text(self.savings())
        nodes = report["removable_nodes"]
        kinds = {kept["node"]: [blocker["kind"] for blocker in kept["blockers"]] for kept in nodes["kept"]}
        if missed := [name for name, (_, kind) in BLOCKED.items() if kind not in kinds.get(name, [])]:
            raise Failure(f"Picket does not name what keeps {missed}: {kinds}")
        partial = json.loads(self.savings("--json", f"--namespace=kube-system,{NAME}"))["removable_nodes"]
        if partial["now"] or partial["after_advice"]:
            raise Failure("Picket names nodes although it reads only some namespaces")
        self.check_patch()
        self.drain(nodes["now"], IDLE, "now")
        self.apply_advice(report["containers"])
        self.drain(nodes["after_advice"], IDLE + OVERSIZED, "after the advice")


def run_test(node: Node, binary: Path, folder: Path) -> bool:
    test = SpareNodes(node, binary, folder / NAME)
    try:
        test.run()
    except ERRORS as error:
        print(f"{NAME}: failed: {describe(error)}", flush=True)
        return False
    finally:
        test.has_ended.set()
        test.mesh.stop()
        test.kubernetes.save_state(folder / NAME)
        test.kubernetes.kubectl("delete", "namespace", NAME, TENANT, "--ignore-not-found")
        test.kubernetes.kubectl("delete", "nodes,persistentvolumes", f"--selector={NAME}")
        test.kubernetes.kubectl("label", "node", node.name, f"{CONTROL_PLANE}-")
        test.cordon([node.name], False)
    print(f"{NAME}: passed", flush=True)
    return True
