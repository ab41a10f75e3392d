"""A Redis without a volume keeps its keys under two Autonomous agents, which still repair stateless Deployments."""

import contextlib
import time
from collections.abc import Callable
from pathlib import Path

import images
import workloads
from load import Load
from mesh import CLUSTER, START_TIMEOUT_S, Mesh
from node import ERRORS, Failure, Node, describe, eventually, require_programs, run, wait_until
from rightsizing import past_use
from secops import LIMITS, check
from trial import Journal, Kubernetes
from workloads import PORT, Json

NAME = "kept-data"
REDIS, RESIZED, RESTARTED, ROLLED_BACK = NAMESPACES = ("redis", "resized", "restarted", "rolled-back")
REDIS_IMAGE = "store:local"
# Redis saves the most, so the FinOps agent takes it first.
CPU_REQUESTS = {REDIS: "900m", RESIZED: "300m"}
# The cores and MiB that each container has used in the generated past.
PAST_USE = {REDIS: {"api": (0.005, 50)}, RESIZED: {"api": (0.03, 50), "istio-proxy": (0.005, 8)}}
# Like the leak of service.py, but it ends below the limit, because a kill would lose the keys without Picket.
GROWTH = 'n=0; while [ $n -lt 450 ] && sleep 1; do n=$((n+1)); redis-cli setrange "grown:$n" 190000 x; done'
# A rollback without approval needs a revision that was ready for ten minutes.
HEALTHY_AFTER_S = 615
STAGE_S_MAX = 900


def redis() -> Json:
    """Neither its name nor its image says what it is."""
    command = ["redis-server", "--save", "", "--protected-mode", "no"]
    container = {"image": REDIS_IMAGE, "command": command, "ports": [{"containerPort": 6379}]}
    return workloads.deployment(REDIS, "api", 1, container)


def stateless(namespace: str, container: Json) -> Json:
    """Returns a Deployment with a /tmp, and with the sidecar and volumes that `istioctl kube-inject` adds."""
    of_mesh = {"istio-envoy": "/etc/istio/proxy", "istio-data": "/var/lib/istio/data"}
    own = {"volumeMounts": [{"name": "files", "mountPath": "/tmp"}]}
    api = workloads.deployment(namespace, "api", 2, container | own)
    proxy = {
        "name": "istio-proxy",
        "image": "pause:local",
        "imagePullPolicy": "Never",
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
        "volumeMounts": [{"name": name, "mountPath": path} for name, path in of_mesh.items()],
    }
    pod = api["spec"]["template"]["spec"]
    pod["containers"].append(proxy)
    pod["volumes"] = [{"name": name, "emptyDir": {}} for name in ("files", *of_mesh)]
    return api


def objects(exporter: Json) -> list[Json]:
    server = workloads.shell(f"httpd -f -p {PORT} -h /tmp & wait")
    deployments = {
        REDIS: redis(),
        RESIZED: stateless(RESIZED, server),
        RESTARTED: stateless(RESTARTED, workloads.instrumented("api", 1, exporter)),
        ROLLED_BACK: stateless(ROLLED_BACK, server),
    }
    for namespace, cpu in CPU_REQUESTS.items():
        resources = deployments[namespace]["spec"]["template"]["spec"]["containers"][0]["resources"]
        resources["requests"]["cpu"], resources["limits"]["cpu"] = cpu, "1"
    return [*map(workloads.namespace, NAMESPACES), workloads.service(RESTARTED, "api"), *deployments.values()]


