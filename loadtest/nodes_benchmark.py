#!/usr/bin/env python3
"""Measures how `picket savings` finds the removable nodes of a generated cluster, and of a tenth of it.

A stand-in for the API server lists the objects, and there is no Prometheus. The script exits with status 1 if it misses
a goal.
"""

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

Json = dict[str, Any]
NODES = 500
PODS_PER_NODE = 20
REPLICAS = 5
PAGE_ITEMS = 500
RUNS = 3
CPU_SECONDS_MAX = 10
MEGABYTES_MAX = 500
GROWTH_MAX = 15
HOST, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"


def generate(count: int) -> dict[str, list[Json]]:
    """Of the Deployments, a fifth each has an anti-affinity, spreads over zones, selects a pool, or has a budget."""
    rng, lists = random.Random(count), defaultdict(list)
    size = {"cpu": "16", "memory": "64Gi", "pods": "110"}
    for number in range(count):
        labels = {
            HOST: f"node-{number}",
            ZONE: "abc"[number % 3],
            "pool": f"pool-{number % 5}",
        }
        status = {"capacity": size, "allocatable": size}
        lists["nodes"].append({"metadata": {"name": labels[HOST], "labels": labels}, "status": status})
    for number in range(count * PODS_PER_NODE // REPLICAS):
        name, namespace, first = (
            f"service-{number}",
            f"team-{number // 20}",
            rng.randrange(count),
        )
        selector = {"matchLabels": {"app": name}}
        requests = {
            "cpu": f"{rng.choice([100, 250, 500, 1000])}m",
            "memory": f"{rng.choice([256, 1024, 4096])}Mi",
        }
        repelling = {
            "requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": HOST, "labelSelector": selector}]
        }
        spread = {
            "topologyKey": ZONE,
            "labelSelector": selector,
            "maxSkew": 1,
            "whenUnsatisfiable": "DoNotSchedule",
        }
        variants: list[Json] = [
            {"affinity": {"podAntiAffinity": repelling}},
            {"topologySpreadConstraints": [spread]},
            {"nodeSelector": {"pool": f"pool-{first % 5}"}},
            {},
            {"volumes": [{"name": "data", "emptyDir": {}}]} if number % 100 == 4 else {},
        ]
        spec = {"containers": [{"name": "app", "image": name, "resources": {"requests": requests}}]} | variants[
            number % 5
        ]
        metadata = {
            "namespace": namespace,
            "name": name,
            "labels": selector["matchLabels"],
        }
        template = {"metadata": metadata, "spec": spec}
        lists["deployments"].append({"metadata": metadata, "spec": {"replicas": REPLICAS, "template": template}})
        owners = {kind: [{"kind": kind, "name": name, "controller": True}] for kind in ("Deployment", "ReplicaSet")}
        lists["replicasets"].append({"metadata": metadata | {"ownerReferences": owners["Deployment"]}})
        if number % 5 == 3:
            budget = {"selector": selector, "maxUnavailable": 1}
            lists["poddisruptionbudgets"].append({"metadata": metadata, "spec": budget})
        for replica in range(REPLICAS):
            own = metadata | {
                "name": f"{name}-{replica}",
                "ownerReferences": owners["ReplicaSet"],
            }
            lists["pods"].append(
                {
                    "metadata": own,
                    "spec": spec | {"nodeName": f"node-{(first + 5 * replica) % count}"},
                }
            )
    return lists


def serve(lists: dict[str, list[Json]], kubeconfig: Path) -> None:
    class Lists(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urlsplit(self.path)
            query = parse_qs(url.query)
            if "watch" in query:
                threading.Event().wait()
            items, start = (
                lists[url.path.rsplit("/", 1)[1]],
                int(query.get("continue", ["0"])[0]),
            )
            end = start + PAGE_ITEMS
            metadata = {
                "resourceVersion": "1",
                "continue": str(end) if end < len(items) else "",
            }
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"metadata": metadata, "items": items[start:end]}).encode())

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Lists)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    settings = {
        "current-context": "bench",
        "clusters": [
            {
                "name": "bench",
                "cluster": {"server": f"http://127.0.0.1:{server.server_port}"},
            }
        ],
        "users": [{"name": "bench", "user": {"token": "none"}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}],
    }
    kubeconfig.write_text(json.dumps(settings))


def measure(picket: str, kubeconfig: Path) -> tuple[float, float, int]:
    """Returns the CPU seconds and the megabytes of the whole command, and the number of nodes that it names."""
    command = [picket, "savings", f"--kubeconfig={kubeconfig}", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        assert process.stdout
        report = json.load(process.stdout)
        _, _, usage = os.wait4(process.pid, 0)
    return (
        usage.ru_utime + usage.ru_stime,
        usage.ru_maxrss * 1024 / 1e6,
        len(report["removable_nodes"]["now"]),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--picket", default="picket", help="the program to measure")
    picket, times = parser.parse_args().picket, []
    print("| nodes | pods | CPU seconds | MB | nodes named |\n|---|---|---|---|---|")
    for count in (NODES // 10, NODES):
        with tempfile.TemporaryDirectory() as folder:
            serve(generate(count), Path(folder, "kubeconfig"))
            seconds, megabytes, named = sorted(measure(picket, Path(folder, "kubeconfig")) for _ in range(RUNS))[
                RUNS // 2
            ]
        print(f"| {count} | {count * PODS_PER_NODE:,} | {seconds:.2f} | {megabytes:.0f} | {named} |")
        times.append(seconds)
    if seconds > CPU_SECONDS_MAX or megabytes > MEGABYTES_MAX or seconds > GROWTH_MAX * times[0] or not named:
        sys.exit("a goal is missed")


if __name__ == "__main__":
    main()
