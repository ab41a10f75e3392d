"""Puts on tapes what Picket's gateway, its observer and a Prometheus would get from each namespace."""

import contextlib
import http.server
import json
import random
import re
import socketserver
import threading
import time
import urllib.error
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import IO

import night_monitoring
from node import ERRORS, Failure
from tape import Tape
from trial import Kubernetes
from workloads import LABEL, Json

SCRAPE_INTERVAL_S = 30
SCRAPE_TIMEOUT_S = 10
WATCH_S = 4 * 3600
WATCHED = {
    "api/v1": "namespaces nodes pods services events configmaps secrets serviceaccounts persistentvolumeclaims"
    " resourcequotas limitranges",
    "apis/apps/v1": "deployments replicasets statefulsets daemonsets controllerrevisions",
    "apis/batch/v1": "jobs cronjobs",
    "apis/discovery.k8s.io/v1": "endpointslices",
    "apis/networking.k8s.io/v1": "ingresses ingressclasses networkpolicies",
    "apis/autoscaling/v2": "horizontalpodautoscalers",
    "apis/admissionregistration.k8s.io/v1": "validatingwebhookconfigurations mutatingwebhookconfigurations",
    "apis/policy/v1": "poddisruptionbudgets",
    "apis/rbac.authorization.k8s.io/v1": "roles rolebindings",
}
CADVISOR = re.compile(
    r"""\n(container_(?:cpu_usage_seconds_total|cpu_cfs_\w+|memory_working_set_bytes|memory_rss|oom_events_total|threads
    |file_descriptors|sockets|start_time_seconds|spec_cpu_(?:quota|period)|spec_memory_limit_bytes
    |network_(?=\w+_bytes_total\{.*"eth0")\w+)\{.*namespace="([^"]+)".*)""",
    re.VERBOSE,
)
VOLUMES = re.compile(r'\n(kubelet_volume_stats_\w+\{.*namespace="([^"]+)".*)')


def namespace_of(item: Json) -> str | None:
    """An object outside the namespaces belongs to the one that its label names."""
    metadata = item["metadata"]
    if item["kind"] == "Namespace":
        return str(metadata["name"])
    return metadata.get("namespace") or metadata.get("labels", {}).get(LABEL) or None


