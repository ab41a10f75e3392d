"""A Helm release of Picket on a node, with the local volumes that it claims."""

import base64
import contextlib
import json
import os
import tarfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import workloads
from mesh import get_json
from node import CACHE, ERRORS, HERE, Failure, Node, eventually, run
from trial import Kubernetes
from workloads import Json

# A folder that `cargo xtask release` has written. Its chart and image then replace those of the clone.
PACKAGED = Path(os.environ["PICKET_RELEASE"]).resolve() if "PICKET_RELEASE" in os.environ else None
# The folder in which a user types the manual's commands.
WORKING_FOLDER = PACKAGED / "unpacked" if PACKAGED else HERE.parent.parent
CHART = WORKING_FOLDER / "deploy" / "helm" / "picket"
HELM = CACHE / "helm"
# The name of the release and of its namespace, as in the command that `picket cluster add` prints.
NAME = "picket"
OWN_IMAGE = {} if PACKAGED else {"image": {"repository": "picket", "tag": "local"}}
IMAGES = {**OWN_IMAGE, "nats": {"image": {"repository": "nats", "tag": "local"}}}
READY_TIMEOUT_S = 420


def image_file() -> Path:
    given = next(PACKAGED.glob("picket-*-image-*.tar"), "") if PACKAGED else os.environ.get("PICKET_IMAGE", "")
    if not os.path.isfile(given):
        raise Failure("set PICKET_RELEASE to a release's folder, or PICKET_IMAGE to an image with the tag picket:local")
    return Path(given)


def unpack_chart() -> None:
    for package in PACKAGED.glob("picket-*.tgz") if PACKAGED else []:
        with tarfile.open(package) as archive:
            archive.extractall(CHART.parent, filter="data")


def in_network(node: Node, *command: str | Path) -> list[str]:
    """Returns a command that runs in the node's network, with its kubeconfig and a home of its own."""
    variables = [f"KUBECONFIG={node.folder}/admin.kubeconfig", f"HOME={node.folder}/home"]
    return ["ip", "netns", "exec", node.name, "env", *variables, *map(str, command)]


def is_ready(pod: Json) -> bool:
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


