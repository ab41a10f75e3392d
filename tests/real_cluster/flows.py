"""The test `flows`: the chart's probe finds the calls between pods that send no telemetry."""

import contextlib
import json
import socket
import time
import urllib.request

import link
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet
from node import Failure, eventually
from release import NAME
from secops import FALCO_RULES
from workloads import PORT, Json

NAMESPACES = ("shop", "billing", "quiet", "early")
# These addresses are reserved for documentation. Here they exist only in the node's sealed network.
OUTSIDE = (("192.0.2.10", 443), ("192.0.2.11", 5432))
CALLS = {
    ("shop/front", "shop/api"),
    ("billing/invoices", "shop/api"),
    ("shop/front", "shop/stock"),
    ("shop/api", "shop/orders"),
    ("shop/stock", "shop/cache"),
    ("billing/invoices", "192.0.2.10"),
    ("billing/invoices", "192.0.2.11"),
}
UNKNOWN = "blast radius is unknown"
STEP_S = 120


def workload(name: str, script: str = "") -> Json:
    """Returns a Deployment that runs a script beside a web server, which the kubelet probes."""
    probe = {"httpGet": {"path": "/up", "port": PORT}, "periodSeconds": 2, "timeoutSeconds": 10}
    container = workloads.shell(f"touch /tmp/up; httpd -p {PORT} -h /tmp; ({script or 'sleep 2147483647'}) & wait")
    namespace, name = name.split("/")
    return workloads.deployment(namespace, name, 1, container | {"livenessProbe": probe})


def service(name: str, port: int, target: int) -> Json:
    made = workloads.service(*name.split("/"))
    made["spec"]["ports"] = [{"port": port, "targetPort": target}]
    return made


def calling(*targets: str) -> str:
    calls = (f"printf 'GET /up HTTP/1.0\\r\\n\\r\\n' | timeout 2 nc {target} > /dev/null" for target in targets)
    return f"while sleep 2; do {'; '.join(calls)}; done"