class Recorder:
    def __init__(self, kubernetes: Kubernetes, tapes: dict[str, Tape], custom: dict[str, str]) -> None:
        """`tapes` has the tape of each namespace, and `custom` further kinds to watch."""
        self.kubernetes, self.tapes = kubernetes, tapes
        self.objects: dict[str, Json] = {}
        self.logs: dict[Path, IO[str]] = {}
        self.targets: set[str] = set()
        # After one of these, the tapes lack something.
        self.errors: list[Exception] = []
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=kubernetes.tls)
        self.opener = urllib.request.build_opener(*handlers)
        for group, plurals in (WATCHED | custom).items():
            for plural in plurals.split():
                self.spawn(self.watch, f"{group}/{plural}")
        self.spawn(self.repeat, self.discover, 3)
        self.spawn(self.repeat, self.scrape_cluster, SCRAPE_INTERVAL_S)

    def spawn(self, work: Callable[..., object], *arguments: object) -> None:
        def guarded() -> None:
            try:
                work(*arguments)
            except Exception as error:
                self.errors.append(error)

        threading.Thread(target=guarded, daemon=True).start()

    def repeat(self, work: Callable[[], bool | None], interval_s: float) -> None:
        """Ends when `work` returns true."""
        offset = random.uniform(0, interval_s)
        while True:
            time.sleep(interval_s - (time.time() - offset) % interval_s)
            if work():
                return

    def events(self, path: str) -> Iterator[Json]:
        url, version = f"https://{self.kubernetes.node.address}:6443/{path}?watch=1&timeoutSeconds={WATCH_S}", "0"
        while True:
            request = urllib.request.Request(
                f"{url}&resourceVersion={version}", headers={"Authorization": "Bearer admin"}
            )
            try:
                stream = self.opener.open(request, timeout=2 * WATCH_S)
            except urllib.error.HTTPError as error:
                # The server fills its cache of a custom resource only at the first request.
                if error.code != http.HTTPStatus.TOO_MANY_REQUESTS:
                    raise
                time.sleep(1)
                continue
            for event in map(json.loads, stream):
                if event["type"] == "ERROR":
                    raise Failure(f"the watch of {path} has ended: {event['object']['message']}")
                version = event["object"]["metadata"]["resourceVersion"]
                yield event

    def watch(self, path: str) -> None:
        for event in self.events(path):
            item = event["object"]
            if item["kind"] == "Node":
                item["status"].pop("images", None)
                item["status"]["nodeInfo"] |= dict.fromkeys(("machineID", "systemUUID", "bootID", "kernelVersion"), "")
            elif namespace_of(item) not in self.tapes or item["metadata"]["name"] == "kube-root-ca.crt":
                continue
            self.objects[item["metadata"]["uid"]] = item
            if event["type"] == "DELETED":
                del self.objects[item["metadata"]["uid"]]
            for tape in self.tapes_of(item) if item["kind"] != "Secret" else ():
                tape.add("deleted" if event["type"] == "DELETED" else "object", item)

    def tapes_of(self, item: Json) -> set[Tape]:
        return {self.tapes[namespace]} if (namespace := namespace_of(item)) else set(self.tapes.values())

    def discover(self) -> None:
        pods = [one for one in list(self.objects.values()) if one["kind"] == "Pod"]
        found = {json.dumps(one) for pod in pods for tape in self.tapes_of(pod) for one in tape.targets([pod])}
        new, self.targets = found - self.targets, found
        for target in new:
            self.spawn(self.repeat, lambda target=target: self.scrape_pod(target), SCRAPE_INTERVAL_S)
        # An open file can still be read after the kubelet has deleted it.
        for pod in pods:
            folder = "var-log/pods/{namespace}_{name}_{uid}".format(**pod["metadata"])
            for status in (
                *pod["status"].get("containerStatuses", []),
                *pod["status"].get("initContainerStatuses", []),
            ):
                file = self.kubernetes.node.folder / f"{folder}/{status['name']}/{status['restartCount']}.log"
                if file not in self.logs:
                    with contextlib.suppress(FileNotFoundError):
                        self.logs[file] = file.open(errors="replace", newline="\n")

    def get(self, url: str, timeout_s: float = SCRAPE_TIMEOUT_S) -> str:
        try:
            with self.opener.open(url, timeout=timeout_s) as response:
                return f"{response.read().decode()}\nup 1"
        except ERRORS:
            return "up 0"

    def scrape_pod(self, key: str) -> bool:
        target, began_at, is_gone = json.loads(key), time.time(), key not in self.targets
        labels = target["labels"] | {"instance": target["targets"][0]}
        path = labels.pop("__metrics_path__", "/metrics")
        text = "" if is_gone else self.get(f"http://{labels['instance']}{path}")
        self.tapes[labels["namespace"]].add_scrape(labels, text, began_at)
        return is_gone

    def scrape_cluster(self) -> None:
        node, began_at = self.kubernetes.node, time.time()
        states, containers = defaultdict(list), defaultdict(list)
        for item in list(self.objects.values()):
            for tape in self.tapes_of(item) if item["kind"].lower() in night_monitoring.STATE_KINDS else ():
                states[tape].append((item["kind"].lower(), item))
        for tape, objects in states.items():
            labels = {"job": "kube-state-metrics", "instance": "kube-state-metrics:8080"}
            tape.add_scrape(labels, night_monitoring.state_metrics(objects) + "up 1", began_at)
        labels = {"job": "kubelet", "instance": f"{node.address}:10250", "node": node.name}
        text = self.get(f"https://{labels['instance']}/metrics/cadvisor", SCRAPE_INTERVAL_S - 5)
        for found in CADVISOR.finditer(text):
            # A pod's sandbox has only the network, and its own cgroup repeats the containers.
            if ('container=""' in found[1]) == found[1].startswith("container_network"):
                containers[self.tapes.get(found[2])].append(found[1])
        for tape in states:
            lines = [*containers[tape], text[-len("up 1") :]]
            tape.add_scrape(labels | {"metrics_path": "/metrics/cadvisor"}, "\n".join(lines), began_at)
        volumes = VOLUMES.findall(self.get(f"https://{labels['instance']}/metrics"))
        for tape in states:
            if lines := [line for line, namespace in volumes if self.tapes.get(namespace) is tape]:
                tape.add_scrape(labels | {"metrics_path": "/metrics"}, "\n".join([*lines, "up 1"]), began_at)

    def add_logs(self, tape: Tape) -> None:
        for path, file in list(self.logs.items()):
            namespace, pod, _ = path.parent.parent.name.split("_")
            origin = {"namespace": namespace, "pod": pod, "container": path.parent.name, "restarts": int(path.stem)}
            for line in file if self.tapes[namespace] is tape else ():
                at, _, _, text = line.removesuffix("\n").split(" ", 3)
                tape.add("log", origin | {"text": text}, datetime.fromisoformat(at).timestamp())

    def receive_otlp(self, tape: Tape) -> str:
        """Starts a server in the place of the gateway, and returns its address."""

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                while self.headers.get("Transfer-Encoding") == "chunked":
                    chunk = self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]
                    body += chunk
                    if not chunk:
                        break
                signal = self.path.rpartition("/")[2]
                tape.add("otlp", {"signal": signal, "bytes": len(body)}, body=body, track=signal)
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def handle(self) -> None:
                with contextlib.suppress(ConnectionError):
                    super().handle()

            def log_message(self, *_: object) -> None:
                pass

        # An HTTPServer would wait for a name server, which the node's network lacks.
        server = socketserver.ThreadingTCPServer((self.kubernetes.node.address, 0), Handler)
        server.daemon_threads = True
        self.spawn(server.serve_forever, 60)
        return f"http://{self.kubernetes.node.address}:{server.server_address[1]}"
