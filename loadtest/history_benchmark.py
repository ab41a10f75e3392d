#!/usr/bin/env python3
"""Measures the CPU time of commands and pages on a mesh with a generated history of four weeks.

Run it as root, with PYTHONPATH=tests/stress. It needs nats-server.
"""

import argparse
import json
import re
import resource
import socket
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from api_server import Json
from deployments import Cluster, workload
from processes import isolate, wait_for
from roles import CLUSTER, Mesh, Receiver, request

FIXTURES = Path(__file__).parent.parent / "tests/fixtures/stored"
INCIDENT, JOURNAL, AUDIT = ((FIXTURES / f"{name}.json").read_text() for name in ("incident", "journal", "audit"))
FIXTURE_TIME_MS, WEEK_MS = 1_767_600_000_000, 7 * 86_400_000
INCIDENTS_PER_WORKLOAD, RUNS, DASHBOARD, NATS = 10, 3, 8080, 4222
IDLE_CORES = 0.05
PROBES = """picket report --since 30d
picket incident not-needed inc-7 --json
picket incident page-me inc-7 --json
picket incident show inc-7 -v
picket incident ls --since 30d --search zebra
picket route sandbox/team-000/app0007
picket scan MANIFESTS
/api/report?since=30d
/api/report.csv?since=30d
/api/incidents/inc-7
/api/incidents/inc-7/page-tuning
/api/search?q=app0007
/api/search?q=zebra
/api/incidents?q=zebra
/api/entries?q=zebra
/api/audit?q=zebra
/api/services
/api/overview
/api/results
/api/clusters
/api/findings""".splitlines()


def rows(number: int, workloads: int, at: int) -> Iterator[tuple[str, list[object], Json]]:
    """Yields the table, columns and body of an incident, and of its investigation, page, action and audit."""
    (namespace, name), key, entry = workload(number % workloads), f"inc-{number}", f"act-9-{number:08}"
    service = f"{CLUSTER}/{namespace}/{name}"

    def adapt(text: str) -> Json:
        text = re.sub(r"\b17676\d{8}\b", lambda found: str(int(found[0]) - FIXTURE_TIME_MS + at), text)
        text = re.sub(r"east/\w+/", f"{CLUSTER}/{namespace}/", re.sub(r"inc-sre-bf04-east-\d", key, text))
        adapted: Json = json.loads(re.sub(r"\b(cart|stream)\b", name, re.sub(r"act-0-\d+", entry, text)))
        return adapted

    trouble = {"stake": "harm", "signs": [{"symptom": "oom_killed"}], "since": at, "is_due": True, "has_paged": True}
    record: Json = adapt(INCIDENT) | {
        "has_recovered": True,
        "trouble": trouble | {"is_shared": False, "has_asked": False},
    }
    record["diagnosis"]["details"] = {"is_masked": True, "is_filled": True}
    opened, updated = record["incident"]["opened_at"], record["incident"]["updated_at"]
    yield "incidents", [key, opened, updated, "resolved", "sre", service], record
    steps = [{"tool": "logs", "arguments": "{}", "excerpt": "out of memory\n" * 30, "failed": False}] * 8
    run = {"model": "m", "started_at": opened, "steps": steps, "conclusion": {"text": "It leaks.", "citations": [1]}}
    found = {"incident": key, "services": [service], "investigation": run}
    yield "investigations", [key, opened, "m", 1, json.dumps([service])], found
    page = {"receiver": "default", "channel": "webhook", "is_approval_request": False, "place": service}
    yield "deliveries", [opened, "notifier"], {"sender": "notifier", "at": opened, "page": page | {"incident": key}}
    action = {
        "id": entry,
        "made_at": opened,
        "changed_at": updated,
        "state": "settled",
        "agent": "sre",
        "incident": key,
    }
    history = [[opened, "queued"], [updated, "settled"]]
    details = {"severity": 3, "proposal": adapt(JOURNAL)["proposal"], "history": history}
    yield "decisions", [*action.values(), service], action | details
    copy: Json = {"cluster": CLUSTER, "record": adapt(json.dumps(json.loads(AUDIT)[0]))}
    yield "audit", [copy["record"]["entry"]["at"], key, CLUSTER, number], copy
    command = {"number": 1000 + number, "at": opened, "by": "user:kim", "kind": "acknowledge", "subject": key}
    target = {"cluster": CLUSTER, "namespace": namespace, "agent": "sre"}
    yield "activity", [opened, key], command | {"target": target, "comment": "", "result": "done"}