class Release:
    def __init__(self, node: Node, cluster: str, folder: Path) -> None:
        self.node, self.cluster, self.folder, self.kubernetes = node, cluster, folder, Kubernetes(node)
        # If set, each new volume is a tmpfs of this size.
        self.volume_mb = 0
        self.chart = CHART

    def kubectl(self, *arguments: str) -> str:
        return self.kubernetes.kubectl("--namespace", NAME, *arguments)

    def get(self, kinds: str, *arguments: str) -> list[Json]:
        return list(json.loads(self.kubectl("get", kinds, "--output=json", *arguments))["items"])

    def helm(self, *arguments: str | Path) -> None:
        run(in_network(self.node, HELM / "bin/helm", "--namespace", NAME, *arguments), timeout_s=2 * READY_TIMEOUT_S)

    def values_option(self, values: Json) -> str:
        file = self.folder / f"values-{len(list(self.folder.glob('values-*')))}.json"
        file.write_text(json.dumps(values, indent=2))
        return f"--values={file}"

    def install(self, values: Json, *arguments: str) -> None:
        own = {**IMAGES, "persistence": {"storageClass": "-"}}
        options = [self.values_option(own), self.values_option(values), *arguments]
        self.helm("install", NAME, self.chart, f"--timeout={READY_TIMEOUT_S}s", *options)

    def upgrade(self, values: Json, *arguments: str) -> None:
        options = ["--reuse-values", self.values_option(values), *arguments]
        self.helm("upgrade", NAME, CHART, f"--timeout={READY_TIMEOUT_S}s", *options)

    def pods(self, component: str = "") -> list[Json]:
        """Returns the pods that do not belong to a Job."""
        selector = "!job-name" + (f",app.kubernetes.io/component%3D{component}" if component else "")
        return list(self.kubernetes.get(f"/api/v1/namespaces/{NAME}/pods?labelSelector={selector}")["items"])

    def containers(self) -> set[str]:
        return {one.get("containerID") for pod in self.pods() for one in pod["status"].get("containerStatuses", [])}

    def wait_until_ready(self, timeout_s: float = READY_TIMEOUT_S) -> None:
        def is_rolled_out() -> bool:
            paths = (f"/apis/apps/v1/namespaces/{NAME}/{kind}" for kind in ("deployments", "statefulsets"))
            owners = [owner for path in paths for owner in self.kubernetes.get(path)["items"]]
            return bool(owners) and all(map(workloads.is_rolled_out, owners)) and all(map(is_ready, self.pods()))

        eventually(is_rolled_out, timeout_s, f"Picket's pods in {self.cluster} to be ready (pods.txt)")

    def lose_volume(self, pod: str) -> None:
        self.kubectl("delete", "persistentvolumeclaim", f"data-{pod}", "--wait=false")
        self.kubectl("delete", "pod", pod)

    def secrets(self) -> dict[str, Json]:
        own = (one for one in self.get("secrets") if one["metadata"]["name"].endswith("-keys"))
        return {one["metadata"]["name"]: one["data"] for one in own}

    def certified(self, *arguments: str) -> Any:
        """Runs a command that needs a certificate."""
        return json.loads(self.kubectl("exec", f"deployment/{NAME}-admin", "--", "picket", *arguments, "--json"))

    def ingest_token(self, file: str = "ingest.token") -> str:
        return base64.b64decode(self.secrets()[f"{NAME}-gateway-keys"][file]).decode().strip()

    def webhook_token(self) -> str:
        return self.ingest_token("ingest.token.webhook")

    def exporter_variables(self) -> Json:
        return {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{NAME}-gateway.{NAME}.svc.cluster.local:4318",
            "OTEL_EXPORTER_OTLP_HEADERS": f"authorization=Bearer%20{self.ingest_token()}",
        }

    def service_address(self, namespace: str, name: str) -> str:
        """Returns the address, and leaves this thread in the network in which it works."""
        return str(self.kubernetes.get(f"/api/v1/namespaces/{namespace}/services/{name}")["spec"]["clusterIP"])

    def gateway_status(self) -> int:
        """Sends the gateway one measurement, and returns the status of the answer."""
        point = {"timeUnixNano": str(time.time_ns()), "asInt": "1000000"}
        metrics = [{"name": "k8s.pod.memory.working_set", "unit": "By", "gauge": {"dataPoints": [point]}}]
        names = {"k8s.namespace.name": "default", "k8s.deployment.name": "probe", "service.name": "probe"}
        resource = {"attributes": [{"key": key, "value": {"stringValue": name}} for key, name in names.items()]}
        body = {"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": metrics}]}]}
        headers = {"Authorization": f"Bearer {self.ingest_token()}", "Content-Type": "application/json"}
        url = f"http://{self.service_address(NAME, f'{NAME}-gateway')}:4318/v1/metrics"
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=30) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            return error.code

    def usage(self) -> dict[str, Json]:
        """Returns the kubelet's figures for each pod that does not belong to a Job."""
        names = [pod["metadata"]["name"] for pod in self.pods()]
        self.node.enter_network()
        summary = get_json(f"https://{self.node.address}:10250/stats/summary", self.kubernetes.tls)
        pods = {pod["podRef"]["name"]: pod for pod in summary["pods"] if pod["podRef"]["namespace"] == NAME}
        return {name: pods[name] for name in names}

    def volume_of(self, claim: Json) -> Path:
        return self.node.folder / "volumes" / str(claim["metadata"]["uid"])

    def provide_volumes(self, has_ended: threading.Event) -> None:
        """Gives each claim an empty folder, as a provisioner would."""
        while not has_ended.wait(1):
            with contextlib.suppress(*ERRORS):
                for claim in self.kubernetes.get(f"/api/v1/namespaces/{NAME}/persistentvolumeclaims")["items"]:
                    if not claim["spec"].get("volumeName"):
                        folder = self.volume_of(claim)
                        if self.volume_mb and not folder.exists():
                            # Only the node has this mount, so it ends with the node.
                            mount = ["mount", "--mkdir", "--types=tmpfs", f"--options=size={self.volume_mb}m", "tmpfs"]
                            run(["nsenter", "--mount", f"--target={self.node.outer_process()}", *mount, str(folder)])
                        folder.mkdir(parents=True, exist_ok=True)
                        self.kubernetes.apply([workloads.local_volume(claim, str(folder), self.node.name)])

    @contextlib.contextmanager
    def prepared(self) -> Iterator["Release"]:
        """Creates a namespace that admits only `restricted` pods. Saves the logs at the end."""
        self.folder.mkdir(parents=True)
        namespace = workloads.namespace(NAME)
        namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = "restricted"
        self.kubernetes.apply([namespace])
        has_ended = threading.Event()
        threading.Thread(target=self.provide_volumes, args=(has_ended,), daemon=True).start()
        threading.Thread(target=self.keep_logs, args=(has_ended,), daemon=True).start()
        try:
            yield self
        finally:
            has_ended.set()
            self.kubernetes.save_state(self.folder)

    def keep_logs(self, has_ended: threading.Event) -> None:
        """The kubelet deletes the log of a deleted pod. A hard link keeps it, if the output is on the same disk."""
        while not has_ended.wait(2):
            with contextlib.suppress(OSError):
                for log in self.node.folder.glob(f"var-log/pods/{NAME}_*/*/*.log"):
                    pod = log.parent.parent.name.removeprefix(f"{NAME}_")
                    if not (kept := self.folder / f"{pod}.{log.name}").exists():
                        kept.hardlink_to(log)

    def refused_pods(self) -> list[str]:
        events = self.get("events", "--field-selector=reason=FailedCreate")
        return [event["message"] for event in events if "violates PodSecurity" in event["message"]]
