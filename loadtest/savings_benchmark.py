#!/usr/bin/env python3
"""Measures `picket savings` on a real Prometheus with a generated history, and checks its advice.

The expected advice comes from every generated sample, without Prometheus. The script needs the programs `prometheus`
and `promtool`, and Linux. It exits with status 1 if it misses a goal.
"""

import argparse
import json
import math
import os
import random
import shlex
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TextIO

DAY_S = 86_400
MIB = 1 << 20
SCRAPE_S = 60
# promtool reads its whole input once for each block, so each file fills one block.
BLOCK_S = 18 * 3_600
NAMES = ("app", "proxy")
ERROR_MAX = 0.05
PEER_TIME_SHARE_MAX = 1 / 3
# Ten times the containers may take twelve times as long.
GROWTH_MAX = 1.2


@dataclass
class Container:
    cores: float
    memory: float
    cpu_seconds: float = 0.0
    rates: list[float] = field(default_factory=list)
    peak: int = 0


@dataclass
class Pod:
    namespace: str
    workload: str
    replica_set: str
    start: int
    end: int
    containers: dict[str, Container]


@dataclass
class Run:
    output: str
    seconds: float
    server_seconds: float


def plan(count: int, start: int, end: int, rng: random.Random) -> list[Pod]:
    """Returns Deployments with a sidecar. Each replaces its pod once, with a version that uses more or less."""
    pods = []
    for number in range(count // len(NAMES)):
        namespace, workload = f"team-{number % 10}", f"service-{number}"
        rollout = start + SCRAPE_S * rng.randrange(3 * DAY_S // SCRAPE_S, 11 * DAY_S // SCRAPE_S)
        sizes = {name: (rng.uniform(0.05, 0.8), rng.uniform(150, 900) * MIB) for name in NAMES}
        for version, life in (("5d8f7c6b94", (start, rollout)), ("7c9b6d5f48", (rollout, end))):
            containers = {name: Container(cores * rng.uniform(0.8, 1.2), size) for name, (cores, size) in sizes.items()}
            pods.append(Pod(namespace, workload, f"{workload}-{version}", *life, containers))
    return pods


def write_pod(out: TextIO, pod: Pod, times: range, end: int, rng: random.Random) -> None:
    def constant(series: str, value: float, at: range) -> None:
        out.writelines(f"{series} {value} {t}\n" for t in at)

    namespace = f'namespace="{pod.namespace}"'
    labels = f'{namespace},pod="{pod.replica_set}-x2k9q"'
    constant(f'kube_pod_owner{{{labels},owner_kind="ReplicaSet",owner_name="{pod.replica_set}"}}', 1, times)
    owner = f'owner_kind="Deployment",owner_name="{pod.workload}"'
    constant(f'kube_replicaset_owner{{{namespace},replicaset="{pod.replica_set}",{owner}}}', 1, times)
    last_day = range(max(times.start, end - DAY_S), times.stop, SCRAPE_S)
    constant(f'kube_pod_status_phase{{{labels},phase="Running"}}', 1, last_day)
    waves = [1 + 0.5 * math.sin(2 * math.pi * t / DAY_S) + 0.3 * (t // DAY_S % 7 == 0) for t in times]
    for name, container in pod.containers.items():
        own = f'{labels},container="{name}"'
        constant(f'kube_pod_container_resource_requests{{{own},resource="cpu"}}', 4, last_day)
        constant(f'kube_pod_container_resource_requests{{{own},resource="memory"}}', 2048 * MIB, last_day)
        own += ',job="kubelet"'
        for t, wave in zip(times, waves, strict=True):
            if t > pod.start:
                container.rates.append(container.cores * wave * rng.lognormvariate(0, 0.2))
                container.cpu_seconds += container.rates[-1] * SCRAPE_S
            out.write(f"container_cpu_usage_seconds_total{{{own}}} {container.cpu_seconds:.4f} {t}\n")
        for t, wave in zip(times, waves, strict=True):
            # A rare spike lasts for one scrape, so that a tool that samples memory misses it.
            used = int(container.memory * (0.8 + 0.1 * wave + (0.3 if rng.random() < 1e-4 else 0.01 * rng.random())))
            container.peak = max(container.peak, used)
            out.write(f"container_memory_working_set_bytes{{{own}}} {used} {t}\n")


def backfill(folder: Path, count: int) -> list[Pod]:
    rng = random.Random(count)
    end = int(time.time()) // SCRAPE_S * SCRAPE_S
    # The oldest samples must still be within 14 days when the last tool runs.
    start = end - 14 * DAY_S + 2 * 3_600
    pods = plan(count, start, end, rng)
    for block in range(start - start % BLOCK_S, end, BLOCK_S):
        with (folder / "series").open("w") as out:
            for pod in pods:
                write_pod(out, pod, range(max(block, pod.start), min(block + BLOCK_S, pod.end), SCRAPE_S), end, rng)
            out.write("# EOF\n")
        command = f"promtool tsdb create-blocks-from --max-block-duration={BLOCK_S}s openmetrics series data"
        subprocess.run(command.split(), cwd=folder, check=True, stdout=subprocess.DEVNULL)
    return pods


def largest_errors(pods: list[Pod], report: str) -> tuple[float, float]:
    """Compares the advice with the largest per-pod 95th percentile, and with the peak plus 15 %."""
    expected: dict[tuple[str, str], tuple[float, float]] = {}
    for pod in pods:
        for name, container in pod.containers.items():
            key = (f"{pod.namespace}/Deployment/{pod.workload}", name)
            cores, memory = expected.get(key, (0.0, 0.0))
            percentile = statistics.quantiles(container.rates, n=20, method="inclusive")[-1]
            expected[key] = (max(cores, percentile), max(memory, container.peak * 1.15))
    rows = {(row["workload"], row["container"]): row for row in json.loads(report)["containers"]}

    def largest(request: str, index: int) -> float:
        return float(max(abs((rows[key][request]["advised"] or 0) / want[index] - 1) for key, want in expected.items()))

    return largest("cpu_request", 0), largest("memory_request", 1)


@contextmanager
def prometheus(folder: Path) -> Iterator[tuple[str, int]]:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    (folder / "settings").write_text("")
    # Compaction would count as the work of a tool.
    options = "--config.file=settings --storage.tsdb.path=data --storage.tsdb.max-block-duration=2h --log.level=error"
    server = subprocess.Popen(["prometheus", *options.split(), f"--web.listen-address={address}"], cwd=folder)
    try:
        deadline = time.monotonic() + 120
        while True:
            try:
                urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/-/ready", None, 5)
                break
            except OSError:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        yield f"http://{address}", server.pid
    finally:
        server.kill()
        server.wait()


def serve_deployments(folder: Path, pods: list[Pod]) -> Path:
    """Starts an API server that lists the Deployments and nothing else, and returns a kubeconfig for it."""
    requests = {"cpu": "4", "memory": "2Gi"}
    template = {"spec": {"containers": [{"name": name, "resources": {"requests": requests}} for name in NAMES]}}
    deployments = [
        {
            "metadata": {"namespace": pod.namespace, "name": pod.workload},
            "spec": {"selector": {"matchLabels": {"app": pod.workload}}, "template": template},
        }
        for pod in pods[::2]
    ]

    class Lists(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            items = deployments if self.path.startswith("/apis/apps/v1/deployments") else []
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"metadata": {}, "items": items}).encode())

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Lists)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    kubeconfig = {
        "current-context": "bench",
        "clusters": [{"name": "bench", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
        "users": [{"name": "bench", "user": {"token": "none"}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}],
    }
    (folder / "kubeconfig").write_text(json.dumps(kubeconfig))
    return folder / "kubeconfig"


def measure(command: list[str], server: int, environment: dict[str, str]) -> Run:
    def server_seconds() -> float:
        fields = Path(f"/proc/{server}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    before, begun = server_seconds(), time.monotonic()
    done = subprocess.run(command, env=os.environ | environment, check=True, stdout=subprocess.PIPE, text=True)
    return Run(done.stdout, time.monotonic() - begun, server_seconds() - before)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--picket", default="picket", help="the program to measure")
    parser.add_argument("--containers", type=int, nargs="+", default=[100, 1000])
    parser.add_argument("--peer", help="another tool's command, in which {url} stands for Prometheus")
    parser.add_argument("--peer-output", type=Path, default=Path(os.devnull), help="keeps what the other tool prints")
    options = parser.parse_args()
    missed, times = [], []
    print("| containers | tool | seconds | Prometheus's CPU seconds | largest error, CPU | largest error, memory |")
    print("|---|---|---|---|---|---|")
    for count in sorted(options.containers):
        with tempfile.TemporaryDirectory() as name:
            pods = backfill(Path(name), count)
            with prometheus(Path(name)) as (url, server):
                own = measure([options.picket, "savings", "--prometheus", url, "--json"], server, {})
                cpu, memory = largest_errors(pods, own.output)
                print(f"| {count} | Picket | {own.seconds:.1f} | {own.server_seconds:.1f} | {cpu:.1%} | {memory:.1%} |")
                times.append(own.seconds / count)
                if max(cpu, memory) > ERROR_MAX:
                    missed.append(f"the advice for {count} containers differs from the formula")
                if options.peer:
                    environment = {"KUBECONFIG": str(serve_deployments(Path(name), pods))}
                    peer = measure(shlex.split(options.peer.replace("{url}", url)), server, environment)
                    options.peer_output.write_text(peer.output)
                    print(f"| {count} | peer | {peer.seconds:.1f} | {peer.server_seconds:.1f} | | |")
                    if own.seconds > peer.seconds * PEER_TIME_SHARE_MAX or own.server_seconds >= peer.server_seconds:
                        missed.append(f"Picket is not enough faster than the peer with {count} containers")
    if times[-1] > times[0] * GROWTH_MAX:
        missed.append("the time grows faster than the number of containers")
    sys.exit("; ".join(missed) or None)


if __name__ == "__main__":
    main()