def write_history(database: Path, workloads: int) -> None:
    """The bus gets the incidents of the last week, as long as it would keep them."""
    count, now = workloads * INCIDENTS_PER_WORKLOAD, int(time.time() - 600) * 1000
    with sqlite3.connect(database, timeout=60) as store, socket.create_connection(("127.0.0.1", NATS)) as bus:
        bus.sendall(b'CONNECT {"verbose":false}\r\n')
        for number in reversed(range(count)):
            age = 4 * WEEK_MS * number // count
            for table, columns, body in rows(number, workloads, now - age):
                text = json.dumps(body, separators=(",", ":"))
                store.execute(f"INSERT INTO {table} VALUES ({'?,' * len(columns)}?)", [*columns, text])
                if table == "incidents" and age < WEEK_MS:
                    bus.sendall(f"PUB topics.incident.{columns[0]} {len(text)}\r\n{text}\r\n".encode())


def write_manifests(path: Path, cluster: Cluster) -> None:
    """Each workload has a route from one Gateway, and may read the Secrets of its namespace."""
    routing, rbac = "gateway.networking.k8s.io/v1", "rbac.authorization.k8s.io"
    listener = {"name": "web", "port": 80, "protocol": "HTTP", "allowedRoutes": {"namespaces": {"from": "All"}}}
    edge = {"namespace": "edge", "name": "edge"}
    objects: list[Json] = [
        {"apiVersion": routing, "kind": "Gateway", "metadata": edge, "spec": {"listeners": [listener]}}
    ]
    for (namespace, name), deployment in cluster.api.objects["deployments"].items():
        own = {"metadata": {"namespace": namespace, "name": name}}
        route = {"parentRefs": [edge], "rules": [{"backendRefs": [{"name": name, "port": 80}]}]}
        rule = {"apiGroups": [""], "resources": ["secrets"], "verbs": ["get", "list"]}
        account = {"kind": "ServiceAccount", "namespace": namespace, "name": "default"}
        binding = {"roleRef": {"apiGroup": rbac, "kind": "Role", "name": name}, "subjects": [account]}
        objects += [
            deployment,
            own | {"apiVersion": "v1", "kind": "Service", "spec": {"selector": {"app": name}, "ports": [{"port": 80}]}},
            own | {"apiVersion": routing, "kind": "HTTPRoute", "spec": route},
            own | {"apiVersion": f"{rbac}/v1", "kind": "Role", "rules": [rule]},
            own | {"apiVersion": f"{rbac}/v1", "kind": "RoleBinding"} | binding,
        ]
    path.write_text("\n---\n".join(map(json.dumps, objects)))


def cpu_seconds(mesh: Mesh) -> float:
    """Of the commands that have ended, the dashboard with its store, and NATS."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    # Linux derives the id of a process's CPU clock from its pid.
    servers = (time.clock_gettime(~mesh.running[role].pid << 3 | 2) for role in ("dashboard", "nats"))
    return commands.ru_utime + commands.ru_stime + sum(servers)


def is_idle(mesh: Mesh) -> bool:
    before = cpu_seconds(mesh)
    time.sleep(5)
    return cpu_seconds(mesh) - before < IDLE_CORES * 5


def measure(mesh: Mesh, probe: str) -> float:
    """Follows a search through all its pages."""
    before, after = cpu_seconds(mesh), ""
    if probe.startswith("picket"):
        done = mesh.ask(*probe.replace("MANIFESTS", str(mesh.folder / "manifests.yaml")).split()[1:])
        assert done.returncode == 0, done.stderr
    while probe.startswith("/"):
        token = (mesh.folder / "data/dashboard/token").read_text().strip()
        status, body = request(DASHBOARD, probe + after, authorization=f"Bearer {token}")
        assert status == 200, body
        page = json.loads(body) if "?q=" in probe else None
        if not isinstance(page, dict) or not page.get("next"):
            break
        after = f"&after={page['next']}"
    return cpu_seconds(mesh) - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picket", type=Path, help="the program, in a release build")
    parser.add_argument("--workloads", type=int, default=200)
    options = parser.parse_args()
    isolate()
    cluster, _ = Cluster(options.workloads), Receiver()
    with tempfile.TemporaryDirectory() as folder:
        mesh = Mesh(options.picket.resolve(), Path(folder))
        try:
            mesh.start_all()
            assert wait_for(lambda: mesh.ask("report").returncode == 0, 60)
            write_history(Path(folder, "data/store/picket.db"), options.workloads)
            write_manifests(Path(folder, "manifests.yaml"), cluster)
            # The first report summarises the incidents, as the store would have done on writing them.
            assert wait_for(lambda: mesh.ask("report", "--since", "30d").returncode == 0, 120)
            assert wait_for(lambda: json.loads(mesh.ask("finding", "ls", "--json").stdout), 300, 5)
            assert wait_for(lambda: is_idle(mesh), 300)
            print("| command or request | CPU seconds |\n|---|---|")
            for probe in PROBES:
                print(f"| `{probe}` | {statistics.median(measure(mesh, probe) for _ in range(RUNS)):.3f} |", flush=True)
        finally:
            mesh.close()


if __name__ == "__main__":
    main()
