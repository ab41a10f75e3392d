"""Rightsizes a Deployment with a sidecar, lets its use rise, and expects the old requests back."""

import time
from pathlib import Path

import workloads
from load import Load, Request
from mesh import START_TIMEOUT_S, Mesh
from node import ERRORS, Failure, Node, describe, eventually, run, wait_until
from scenarios import Traffic
from trial import Kubernetes
from verdict import GOOD_SHARE_MIN
from workloads import Json

NAME = "rightsizing"
OVERSIZED = {
    "api": {"requests": {"cpu": "300m", "memory": "200Mi"}, "limits": {"cpu": "500m", "memory": "300Mi"}},
    "proxy": {"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"memory": "256Mi"}},
}
AFTER_ONE_STEP = {"api": {"cpu": "150m", "memory": "100Mi"}, "proxy": {"cpu": "50m", "memory": "128Mi"}}
# The cores and MiB that each container has used in the generated past.
PAST_USE = {"api": (0.03, 70), "proxy": (0.005, 8)}
PAST_S = 9 * 86_400
# The pods then need more than their new request, and far less than their limit.
RISE = Traffic(query="data_mib=100")
# Covers the import of the history, a grade, or the cooldown.
STAGE_S_MAX = 900


def objects(exporter: Json) -> list[Json]:
    api = workloads.deployment(NAME, "api", 2, workloads.instrumented("api", 1, exporter))
    pod = api["spec"]["template"]["spec"]
    command = ["sh", "-c", "trap exit TERM; sleep 2147483647 & wait"]
    proxy = {"name": "proxy", "image": "busybox:local", "imagePullPolicy": "Never", "command": command}
    pod["initContainers"] = [{**proxy, "restartPolicy": "Always", "resources": OVERSIZED["proxy"]}]
    pod["containers"][0]["resources"] = OVERSIZED["api"]
    return [workloads.namespace(NAME), workloads.service(NAME, "api"), api]


def past_use(used: dict[tuple[str, str], dict[str, tuple[float, int]]], until: int) -> str:
    """Returns cAdvisor's series for the days before the test, in the OpenMetrics format. Keys name pods."""
    lines = []
    for metric in ("container_cpu_usage_seconds_total", "container_memory_working_set_bytes"):
        for (namespace, pod), containers in used.items():
            for container, (cores, mib) in containers.items():
                series = f'{metric}{{namespace="{namespace}",pod="{pod}",container="{container}"}}'
                for age_s in range(0, PAST_S, 60):
                    value = cores * age_s if "cpu" in metric else mib << 20
                    lines.append(f"{series} {value} {until - PAST_S + age_s}")
    return "\n".join([*lines, "# EOF", ""])


class Rightsizing:
    def __init__(self, node: Node, binary: Path, folder: Path) -> None:
        self.kubernetes, self.mesh = Kubernetes(node), Mesh(node, binary, folder, scraped_container="api")
        self.requests: list[Request] = []
        self.load: Load | None = None

    def deployment(self) -> Json:
        return dict(self.kubernetes.get(f"/apis/apps/v1/namespaces/{NAME}/deployments/api"))

    def pods(self) -> list[Json]:
        pods = self.kubernetes.get(f"/api/v1/namespaces/{NAME}/pods")["items"]
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    def entry(self, cause: str, *states: str) -> Json | None:
        self.mesh.check_processes()
        own = (one for one in self.mesh.entries() if one["proposal"]["cause"] == cause and not one["parent"])
        return next((one for one in own if one["state"] in states), None)

    def expect_pods(self, resources: Json) -> None:
        wait_until(lambda: workloads.is_rolled_out(self.deployment()), START_TIMEOUT_S, "the rollout")
        for pod in self.pods():
            found = {one["name"]: one["resources"] for one in pod["spec"]["containers"] + pod["spec"]["initContainers"]}
            statuses = pod["status"]["containerStatuses"] + pod["status"]["initContainerStatuses"]
            if found != resources:
                raise Failure(f"{pod['metadata']['name']} has {found} instead of {resources}")
            if any(one["restartCount"] for one in statuses):
                raise Failure(f"{pod['metadata']['name']} has restarted")

    def approve(self, cause: str, before: Json, after: Json) -> None:
        entry = eventually(lambda: self.entry(cause, "awaiting_approval"), STAGE_S_MAX, f"a proposal for {cause}")
        self.expect_pods(before)
        print(f"{NAME}: {entry['proposal']['sentence']}", flush=True)
        approved_at = time.time()
        self.mesh.picket("approve", entry["id"], "--json")
        eventually(lambda: self.entry(cause, "settled"), STAGE_S_MAX, f"the action for {cause} to be graded")
        self.expect_pods(after)
        since = [one.is_good for one in self.requests if one.ended_at > approved_at]
        if not since or sum(since) < GOOD_SHARE_MIN * len(since):
            raise Failure(f"only {sum(since)} of {len(since)} requests were good after the action for {cause}")

    def run(self) -> None:
        self.mesh.configure()
        self.kubernetes.apply(objects(self.mesh.exporter_variables))
        self.expect_pods(OVERSIZED)
        past = self.mesh.folder / "past.txt"
        used = {(NAME, pod["metadata"]["name"]): PAST_USE for pod in self.pods()}
        past.write_text(past_use(used, int(time.time()) - 300))
        backfill = ["promtool", "tsdb", "create-blocks-from", "--max-block-duration=24h", "openmetrics"]
        run([*backfill, past, self.mesh.folder / "prometheus"], timeout_s=300)
        self.mesh.start_prometheus()
        address = self.kubernetes.get(f"/api/v1/namespaces/{NAME}/services/api")["spec"]["clusterIP"]
        self.load = Load(address, 4, self.requests)
        self.mesh.start()
        self.mesh.picket("phase", "promote", "finops")
        lowered = {name: {**resources, "requests": AFTER_ONE_STEP[name]} for name, resources in OVERSIZED.items()}
        self.approve("over_requested", OVERSIZED, lowered)
        if self.entry("requests_too_low", "awaiting_approval"):
            raise Failure("Picket proposed the old requests before the use rose")
        self.load.change(RISE)
        self.approve("requests_too_low", lowered, OVERSIZED)


def run_test(node: Node, binary: Path, folder: Path) -> bool:
    test = Rightsizing(node, binary, folder / NAME)
    try:
        test.run()
    except ERRORS as error:
        print(f"{NAME}: failed: {describe(error)}", flush=True)
        return False
    finally:
        if test.load:
            test.load.has_ended = True
        test.mesh.stop()
        test.kubernetes.save_state(folder / NAME)
        test.kubernetes.kubectl("delete", "namespace", NAME, "--ignore-not-found")
    print(f"{NAME}: passed", flush=True)
    return True
