"""Enforces NetworkPolicies with nftables, because no network plugin that does so is packaged.

It knows `matchLabels`, numbered ports, and peers that are pods of the same namespace or address blocks. Like the usual
plugins, it keeps open connections and admits the node. It treats the observer as if it ran on another node.
"""

import threading

from mesh import OBSERVER_GROUP
from node import ERRORS, Failure, describe, run
from trial import Kubernetes
from workloads import Json

TABLE = "ip network_policies"
REMOVAL = f"table {TABLE}\ndelete table {TABLE}\n"
POLL_INTERVAL_S = 0.5
# For each direction: the key of its rules, the key of their peers, the pod's address and the peer's.
DIRECTIONS = {"Ingress": ("ingress", "from", "daddr", "saddr"), "Egress": ("egress", "to", "saddr", "daddr")}


def selects(selector: Json, pod: Json) -> bool:
    if set(selector) - {"matchLabels"}:
        raise Failure(f"the enforcer cannot read the selector {selector}")
    return bool(selector.get("matchLabels", {}).items() <= pod["metadata"].get("labels", {}).items())


def addresses(peer: Json, namespace: str, pods: list[Json]) -> list[str]:
    if set(peer) == {"podSelector"}:
        neighbours = (pod for pod in pods if pod["metadata"]["namespace"] == namespace)
        return [pod["status"]["podIP"] for pod in neighbours if selects(peer["podSelector"], pod)]
    if set(peer) == {"ipBlock"} and set(peer["ipBlock"]) == {"cidr"}:
        return [peer["ipBlock"]["cidr"]]
    raise Failure(f"the enforcer cannot read the peer {peer}")


def port_match(port: Json) -> str:
    if not isinstance(port.get("port"), int):
        raise Failure(f"the enforcer cannot read the port {port}")
    return f"{port['protocol'].lower()} dport {port['port']}" + (f"-{port['endPort']}" if "endPort" in port else "")


def chain(direction: str, pods: list[Json], policies: list[Json]) -> str:
    """Returns rules that drop what no policy allows in this direction."""
    key, peers, own, other = DIRECTIONS[direction]
    lines = []
    for pod in pods:
        namespace, is_own = pod["metadata"]["namespace"], f"ip {own} {pod['status']['podIP']}"
        specs = [one["spec"] for one in policies if one["metadata"]["namespace"] == namespace]
        in_force = [spec for spec in specs if direction in spec["policyTypes"] and selects(spec["podSelector"], pod)]
        for rule in (rule for spec in in_force for rule in spec.get(key, [])):
            allowed = [f"ip {other} {one}" for peer in rule.get(peers, []) for one in addresses(peer, namespace, pods)]
            ports = [port_match(port) for port in rule.get("ports", [])] or [""]
            lines += [
                f"{is_own} {peer} {port} return" for peer in (allowed if rule.get(peers) else [""]) for port in ports
            ]
        if in_force:
            lines.append(f"{is_own} drop")
    return "\n".join(lines)


def ruleset(pods: list[Json], policies: list[Json]) -> str:
    pods = [pod for pod in pods if pod["status"].get("podIP") and pod["status"]["phase"] == "Running"]
    return f"""{REMOVAL}table {TABLE} {{
        chain arriving {{\n{chain("Ingress", pods, policies)}\n}}
        chain leaving {{\n{chain("Egress", pods, policies)}\n}}
        chain pods {{ ct state established,related accept; jump arriving; jump leaving; }}
        chain between_pods {{ type filter hook forward priority 0; jump pods; }}
        chain to_node {{ type filter hook input priority 0; jump pods; }}
        chain from_node {{ type filter hook output priority 0; meta skgid {OBSERVER_GROUP} jump pods; }}
    }}"""


class Enforcer:
    """Follows the cluster's pods and policies for the length of a `with` block."""

    def __init__(self, kubernetes: Kubernetes, interval_s: float = POLL_INTERVAL_S) -> None:
        self.kubernetes, self.interval_s = kubernetes, interval_s
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.follow, daemon=True)
        self.error = ""

    def load(self, rules: str) -> None:
        run(["ip", "netns", "exec", self.kubernetes.node.name, "nft", "--file", "-"], rules + "\n")

    def follow(self) -> None:
        loaded = ""
        try:
            while not self.ended.wait(self.interval_s):
                pods = self.kubernetes.get("/api/v1/pods")["items"]
                wanted = ruleset(pods, self.kubernetes.get("/apis/networking.k8s.io/v1/networkpolicies")["items"])
                if wanted != loaded:
                    self.load(loaded := wanted)
        except ERRORS as error:
            self.error = describe(error)

    def __enter__(self) -> None:
        self.thread.start()

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.thread.join()
        self.load(REMOVAL)
        if self.error:
            raise Failure(f"the enforcer has stopped: {self.error}")