class KeptData:
    def __init__(self, node: Node, binary: Path, folder: Path) -> None:
        self.kubernetes, self.mesh = Kubernetes(node), Mesh(node, binary, folder, scraped_container="api")
        self.say = Journal(folder).say
        self.load: Load | None = None

    def wait_for_rollout(self, namespace: str) -> None:
        path = f"/apis/apps/v1/namespaces/{namespace}/deployments/api"
        eventually(lambda: workloads.is_rolled_out(self.kubernetes.get(path)), 2 * START_TIMEOUT_S, f"{path}'s pods")

    def pods(self, namespace: str) -> set[str]:
        pods = self.kubernetes.get(f"/api/v1/namespaces/{namespace}/pods")["items"]
        return {pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}

    def in_pod(self, namespace: str, pod: str, script: str) -> str:
        return self.kubernetes.kubectl("--namespace", namespace, "exec", pod, "-c", "api", "--", "sh", "-c", script)

    def wait_for_entry(self, namespace: str, agent: str, is_wanted: Callable[[Json], object]) -> Json:
        def attempt() -> Json | None:
            self.mesh.check_processes()
            own = (entry for entry in self.mesh.entries() if entry["proposal"]["agent"] == agent)
            here = (entry for entry in own if entry["work"]["action"]["service"] == f"{CLUSTER}/{namespace}/api")
            return next(filter(is_wanted, here), None)

        return eventually(attempt, STAGE_S_MAX, f"a proposal of {agent} in {namespace} (ledger.json)")

    def expect_to_wait(self, agent: str) -> Json:
        entry = self.wait_for_entry(REDIS, agent, lambda own: own["state"] == "awaiting_approval" or own["claim"])
        check(not entry["claim"], f"{agent} has replaced Redis without approval")
        reasons = [violation["reason"] for violation in entry["violations"] if violation["invariant"] == "I13"]
        check(any("erases the data" in reason for reason in reasons), f"the approver is told only {reasons}")
        self.say(REDIS, f"{agent}'s {entry['work']['action']['remediation']['kind']} waits: {reasons[0]}")
        return entry

    def expect_unattended(self, namespace: str, agent: str, kind: str, before: set[str]) -> None:
        entry = self.wait_for_entry(namespace, agent, lambda own: own["state"] == "awaiting_approval" or own["report"])
        check(entry["report"], f"{entry['id']} in {namespace} waits for a person: {entry['violations']}")
        check(entry["work"]["action"]["remediation"]["kind"] == kind, f"{entry['id']} in {namespace} is no {kind}")
        wait_until(lambda: not before & self.pods(namespace), 2 * START_TIMEOUT_S, f"new pods in {namespace}")
        self.wait_for_rollout(namespace)
        self.say(namespace, f"{kind} ran unattended")

    def start_mesh(self) -> None:
        past, until = self.mesh.folder / "past.txt", int(time.time()) - 300
        used = {(namespace, pod): use for namespace, use in PAST_USE.items() for pod in self.pods(namespace)}
        past.write_text(past_use(used, until))
        backfill = ["promtool", "tsdb", "create-blocks-from", "--max-block-duration=24h", "openmetrics"]
        run([*backfill, past, self.mesh.folder / "prometheus"], timeout_s=300)
        self.mesh.start_prometheus()
        self.mesh.start()
        self.mesh.change_policy({}, LIMITS)
        for _ in ("Assist", "Autonomous"):
            self.mesh.picket("phase", "promote", "finops")
        self.say("", "the SRE and FinOps agents are Autonomous")

    def run(self) -> None:
        self.mesh.configure()
        self.kubernetes.apply(objects(self.mesh.exporter_variables))
        for namespace in NAMESPACES:
            self.wait_for_rollout(namespace)
        ready_at, pods = time.monotonic(), {namespace: self.pods(namespace) for namespace in NAMESPACES}
        (store,) = pods[REDIS]
        self.in_pod(REDIS, store, "redis-cli set cart:1 'item 17' && redis-cli setrange catalogue 35000000 x")
        address = self.kubernetes.get(f"/api/v1/namespaces/{RESTARTED}/services/api")["spec"]["clusterIP"]
        self.load = Load(address, 2, [])
        self.start_mesh()

        # The FinOps agent proposes one action at a time, and none during an incident.
        self.mesh.picket("deny", self.expect_to_wait("finops")["id"], "--why", "it holds the carts")
        self.in_pod(REDIS, store, f"({GROWTH}) > /dev/null 2>&1 &")
        for pod in pods[RESTARTED]:
            self.in_pod(RESTARTED, pod, f"wget -q -O /dev/null http://127.0.0.1:{PORT}/leak")
        self.expect_unattended(RESIZED, "finops", "set_requests", pods[RESIZED])
        self.expect_unattended(RESTARTED, "sre", "rollout_restart", pods[RESTARTED])
        self.expect_to_wait("sre")

        time.sleep(max(0, ready_at + HEALTHY_AFTER_S - time.monotonic()))
        crashing = workloads.shell("echo 'no licence file' >&2; exit 1") | {"image": workloads.IMAGE}
        self.kubernetes.apply([stateless(ROLLED_BACK, crashing)])
        broken = eventually(lambda: self.pods(ROLLED_BACK) - pods[ROLLED_BACK], START_TIMEOUT_S, "the release's pod")
        self.expect_unattended(ROLLED_BACK, "sre", "rollback", broken)

        if self.pods(REDIS) != {store} or "item 17" not in self.in_pod(REDIS, store, "redis-cli get cart:1"):
            raise Failure("Redis has lost its keys")
        self.say(REDIS, "it has kept its keys")


def load_images(node: Node) -> None:
    require_programs({"redis-server": "redis-server", "redis-cli": "redis-server"})
    images.load_with_shell(node.socket, REDIS_IMAGE, [Path("/usr/bin/redis-server"), Path("/usr/bin/redis-cli")])


def run_test(node: Node, binary: Path, folder: Path) -> bool:
    test = KeptData(node, binary, folder / NAME)
    try:
        load_images(node)
        test.run()
    except ERRORS as error:
        print(f"{NAME}: failed: {describe(error)}", flush=True)
        return False
    finally:
        if test.load:
            test.load.has_ended = True
        with contextlib.suppress(AttributeError, *ERRORS):
            test.mesh.write("ledger.json", {"entries": test.mesh.entries(), "incidents": test.mesh.incidents()})
        test.mesh.stop()
        test.kubernetes.save_state(test.mesh.folder)
        test.kubernetes.kubectl("delete", "namespace", *NAMESPACES, "--ignore-not-found")
    print(f"{NAME}: passed", flush=True)
    return True
