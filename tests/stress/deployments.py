"""Generated Deployments, with their ReplicaSets and pods, on the stand-in for the API server."""

import time
from typing import Any

from api_server import ApiServer, Json

PER_NAMESPACE = 20
POD_TEMPLATE_HASH = "6d5f7c9b8d"


def workload(number: int) -> tuple[str, str]:
    """Returns the namespace and the name of a generated Deployment."""
    return f"team-{number // PER_NAMESPACE:03}", f"app{number:04}"


def pod_name(name: str) -> str:
    return f"{name}-{POD_TEMPLATE_HASH}-k2x9b"


def stamp(seconds_ago: float = 0) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - seconds_ago))


def pod_status(name: str, is_crashing: bool = False) -> Json:
    container: Json = {"name": "app", "image": f"example.com/{name}:1.0", "imageID": "sha256:0", "restartCount": 0}
    container |= {"ready": True, "started": True, "state": {"running": {"startedAt": stamp()}}}
    if is_crashing:
        ended = {"exitCode": 1, "reason": "Error", "startedAt": stamp(2), "finishedAt": stamp()}
        container |= {"ready": False, "started": False, "restartCount": 5, "lastState": {"terminated": ended}}
        container["state"] = {"waiting": {"reason": "CrashLoopBackOff"}}
    ready = [{"type": "Ready", "status": str(not is_crashing), "lastTransitionTime": stamp()}]
    return {"phase": "Running", "startTime": stamp(), "conditions": ready, "containerStatuses": [container]}


class Cluster:
    """Has `count` workloads of one pod each, and a namespace and a node for every twenty."""

    def __init__(self, count: int) -> None:
        self.api = ApiServer()
        room = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        ready = [{"type": "Ready", "status": "True", "lastTransitionTime": stamp(9999)}]
        for node in range(count // PER_NAMESPACE + 1):
            status = {"capacity": room, "allocatable": room, "conditions": ready}
            self.create("v1", "Node", {"name": f"node-{node}"}, status=status)
        for number in range(count):
            self.add(*workload(number), node=number // PER_NAMESPACE)

    def create(self, version: str, kind: str, metadata: Json, **fields: Any) -> Json:
        """Creates an object, and returns a reference for the objects that it owns."""
        place = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
        path = f"/{'apis' if '/' in version else 'api'}/{version}{place}/{kind.lower()}s"
        typed = {"apiVersion": version, "kind": kind}
        made = self.api.answer("POST", path, typed | {"metadata": metadata, **fields})
        assert made is not None
        return typed | {"name": metadata["name"], "uid": made["metadata"]["uid"], "controller": True}

    def add(self, namespace: str, name: str, node: int = 0, tier: int = 2) -> None:
        labels = {"app": name}
        hashed = labels | {"pod-template-hash": POD_TEMPLATE_HASH}
        resources = {"requests": {"cpu": "500m", "memory": "512Mi"}, "limits": {"memory": "1Gi"}}
        pod: Json = {"containers": [{"name": "app", "image": f"example.com/{name}:1.0", "resources": resources}]}
        counts = ("replicas", "readyReplicas", "availableReplicas", "updatedReplicas", "observedGeneration")
        common: Json = {"namespace": namespace, "annotations": {"deployment.kubernetes.io/revision": "1"}}

        def fields(own: Json) -> Json:
            template = {"metadata": {"labels": own}, "spec": pod}
            spec = {"replicas": 1, "selector": {"matchLabels": own}, "template": template}
            return {"spec": spec, "status": dict.fromkeys(counts, 1)}

        self.create("v1", "Namespace", {"name": namespace})
        metadata = common | {"name": name, "labels": labels | {"picket.dev/tier": str(tier)}}
        owner = self.create("apps/v1", "Deployment", metadata, **fields(labels))
        metadata = common | {"name": f"{name}-{POD_TEMPLATE_HASH}", "labels": hashed, "ownerReferences": [owner]}
        owner = self.create("apps/v1", "ReplicaSet", metadata, **fields(hashed))
        metadata = {"namespace": namespace, "name": pod_name(name), "labels": hashed, "ownerReferences": [owner]}
        self.create("v1", "Pod", metadata, spec=pod | {"nodeName": f"node-{node}"}, status=pod_status(name))

    def crash(self, namespace: str, name: str) -> None:
        crashing = {"status": pod_status(name, is_crashing=True)}
        self.api.answer("PATCH", f"/api/v1/namespaces/{namespace}/pods/{pod_name(name)}", crashing)
        for owner in (f"deployments/{name}", f"replicasets/{name}-{POD_TEMPLATE_HASH}"):
            down = {"status": {"readyReplicas": 0, "availableReplicas": 0}}
            self.api.answer("PATCH", f"/apis/apps/v1/namespaces/{namespace}/{owner}", down)
