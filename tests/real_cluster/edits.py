"""What people do to a namespace in which `front` calls `api`, and the objects that they do it to."""

import copy
import json
from dataclasses import dataclass
from typing import Any

import workloads
from node import run
from trial import Kubernetes
from workloads import PORT, Json

# Every pod tolerates this taint, except those of the fault that sets it.
TAINT = "dedicated"
HOST = "shop.test"
POD = "/spec/template/spec"
CONTAINER = f"{POD}/containers/0"
API_VERSIONS = {
    "CronJob": "batch/v1",
    "HorizontalPodAutoscaler": "autoscaling/v2",
    "HTTPRoute": "gateway.networking.k8s.io/v1",
    "PodDisruptionBudget": "policy/v1",
    **dict.fromkeys(("Ingress", "NetworkPolicy"), "networking.k8s.io/v1"),
    **dict.fromkeys(("Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"), "rbac.authorization.k8s.io/v1"),
    "MutatingWebhookConfiguration": "admissionregistration.k8s.io/v1",
    "ValidatingWebhookConfiguration": "admissionregistration.k8s.io/v1",
}


@dataclass(frozen=True)
class Edit:
    kind: str
    # Empty for the node, and for the namespace itself.
    name: str
    # The new value at each JSON pointer. `None` removes a field, and an index inserts into a list.
    values: Json


@dataclass(frozen=True)
class Create:
    object: Json

    @property
    def kind(self) -> str:
        return str(self.object["kind"])

    @property
    def name(self) -> str:
        return str(self.object["metadata"]["name"])


@dataclass(frozen=True)
class Delete:
    kind: str
    name: str


@dataclass(frozen=True)
class Evict:
    """Ends the pods of a Deployment, as the maintenance of a node would."""

    name: str


Change = Edit | Create | Delete


def steps_of(pointer: str) -> list[str]:
    return [step.replace("~1", "/") for step in pointer.split("/")[1:]]


def value_at(value: Any, steps: list[str]) -> Any:
    try:
        for step in steps:
            value = value[int(step) if isinstance(value, list) else step]
    except (LookupError, TypeError):
        return None
    return value


def contains(actual: Any, wanted: Any) -> bool:
    """The API server adds defaults, so an object has more than was written."""
    if isinstance(wanted, dict) and isinstance(actual, dict):
        return all(contains(actual.get(key), value) for key, value in wanted.items())
    return bool(actual == wanted)


def new(kind: str, name: str, **content: Any) -> Create:
    metadata = {"name": name, "labels": {workloads.LABEL: "true"}}
    return Create({"apiVersion": API_VERSIONS.get(kind, "v1"), "kind": kind, "metadata": metadata, **content})


def workload(name: str, container: Json, **labels: str) -> Create:
    deployment = workloads.deployment("", name, 1, container)
    deployment["metadata"]["labels"] = {"app": name}
    deployment["spec"]["template"]["metadata"]["labels"] |= labels
    deployment["spec"]["template"]["spec"]["tolerations"] = [{"key": TAINT, "operator": "Exists"}]
    return Create(deployment)


def server(name: str, variables: Json | None = None, **labels: str) -> Create:
    container = workloads.instrumented(name, 1, variables or {})
    return workload(name, container | {"ports": [{"name": "http", "containerPort": PORT}]}, **labels)


def variable(deployment: str, name: str, value: str | Json) -> Edit:
    source = {"value": value} if isinstance(value, str) else {"valueFrom": value}
    return Edit("Deployment", deployment, {f"{CONTAINER}/env/-": {"name": name, **source}})


def setting(key: str) -> Json:
    return {"configMapKeyRef": {"name": "settings", "key": key}}


def release(deployment: str, version: str = "2") -> Edit:
    return Edit("Deployment", deployment, {"/spec/template/metadata/annotations": {"example.com/build": version}})


def restart(deployment: str, at: str = "2030-01-01T00:00:00Z") -> Edit:
    annotations = {"kubectl.kubernetes.io/restartedAt": at}
    return Edit("Deployment", deployment, {"/spec/template/metadata/annotations": annotations})


