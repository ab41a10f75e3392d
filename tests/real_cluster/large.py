"""Measures what Picket finds and costs in a large cluster (docs/internals/benchmarks.md#large-clusters)."""

import argparse
import base64
import ctypes
import json
import os
import queue
import shutil
import signal
import socket
import statistics
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import large_telemetry as telemetry
import node
from large_objects import FAILING, ControlPlane, Fault, objects, plan
from large_telemetry import HISTORY_MAX, INTERVAL_S
from mesh import CLUSTER, PROMETHEUS, ROLES, Mesh, get_json
from node import ERRORS, Failure, describe, run, wait_until
from workloads import Json

# Past intervals of requests, and of containers. Picket tells a scrape interval from series that are ten minutes old.
# Agents learn in the order of the bus, so only one source can have a long past.
HISTORY = {"prometheus": (52, 22), "otel": (14, 1)}
# Picket reads buckets every fourth interval, and Prometheus collects its garbage at least as often.
CYCLE_S = 4 * INTERVAL_S
STAGE_S_MAX = 900
BLIND_SPOT_S_MAX = 120
NATS_MONITOR_PORT = 8222
SURROUNDINGS = ("etcd", "apiserver", "prometheus", "generator")
SYMPTOMS = {Fault.FAILS: "error_rate_high", Fault.SLOWS: "latency_high"}


def cpu_s(process: int) -> float:
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def anonymous_mib(process: int) -> int:
    _, resident, shared, *_ = Path(f"/proc/{process}/statm").read_text().split()
    return (int(resident) - int(shared)) * os.sysconf("SC_PAGE_SIZE") >> 20


def telemetry_stream() -> Json:
    accounts = get_json(f"http://127.0.0.1:{NATS_MONITOR_PORT}/jsz?consumers=true")["account_details"]
    return next(dict(one) for account in accounts for one in account["stream_detail"] if one["name"] == "TELEMETRY")


def prometheus_read_until() -> float:
    """Returns the time up to which the observer has published what Prometheus has."""
    query = json.dumps({"last_by_subj": f"topics.prometheus.{CLUSTER}"})
    request = f"CONNECT {{}}\r\nSUB to 1\r\nPUB $JS.API.STREAM.MSG.GET.PICKET_TOPICS to {len(query)}\r\n{query}\r\n"
    with socket.create_connection(("127.0.0.1", 4222), timeout=30) as server, server.makefile("rb") as lines:
        server.sendall(request.encode())
        message = json.loads(next(line for line in lines if line.startswith(b"{"))).get("message")
    return int(base64.b64decode(message["data"])) / 1000 if message else 0


def blind_spots(mesh: Mesh) -> list[Json]:
    overview = get_json("http://127.0.0.1:8080/api/overview", token=mesh.dashboard_token())
    return list(overview.get("blind_spots", []))


