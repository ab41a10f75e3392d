"""The work of the test `ordinary-hour`. None of it makes a request fail."""

import workloads
from edits import (
    BUDGET,
    CONTAINER,
    FRONT_TO_API,
    INGRESS,
    Change,
    Create,
    Delete,
    Edit,
    Evict,
    new,
    pods_of,
    quota,
    release,
    restart,
    server,
    workload,
)
from workloads import PORT

NAME = "ordinary-hour"
SETUP: tuple[Change, ...] = (
    Edit("Deployment", "api", {"/spec/replicas": 2}),
    Edit("Deployment", "front", {"/spec/replicas": 2}),
    workload("worker", workloads.shell(f"sleep 20; httpd -f -p {PORT} & wait")),
    new(
        "NetworkPolicy",
        FRONT_TO_API.name,
        spec=FRONT_TO_API.object["spec"] | {"podSelector": {"matchLabels": {"tier": "backend"}}},
    ),
    quota("compute", "2Gi"),
    BUDGET,
    INGRESS,
)


def steps(turn: int) -> list[tuple[Change | Evict, ...]]:
    """Each step waits for the pods of the one before. The last leaves the objects ready for the next turn."""
    peers = [pods_of("front"), pods_of(f"reports-{turn}")]
    plain = {"name": "plain", "port": 80, "targetPort": PORT}
    return [
        (release("api", str(turn)),),
        (Edit("Deployment", "api", {"/spec/replicas": 4}), Edit("Service", "api", {"/spec/ports/1": plain})),
        (
            Edit("ConfigMap", "settings", {"/data/delay": f"0.02{turn % 3}"}),
            restart("api", f"{2030 + turn}-01-01T00:00:00Z"),
        ),
        (Edit("Deployment", "api", {"/spec/replicas": 2}), Edit("ConfigMap", "settings", {"/data/banner": str(turn)})),
        (release("front", str(turn)), Edit("Service", "api", {"/spec/ports/0/targetPort": "http"})),
        # Blue-green: the Service moves to other pods, and back.
        (
            server("api-green", tier="backend"),
            Edit("ResourceQuota", "compute", {"/spec/hard/requests.memory": f"{2 + turn}Gi"}),
        ),
        (Edit("Service", "api", {"/spec/selector": {"app": "api-green"}}),),
        # A canary: the Service selects the pods of both Deployments.
        (Edit("Service", "api", {"/spec/selector": {"tier": "backend"}}),),
        (Edit("Service", "api", {"/spec/selector": {"app": "api"}}), Evict("worker")),
        (Delete("Deployment", "api-green"), Edit("NetworkPolicy", FRONT_TO_API.name, {"/spec/ingress/0/from": peers})),
        (Edit("Deployment", "api", {f"{CONTAINER}/resources/limits/memory": f"{150 + 10 * turn}Mi"}),),
        (Create(workloads.service("", "worker")), release("worker", str(turn))),
        (
            Edit("Ingress", "shop", {"/spec/rules/0/http/paths/0/path": "/items" if turn % 2 else "/"}),
            Edit("Namespace", "", {"/metadata/labels/pod-security.kubernetes.io~1enforce": "baseline"}),
        ),
        (
            Edit("Service", "api", {"/spec/ports/1": None, "/spec/ports/0/targetPort": PORT}),
            Delete("Service", "worker"),
        ),
    ]