def pods_of(app: str) -> Json:
    return {"podSelector": {"matchLabels": {"app": app}}}


def quota(name: str, memory: str) -> Create:
    return new("ResourceQuota", name, spec={"hard": {"requests.memory": memory}})


FRONT_TO_API = new("NetworkPolicy", "front-to-api", spec=pods_of("api") | {"ingress": [{"from": [pods_of("front")]}]})
BUDGET = new("PodDisruptionBudget", "api", spec={"selector": {"matchLabels": {"app": "api"}}, "maxUnavailable": 1})
TO_FRONT = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "front", "port": {"number": PORT}}}}
INGRESS = new("Ingress", "shop", spec={"rules": [{"host": HOST, "http": {"paths": [TO_FRONT]}}]})
APPLICATION: tuple[Change, ...] = (
    Create(workloads.service("", "front")),
    Create(workloads.service("", "api")),
    new("ConfigMap", "settings", data={"upstream": f"http://api:{PORT}", "delay": "0.02", "failing": "0"}),
    server("front"),
    server("api", tier="backend"),
    variable("front", "UPSTREAM", setting("upstream")),
    variable("api", "DELAY_S", setting("delay")),
    variable("api", "FAILING_SHARE", setting("failing")),
)


@dataclass(frozen=True)
class Namespace:
    name: str
    kubernetes: Kubernetes
    exporter_variables: Json

    def name_of(self, change: Change) -> str:
        return change.name or (self.kubernetes.node.name if change.kind == "Node" else self.name)

    def placed(self, template: Json) -> Json:
        """Returns the object in this namespace. The API server ignores that for a kind without namespaces."""
        placed = copy.deepcopy(template)
        placed["metadata"]["namespace"] = self.name
        for container in value_at(placed, steps_of(f"{POD}/containers")) or []:
            if container["image"] == workloads.IMAGE:
                container["env"] += [{"name": key, "value": value} for key, value in self.exporter_variables.items()]
        return placed

    def objects(self, setup: tuple[Change, ...]) -> list[Json]:
        """Returns the application with these changes already made, so that they are in nobody's history."""
        objects = {("Namespace", ""): workloads.namespace(self.name)}
        for change in (*APPLICATION, *setup):
            key = (change.kind, change.name)
            if isinstance(change, Create):
                objects[key] = self.placed(change.object)
            elif isinstance(change, Delete):
                del objects[key]
            else:
                for pointer, value in copy.deepcopy(change.values).items():
                    *path, last = steps_of(pointer)
                    parent = value_at(objects[key], path)
                    if isinstance(parent, list):
                        parent.insert(len(parent) if last == "-" else int(last), value)
                    else:
                        parent[last] = value
        return sorted(objects.values(), key=lambda one: one["kind"] == "Deployment")

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return run([*self.kubernetes.node.kubectl, "--namespace", self.name, *arguments], stdin)

    def make(self, change: Change | Evict) -> None:
        match change:
            case Edit(kind, _, values):
                patch = [
                    {"op": "remove" if to is None else "add", "path": at, "value": to} for at, to in values.items()
                ]
                options = ["--type=json", "--field-manager=kubectl-edit", "--patch", json.dumps(patch)]
                self.kubectl("patch", kind, self.name_of(change), *options)
            case Create(template):
                self.kubernetes.apply([self.placed(template)])
            case Delete(kind, name):
                self.kubectl("delete", kind, name, "--wait=false")
            case Evict(name):
                self.kubectl("delete", "pods", "--selector", f"app={name}", "--wait=false")

    def still_has(self, change: Change) -> bool:
        found = self.kubectl("get", change.kind, self.name_of(change), "--ignore-not-found", "--output=json")
        if not isinstance(change, Edit):
            return bool(found) == isinstance(change, Create)
        return all(contains(value_at(json.loads(found or "{}"), steps_of(at)), to) for at, to in change.values.items())