class Flows:
    def __init__(self, fleet: Fleet) -> None:
        self.fleet, self.hub, self.admin = fleet, fleet.hub, fleet.admin

    def running_pod(self, name: str) -> Json:
        namespace, name = name.split("/")
        path = f"/api/v1/namespaces/{namespace}/pods?labelSelector=app%3D{name}&fieldSelector=status.phase%3DRunning"
        return dict(eventually(lambda: self.hub.kubernetes.get(path)["items"], STEP_S, f"the pod of {name}")[0])

    def start_workloads(self) -> None:
        self.hub.node.enter_network()
        for address, port in OUTSIDE:
            link.inside(self.hub.node, f"ip address add {address}/32 dev lo")
            # The kernel completes the handshakes, and queues more of them than the test makes.
            self.fleet.cleanup.enter_context(socket.create_server((address, port), backlog=1000))
        stays_open = "mkfifo /tmp/idle; exec 3<>/tmp/idle; while sleep 1; do nc cache 6379 <&3; done"
        objects = [
            *map(workloads.namespace, NAMESPACES),
            service("shop/api", 80, PORT),
            service("shop/orders", 5432, 5432),
            service("shop/cache", 6379, 6379),
            service("quiet/api", 80, PORT),
            workload("shop/api", calling("orders 5432")),
            workload("shop/orders", "httpd -f -p 5432 -h /tmp"),
            workload("shop/cache", "nc -ll -p 6379 -e /bin/cat"),
            workload("shop/stock", stays_open),
            workload("billing/invoices", calling("api.shop 80", *(f"{address} {port}" for address, port in OUTSIDE))),
            workload("quiet/api"),
            workload("early/api"),
        ]
        self.hub.kubernetes.apply(objects)
        stock = self.running_pod("shop/stock")["status"]["podIP"]
        self.hub.kubernetes.apply([workload("shop/front", calling("api 80", f"{stock} {PORT}"))])

    def idle_connections(self) -> list[str]:
        sockets = self.hub.kubernetes.kubectl("--namespace=shop", "exec", "deployment/stock", "--", "netstat", "-tn")
        return [line for line in sockets.splitlines() if ":6379" in line and "ESTABLISHED" in line]

    def report_intrusion(self, namespace: str) -> None:
        fields = {"k8s.ns.name": namespace, "k8s.pod.name": self.running_pod(f"{namespace}/api")["metadata"]["name"]}
        events = ({"rule": rule, "priority": "Critical", "output_fields": fields} for rule in FALCO_RULES)
        headers = {"Authorization": f"Bearer {self.hub.webhook_token()}", "Content-Type": "application/json"}
        url = f"http://{self.hub.service_address(NAME, f'{NAME}-gateway')}:4318/falco"
        request = urllib.request.Request(url, "\n".join(map(json.dumps, events)).encode(), headers)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20).close()

    def quarantines(self, *namespaces: str) -> list[tuple[str, str]]:
        """Has Picket propose to take the only pod of each `api` away. Returns each proposal's state and reasons."""
        for namespace in namespaces:
            self.report_intrusion(namespace)

        def step() -> list[tuple[str, str]] | None:
            proposed = {}
            # The agent checks the limits itself, so a refused proposal never reaches the ledger.
            for record in self.admin.picket("incident", "ls"):
                if record["incident"]["agent"] == "secops" and (record["decision"] or "").startswith("denied"):
                    proposed[record["incident"]["service"].split("/")[1]] = ("denied", record["decision"])
            for entry in self.admin.ledger():
                action = entry["work"]["action"]
                kind = action["remediation"]["kind"]
                # This first step selects no pod yet.
                if kind == "deny_traffic" and entry["state"] == "awaiting_approval":
                    self.admin.picket("approve", entry["id"])
                elif kind == "quarantine_pod":
                    why = "; ".join(violation["reason"] for violation in entry["violations"])
                    proposed[action["service"].split("/")[1]] = (entry["state"], why)
            return [proposed[name] for name in namespaces] if set(namespaces) <= set(proposed) else None

        results = list(eventually(step, STEP_S, f"a quarantine in {namespaces} to be proposed (incidents.json)"))
        for namespace, (state, why) in zip(namespaces, results, strict=True):
            self.fleet.say(f"the quarantine of {namespace}/api is {state}: {why}")
        return results

    def calls(self) -> set[tuple[str, str]]:
        """Returns the edges at the test's workloads. Picket's own pods call each other too."""
        graph = self.admin.get(f"clusters/{self.hub.cluster}/services")
        (self.fleet.folder / "graph.json").write_text(json.dumps(graph, indent=2))
        names = ["{namespace}/{name}".format(**node).removeprefix("/") for node in graph["nodes"]]
        edges = ((names[edge["caller"]], names[edge["callee"]]) for edge in graph["edges"])
        return {edge for edge in edges if any(name.split("/")[0] in NAMESPACES for name in edge)}

    def check_graph(self, when: str) -> None:
        calls = self.calls()
        self.fleet.check(calls == CALLS, f"{when}, the graph lacks {CALLS - calls} and invents {calls - CALLS}")

    def start_probe(self) -> float:
        """Returns when its container began. The node has its own /var/run/netns, so it sees no other pods."""
        self.hub.upgrade({"flows": {"enabled": True, "networkNamespaces": ["/var/run/netns"]}})
        path = f"/api/v1/namespaces/{NAME}-flows/pods?fieldSelector=status.phase%3DRunning"
        eventually(lambda: self.hub.kubernetes.get(path)["items"], STEP_S, "the probe's pod (events.txt)")
        return time.monotonic()


def flows(fleet: Fleet) -> None:
    test, hub = Flows(fleet), fleet.hub
    test.start_workloads()
    fleet.install_hub(WRITES | SHORT_WAITS | {"quarantine": {"enabled": True}})
    fleet.grant_assist(hub, "secops")
    idle = eventually(test.idle_connections, STEP_S, "the connection that stays open")
    ((state, why),) = test.quarantines("early")
    fleet.check(state == "awaiting_approval" and UNKNOWN in why, f"without the probe, Picket does not say `{UNKNOWN}`")
    fleet.check(not test.calls(), "the graph has edges without the probe")

    began_at = test.start_probe()
    with contextlib.suppress(Failure):
        eventually(lambda: test.calls() >= CALLS, 90, "the calls")
    fleet.check_below("graph_s", time.monotonic() - began_at, 60)
    test.check_graph("at first")
    fleet.check(test.idle_connections() == idle, "the idle connection is no longer the one from before the probe")

    (called, called_why), (uncalled, uncalled_why) = test.quarantines("shop", "quiet")
    fleet.check(called == "denied" and "billing" in called_why, "the caller in billing has not held back the action")
    is_free = uncalled == "awaiting_approval" and "blast radius" not in uncalled_why
    fleet.check(is_free, "the blast radius holds back an action on a workload that nobody calls")
    test.check_graph("at the end")
    fleet.check_invariants(hub)
