"""What is scraped in `night` and in recordings besides cAdvisor: a stand-in for kube-state-metrics, and the pods."""

import contextlib
import http.server
import json
import threading
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime

from trial import Kubernetes
from workloads import Json

UNITS = {"m": 1e-3, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30}
STATE_KINDS = dict.fromkeys(("pod", "service", "secret", "node"), "api")
STATE_KINDS |= dict.fromkeys(("deployment", "statefulset", "replicaset"), "apis/apps") | {"job": "apis/batch"}
# A series of kube-state-metrics without `kube_`, its labels and its value.
Sample = tuple[str, Json, float]


def amounts(name: str, labels: Json, quantities: Json) -> Iterator[Sample]:
    for resource, unit in (("cpu", "core"), ("memory", "byte")):
        if text := quantities.get(resource):
            number = text.rstrip("mKMGi")
            value = float(number) * UNITS.get(text.removeprefix(number), 1)
            yield name, labels | {"resource": resource, "unit": unit}, value


def pod_samples(pod: Json, labels: Json) -> Iterator[Sample]:
    status, node = pod["status"], {"node": pod["spec"].get("nodeName", "")}
    yield "pod_info", labels | node | {"pod_ip": status.get("podIP", ""), "host_ip": status.get("hostIP", "")}, 1
    is_ready = any(one["type"] == "Ready" and one["status"] == "True" for one in status.get("conditions", []))
    for condition, value in (("true", is_ready), ("false", not is_ready), ("unknown", False)):
        yield "pod_status_ready", labels | {"condition": condition}, value
    for phase in ("Pending", "Running", "Succeeded", "Failed", "Unknown"):
        yield "pod_status_phase", labels | {"phase": phase}, status["phase"] == phase
    for volume in pod["spec"].get("volumes", []):
        if claim := volume.get("persistentVolumeClaim"):
            own = labels | {"volume": volume["name"], "persistentvolumeclaim": claim["claimName"]}
            yield "pod_spec_volumes_persistentvolumeclaims_info", own, 1
    for container in pod["spec"]["containers"]:
        own = labels | node | {"container": container["name"]}
        for what in ("requests", "limits"):
            yield from amounts(f"pod_container_resource_{what}", own, container["resources"].get(what, {}))
    for container in status.get("containerStatuses", []):
        own = labels | {"container": container["name"]}
        yield "pod_container_status_ready", own, container["ready"]
        yield "pod_container_status_restarts_total", own, container["restartCount"]
        if waiting := container["state"].get("waiting"):
            yield "pod_container_status_waiting_reason", own | {"reason": waiting.get("reason", "")}, 1
        if ended := container["lastState"].get("terminated"):
            yield "pod_container_status_last_terminated_reason", own | {"reason": ended.get("reason", "")}, 1
            yield "pod_container_status_last_terminated_exitcode", own, ended["exitCode"]


def samples(kind: str, item: Json) -> Iterator[Sample]:
    metadata, spec, status = item["metadata"], item.get("spec", {}), item.get("status", {})
    labels = {"job_name" if kind == "job" else kind: metadata["name"]}
    labels |= {"namespace": metadata["namespace"]} if "namespace" in metadata else {}
    labels |= {"uid": metadata["uid"]} if kind == "pod" else {}
    yield f"{kind}_created", labels, datetime.fromisoformat(metadata["creationTimestamp"]).timestamp()
    for owner in metadata.get("ownerReferences", []):
        owned = {"owner_kind": owner["kind"], "owner_name": owner["name"], "owner_is_controller": "true"}
        yield f"{kind}_owner", labels | owned, 1
    match kind:
        case "pod":
            yield from pod_samples(item, labels)
        case "deployment":
            yield "deployment_spec_replicas", labels, spec["replicas"]
            yield "deployment_status_replicas_available", labels, status.get("availableReplicas", 0)
            yield "deployment_metadata_generation", labels, metadata["generation"]
        case "statefulset":
            yield "statefulset_replicas", labels, spec["replicas"]
            yield "statefulset_status_replicas_ready", labels, status.get("readyReplicas", 0)
        case "service":
            yield "service_info", labels | {"cluster_ip": spec.get("clusterIP", "")}, 1
        case "secret":
            yield "secret_info", labels, 1
            yield "secret_metadata_resource_version", labels, int(metadata["resourceVersion"])
        case "node":
            yield "node_info", labels | {"internal_ip": status["addresses"][0]["address"]}, 1
            for what in ("allocatable", "capacity"):
                yield from amounts(f"node_status_{what}", labels, status[what])
            for one in status["conditions"]:
                for state in ("true", "false", "unknown"):
                    own = labels | {"condition": one["type"], "status": state}
                    yield "node_status_condition", own, one["status"].lower() == state


def state_metrics(objects: Iterable[tuple[str, Json]]) -> str:
    lines = []
    for name, labels, value in (sample for kind, item in objects for sample in samples(kind, item)):
        pairs = ",".join(f'{key}="{text}"' for key, text in labels.items())
        lines.append(f"kube_{name}{{{pairs}}} {float(value)}\n")
    return "".join(sorted(lines))


def listed(kubernetes: Kubernetes, kind: str) -> list[Json]:
    return list(kubernetes.get(f"/{STATE_KINDS[kind]}/v1/{kind}s?resourceVersion=0")["items"])


def targets(pods: Iterable[Json]) -> Iterator[Json]:
    """Returns the pods that have metrics, ready or not, with the labels that a ServiceMonitor gives them.

    An application has the endpoint `http`, and an exporter `metrics`.
    """
    for pod in (pod for pod in pods if "podIP" in pod["status"] and "deletionTimestamp" not in pod["metadata"]):
        containers, metadata = pod["spec"]["containers"], pod["metadata"]
        service = metadata.get("labels", {}).get("k8s-app", containers[0]["name"])
        for container, port in ((one, port) for one in containers for port in one.get("ports", [])):
            if port.get("name") in ("http", "metrics"):
                labels = {"namespace": metadata["namespace"], "pod": metadata["name"], "container": container["name"]}
                labels |= {"service": service, "job": service, "endpoint": port["name"]}
                yield {"targets": [f"{pod['status']['podIP']}:{port['containerPort']}"], "labels": labels}


def serve(
    kubernetes: Kubernetes, scrapes_applications: bool, find: Callable[[Iterable[Json]], Iterable[Json]] = targets
) -> list[Json]:
    """Starts the server of both, and returns the jobs for Prometheus."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_metrics = self.path == "/metrics"
            if is_metrics:
                body = state_metrics((kind, item) for kind in STATE_KINDS for item in listed(kubernetes, kind))
            else:
                found = find(listed(kubernetes, "pod"))
                body = json.dumps([one for one in found if scrapes_applications or one["labels"]["endpoint"] != "http"])
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4" if is_metrics else "application/json")
            self.end_headers()
            # On a starved node, Prometheus gives up first.
            with contextlib.suppress(ConnectionError):
                self.wfile.write(body.encode())

        def log_message(self, *_: object) -> None:
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    address = f"127.0.0.1:{server.server_port}"
    state = {"job_name": "kube-state-metrics", "honor_labels": True, "static_configs": [{"targets": [address]}]}
    pods = {"job_name": "pods", "http_sd_configs": [{"url": f"http://{address}/targets", "refresh_interval": "5s"}]}
    return [state, pods]
