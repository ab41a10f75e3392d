"""Stands in for an ingress controller and a gateway: it tells the load generator where its requests go."""

from edits import HOST
from workloads import PORT, Json

PATH = "/items"
ROUTE_DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {
        "name": "httproutes.gateway.networking.k8s.io",
        "annotations": {"api-approved.kubernetes.io": "unapproved, for tests only"},
    },
    "spec": {
        "group": "gateway.networking.k8s.io",
        "scope": "Namespaced",
        "names": {"kind": "HTTPRoute", "plural": "httproutes"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


def backends(kind: str, spec: Json) -> list[tuple[str, int | str]]:
    """Returns the Services, each with a port's number or name, of the rules that match the requests."""
    if kind == "Ingress":
        rules = (rule for rule in spec.get("rules", []) if rule.get("host", HOST) == HOST)
        paths = (path for rule in rules for path in rule["http"]["paths"])
        prefixes = ("/", PATH)
        matching = (one for one in paths if one["path"] in (prefixes[1:] if one["pathType"] == "Exact" else prefixes))
        services = (path["backend"]["service"] for path in matching)
        return [(one["name"], one["port"].get("number") or one["port"]["name"]) for one in services]
    return [
        (backend["name"], backend["port"])
        for rule in spec["rules"]
        if HOST in spec.get("hostnames", [HOST])
        and any(match.get("path", {}).get("value", "/") in ("/", PATH) for match in rule.get("matches", [{}]))
        for backend in rule.get("backendRefs", [])
    ]


def address(kind: str, objects: dict[str, list[Json]]) -> str | None:
    """Returns where requests go that enter a namespace by an object of this kind, or None if they have no backend."""
    wanted: list[tuple[str, int | str]] = [("front", PORT)]
    if kind != "Service":
        wanted = [backend for one in objects[kind] for backend in backends(kind, one["spec"])]
    for service in objects["Service"]:
        for port in service["spec"].get("ports", []):
            names = {(service["metadata"]["name"], one) for one in (port["port"], port.get("name"))}
            if port["port"] == PORT and names & set(wanted):
                return str(service["spec"].get("clusterIP", "")) or None
    return None