class Benchmark:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.began_at = options, time.time()
        self.control_plane = ControlPlane(0, home=options.output)
        self.mesh = Mesh(self.control_plane, options.output / "picket", options.output)
        self.pods, self.traffic = plan(options.workloads), telemetry.Traffic(options.routes)
        self.faulty = {pod.workload.id: pod.workload.fault for pod in self.pods if pod.workload.fault}
        self.found: dict[str, Json] = {}
        self.others: dict[str, list[str]] = {}
        self.peak_mib: dict[str, int] = {}
        self.errors: list[Exception] = []
        self.results: Json = {key: getattr(options, key) for key in ("source", "workloads", "routes")}

    def say(self, text: str) -> None:
        print(f"{time.time() - self.began_at:4.0f} s  {text}", flush=True)

    def processes(self) -> dict[str, int]:
        return {name: process.pid for name, process in self.mesh.processes.items()} | {"generator": os.getpid()}

    def in_background(self, work: Callable[[], None]) -> None:
        def guarded() -> None:
            try:
                work()
            except Exception as error:
                self.errors.append(error)

        threading.Thread(target=guarded, daemon=True).start()

    def wait(self, is_done: Callable[[], object], what: str, timeout_s: float = STAGE_S_MAX) -> None:
        def look() -> object:
            self.mesh.check_processes()
            if self.errors:
                raise self.errors[0]
            for name, process in self.processes().items():
                self.peak_mib[name] = max(self.peak_mib.get(name, 0), anonymous_mib(process))
            return is_done()

        wait_until(look, timeout_s, what)

    def pass_time(self, until: float) -> None:
        self.wait(lambda: time.time() >= until, "the clock")

    def cpu_meter(self) -> Callable[[str], float]:
        """Returns a function for the percentage of a core that a process has used from now on."""
        began_at, before = time.time(), {name: cpu_s(process) for name, process in self.processes().items()}
        return lambda name: round(100 * (cpu_s(self.processes()[name]) - before[name]) / (time.time() - began_at), 2)

    def start_cluster(self) -> float:
        """Starts all that does not query Prometheus, and returns the CPU that Prometheus needs for scraping."""
        mesh, items, is_otel = self.mesh, list(objects(self.pods)), self.options.source == "otel"
        history, of_containers = HISTORY[self.options.source]
        history = self.options.history or history
        targets = list(telemetry.cluster_targets(items, self.pods, min(history, of_containers)))
        targets += [] if is_otel else [telemetry.pod_target(pod, self.traffic, history) for pod in self.pods]
        waiting: queue.SimpleQueue[telemetry.Target] = queue.SimpleQueue()
        mesh.write("prometheus.yml", telemetry.serve(targets, waiting))
        options = [f"--web.listen-address={PROMETHEUS}", "--web.enable-remote-write-receiver"]
        mesh.spawn("prometheus", "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", *options)

        def write_pasts() -> None:
            while True:
                waiting.get().write_past()

        # One encodes while the other waits for Prometheus.
        for _ in range(2):
            self.in_background(write_pasts)
        self.control_plane.start(mesh, items)
        self.say(f"the API server has {len(self.pods)} pods")
        mesh.configure()
        settings = json.loads((mesh.folder / "picket.yaml").read_text())
        settings["mesh"]["separate_roles"] = ["notifier", "recorder"]
        mesh.write("picket.yaml", settings)
        mesh.spawn("nats", "nats-server", "--config", "nats.conf", "--http_port", str(NATS_MONITOR_PORT))
        mesh.spawn("coordinator", mesh.binary, "coordinator", "--id", "1")
        self.wait(lambda: mesh.succeeds("top", "--json"), "the coordinator and the bus")
        mesh.spawn("gateway", mesh.binary, "gateway")
        is_current = threading.Event()
        if is_otel:
            token = mesh.ingest_token
            self.in_background(lambda: telemetry.export(self.pods, self.traffic, history, token, is_current))
        self.wait(lambda: all(target.has_past for target in targets), "Prometheus to take the past")
        self.say("Prometheus has the past; measuring its scraping")
        # The first full scrape of a target fills caches.
        self.pass_time(time.time() + INTERVAL_S)
        percent = self.cpu_meter()
        self.pass_time(time.time() + self.options.scrapes * INTERVAL_S)
        scraping = percent("prometheus")
        self.wait(lambda: not is_otel or is_current.is_set(), "the gateway to take the past")
        return scraping

    def start_picket(self) -> None:
        began_at = time.time()
        self.say("starting the other roles")
        for role in map(str.split, ("recorder", "notifier", *ROLES)):
            if role[0] not in self.mesh.processes:
                self.mesh.spawn(role[0], self.mesh.binary, *role)
        self.wait(lambda: time.time() - prometheus_read_until() < 1.5 * INTERVAL_S, "the observer to read the past")
        self.say("the observer has published the past")

        def have_read_all() -> bool:
            readers = telemetry_stream().get("consumer_detail", [])
            has_agents = any(one["name"].startswith("agent") for one in readers)
            return has_agents and not any(one["num_pending"] + one["num_ack_pending"] for one in readers)

        self.wait(have_read_all, "the agents and the observer to catch up with the bus")
        self.results["catch_up_s"] = round(time.time() - began_at)

    def read_incidents(self) -> None:
        records = self.mesh.incidents()
        self.mesh.write("incidents.json", {"incidents": records})
        # The episode of a finding is no incident.
        for incident in (one["incident"] for one in records if not one["incident"]["id"].startswith("ep-")):
            for anomaly in incident["anomalies"]:
                service, symptom = anomaly["service"], anomaly["symptom"]
                after_s = time.time() - self.traffic.fault_at
                if service not in self.faulty or after_s < 0:
                    self.others[service] = sorted({symptom, *self.others.get(service, [])})
                elif symptom == SYMPTOMS[self.faulty[service]] and service not in self.found:
                    self.found[service] = {"seconds": round(after_s), "subject": incident["service"]}
                    self.say(f"{service}: {symptom} after {after_s:.0f} s, in an incident of {incident['service']}")

    def watch(self, until: float, is_done: Callable[[], bool] = lambda: False) -> None:
        while time.time() < until and not is_done():
            self.read_incidents()
            self.pass_time(min(until, time.time() + 2))

    def measure_use(self, scraping: float) -> None:
        percent, began_at, before = self.cpu_meter(), time.time(), telemetry_stream()["state"]["bytes"]
        self.watch(began_at + CYCLE_S)
        use = {
            name: {"cpu_percent": percent(name), "mib": anonymous_mib(process), "peak_mib": self.peak_mib[name]}
            for name, process in self.processes().items()
        }
        around = {name: use.pop(name) for name in SURROUNDINGS}
        use["total"] = {key: round(sum(one[key] for one in use.values()), 2) for key in use["nats"]}
        bytes_per_s = (telemetry_stream()["state"]["bytes"] - before) / (time.time() - began_at)
        self.results |= {"picket": use, "surroundings": around, "bus_mib_per_hour": round(bytes_per_s * 3600 / 2**20)}
        self.results["prometheus"] = {
            "series": get_json(f"http://{PROMETHEUS}/api/v1/status/tsdb")["data"]["headStats"]["numSeries"],
            "scraping_cpu_percent": scraping,
            "queries_cpu_percent": round(around["prometheus"]["cpu_percent"] - scraping, 2),
        }

    def stop_prometheus(self) -> None:
        def is_shown() -> bool:
            return any(spot["kind"] == "prometheus_down" for spot in blind_spots(self.mesh))

        if is_shown():
            raise Failure("the overview says that Prometheus is down while it runs")
        self.say("stopping Prometheus")
        stopped_at, process = time.time(), self.mesh.processes.pop("prometheus")
        process.kill()
        process.wait()
        self.wait(is_shown, "the overview to show that Prometheus is down", BLIND_SPOT_S_MAX)
        self.results["prometheus_down_s"] = round(time.time() - stopped_at)

    def run(self, failures: list[str]) -> None:
        # With a copy, a build during the run cannot change the program under test.
        shutil.copy(os.environ["PICKET_BINARY"], self.mesh.binary)
        scraping = self.start_cluster()
        self.start_picket()
        # In every run, the faults begin at the same moment of an interval.
        self.traffic.fault_at = fault_at = (time.time() // INTERVAL_S + 1) * INTERVAL_S
        self.say(f"Picket has caught up; the faults begin in {fault_at - time.time():.0f} s")
        self.watch(fault_at + INTERVAL_S)
        self.measure_use(scraping)
        self.watch(fault_at + self.options.patience, lambda: len(self.found) == len(self.faulty))
        for fault in Fault:
            self.results[fault.value] = {one: self.found.get(one) for one in self.faulty if self.faulty[one] is fault}
        failing = self.results[Fault.FAILS.value]
        failures += [f"{service} fails and has no incident" for service in failing if not failing[service]]
        if not failures:
            self.results["median_incident_s"] = statistics.median(one["seconds"] for one in failing.values())
        self.results |= {"other_incidents": self.others, "blind_spots": blind_spots(self.mesh)}
        if self.options.source == "prometheus":
            self.stop_prometheus()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workloads", type=int, required=True, help="number of Deployments")
    parser.add_argument("--source", choices=HISTORY, required=True, help="how the requests reach Picket")
    parser.add_argument("--routes", type=int, default=2, help="routes of each pod (default: 2)")
    parser.add_argument("--history", type=int, help="past intervals of requests (default: enough for the baselines)")
    parser.add_argument("--scrapes", type=int, default=4, help="intervals to measure scraping alone (default: 4)")
    parser.add_argument("--patience", type=int, default=300, help="seconds to wait for incidents (default: 300)")
    parser.add_argument("--output", type=Path, help="new folder for results.json and the logs")
    options = parser.parse_args()
    limits = {"workloads": (FAILING + 1, 20_000), "routes": (1, 200), "history": (1, HISTORY_MAX), "scrapes": (1, 20)}
    for name, (least, most) in limits.items():
        if (value := getattr(options, name)) is not None and not least <= value <= most:
            parser.error(f"--{name} must be {least} to {most}")
    name = time.strftime(f"%Y%m%d-%H%M%S-{options.source}-{options.workloads}")
    options.output = (options.output or node.CACHE / "runs" / name).resolve()
    if options.output.exists():
        parser.error(f"{options.output} exists; name a new folder")
    if not Path(os.environ.get("PICKET_BINARY", "")).is_file():
        parser.error("set PICKET_BINARY to the program to measure, or use `cargo xtask cluster large`")
    return options


def main() -> None:
    options = parse_options()
    node.require_programs({"ip": "iproute2"} | {name: name for name in ("openssl", "prometheus", "nats-server")})
    node.install_from_conda(node.PROGRAMS, node.CONDA_PACKAGES)
    # In a network of its own, each run can use the default ports.
    if ctypes.CDLL(None).unshare(node.CLONE_NEWNET) != 0:
        raise Failure("the benchmark needs root, to create a network namespace")
    run(["ip", "link", "set", "lo", "up"])
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    options.output.parent.mkdir(parents=True, exist_ok=True)
    print(f"the results and logs of this run are in {options.output}", flush=True)
    benchmark = Benchmark(options)
    failures: list[str] = []
    try:
        benchmark.run(failures)
    except (*ERRORS, KeyboardInterrupt) as error:
        failures.append(describe(error) or "interrupted")
    finally:
        benchmark.mesh.stop()
        benchmark.mesh.binary.unlink(missing_ok=True)
        for data in ("etcd", "tsdb", "bus", "data"):
            shutil.rmtree(options.output / data, ignore_errors=True)
    benchmark.mesh.write("results.json", benchmark.results | {"failures": failures})
    for key, value in benchmark.results.items():
        rows = "".join(f"\n  {name}: {json.dumps(value[name])}" for name in value) if isinstance(value, dict) else ""
        print(f"{key}:{rows or ' ' + json.dumps(value)}")
    if failures:
        raise Failure("failed: " + "; ".join(failures))


if __name__ == "__main__":
    try:
        main()
    except ERRORS as error:
        sys.exit(describe(error))
