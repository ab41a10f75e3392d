"""Plants values in real pods, has Picket page, roll back and undo, and searches all that left the cluster for them."""

import collections
import contextlib
import http.server
import json
import shutil
import socket
import subprocess
import threading
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path

import workloads
from mesh import CLUSTER, START_TIMEOUT_S, Mesh
from node import ERRORS, Failure, Node, T, describe, eventually, wait_until
from outside import Receiver
from planted import FORMS, LOGGING, PLANTED_ERRORS, RELEASE_ERROR, Planted, random_text, read_files, with_unpacked
from trial import Journal, Kubernetes
from workloads import Json

NAME = "passwords"
UNDONE, CHANGED, NO_HISTORY = RELEASED = ("undone", "changed", "no-history")
NAMESPACES = (*RELEASED, LOGGING, *FORMS)
LIMITS = {"max_fleet_restart_ratio": 0.25, "warmup_ms": 10_000}
# The observer pages two minutes after a crash loop has begun.
STAGE_S_MAX = 360
DASHBOARD = "http://127.0.0.1:8080/api"
LISTS = ("snapshot", "overview", "approvals", "results", "findings?state=all", "audit", "agents/sre")
CHANNELS = ("page", "slack", "teams", "pagerduty", "webhook")


def fetch(url: str, body: Json | None = None, token: str = "") -> bytes:
    headers = {"Content-Type": "application/json", "x-picket": "1"}
    headers |= {"Authorization": f"Bearer {token}"} if token else {}
    request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return bytes(response.read())


def serve_model(prompts: list[bytes], script: Callable[[Json], bytes | None] = lambda _: None) -> str:
    """Starts a model that keeps each request, and gives a fixed answer unless `script` has one. Returns its address."""
    text = "The steps do not show it."
    # The first two fields answer a question, and the others conclude an incident.
    content = json.dumps({"citations": [1], "answer": text, "found": False, "cause": text})
    answer = {
        "choices": [{"finish_reason": "stop", "message": {"role": "assistant", "content": content}}],
        "usage": {"prompt_tokens": 1, "completion_tokens": 1},
    }

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            prompts.append(prompt := self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(script(json.loads(prompt)) or json.dumps(answer).encode())

        def log_message(self, *_: object) -> None:
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/v1"


def listen_to_bus(traffic: bytearray) -> threading.Thread:
    """Keeps every message of the mesh's NATS, whose files lose a value when a newer one replaces it."""
    connection = socket.create_connection(("127.0.0.1", 4222))
    connection.sendall(b'CONNECT {"verbose": false, "headers": true}\r\nSUB > 1\r\n')

    def listen() -> None:
        with connection, contextlib.suppress(ConnectionError):
            while chunk := connection.recv(1 << 20):
                traffic.extend(chunk)
                if b"PING\r\n" in chunk:
                    connection.sendall(b"PONG\r\n")

    listener = threading.Thread(target=listen, daemon=True)
    listener.start()
    return listener


class Passwords:
    def __init__(self, node: Node, binary: Path, folder: Path) -> None:
        self.node, self.kubernetes, self.mesh = node, Kubernetes(node), Mesh(node, binary, folder)
        self.planted, self.receiver = Planted(), Receiver(node, folder / "pages.txt")
        self.say = Journal(folder).say
        # What has left the cluster, by the place where it was seen.
        self.seen: dict[str, list[bytes]] = collections.defaultdict(list)
        self.traffic = bytearray()
        self.problems: list[str] = []

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Notes a failure and goes on, so that one run reports every leak."""
        try:
            yield
        except ERRORS as error:
            self.problems.append(f"{name}: {describe(error)}")
            self.say(name, f"failed: {describe(error)}")

    def configure(self) -> None:
        mesh, url = self.mesh, self.receiver.url
        (mesh.folder / "pagerduty.key").write_text(random_text(32))
        channels = {
            "slack": {"webhook": f"{url}/slack"},
            "teams": {"webhook": f"{url}/teams"},
            "pagerduty": {"routing_key_file": "pagerduty.key", "url": f"{url}/pagerduty"},
            "webhook": {"url": f"{url}/webhook"},
            "dashboard_url": url,
        }
        mesh.write("channels.yaml", channels)
        mesh.environment["SSL_CERT_FILE"] = f"{self.node.folder}/ca.crt"
        free = {"scripted": {"input_usd_per_million": 0, "output_usd_per_million": 0}}
        models = {"openai": {"base_url": serve_model(self.seen["prompts"])}, "prices": free}
        mesh.configure(
            [LOGGING],
            {"prometheus_url": ""},
            diagnostics={"llm_provider": "openai", "model": "scripted", "models": models},
            orchestration={"chatops": {"channels_file": "channels.yaml"}},
        )
        config = json.loads((mesh.folder / "picket.yaml").read_text())
        # As JSON, telemetry is compressed with gzip, which Python can read.
        config["mesh"] |= {
            "page_url": f"{url}/page",
            "separate_roles": ["notifier"],
            "nats": {"telemetry_payload": "json"},
        }
        mesh.write("picket.yaml", config)

    def start(self) -> None:
        self.kubernetes.apply([workloads.namespace(LOGGING)])
        self.configure()
        self.mesh.start("notifier")
        self.listener = listen_to_bus(self.traffic)
        self.mesh.change_policy({"two_person_severities": [], "allow_requests": True}, LIMITS)
        # The observer's pages quote a crash. It sends them only if no agent has paged first.
        self.stop_role("agent")
        applications = {namespace: self.planted.healthy(namespace) for namespace in RELEASED}
        applications[NO_HISTORY][-1]["spec"]["revisionHistoryLimit"] = 0
        applications |= {name: self.planted.crashing(name) for name in FORMS}
        self.kubernetes.apply([one for objects in applications.values() for one in objects])
        self.say("", "the mesh is running, and the pods are starting")

    def service(self, namespace: str) -> str:
        return f"{CLUSTER}/{namespace}/{self.planted.marker}"

    def deployment(self, namespace: str) -> Json:
        return dict(self.kubernetes.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/{self.planted.marker}"))

    def pod_spec(self, namespace: str) -> Json:
        return dict(self.deployment(namespace)["spec"]["template"]["spec"])

    def wait_for_rollout(self, namespace: str) -> None:
        wait_until(lambda: workloads.is_rolled_out(self.deployment(namespace)), START_TIMEOUT_S, "ready pods")

    def command(self, *arguments: str, place: str = "commands") -> str:
        output = self.mesh.picket(*arguments)
        self.seen[place].append(output.encode())
        return output

    def get(self, path: str, body: Json | None = None, place: str = "API") -> bytes:
        answer = fetch(f"{DASHBOARD}/{path}", body, self.mesh.dashboard_token())
        self.seen[place].append(answer)
        return answer

    def wait_for_entry(self, what: str, matches: Callable[[Json], object], *states: str) -> Json:
        def find() -> Json | None:
            return next((one for one in self.mesh.entries() if matches(one) and one["state"] in states), None)

        entry = eventually(find, STAGE_S_MAX, what)
        self.seen["API"].append(json.dumps(entry).encode())
        self.get(f"entries/{entry['id']}")
        return entry

    def pages(self, namespace: str) -> list[str]:
        alerts = (one for one in self.receiver.messages("/pagerduty") if one["event_action"] == "trigger")
        return [text for text in map(json.dumps, alerts) if f"{namespace}/{self.planted.marker}" in text]

    def wait_for_page(self, namespace: str) -> None:
        wait_until(lambda: self.pages(namespace), STAGE_S_MAX, "a page")

    def release(self, namespace: str) -> Json:
        """Rolls out a release that crashes, and returns the pod spec from before."""
        self.wait_for_rollout(namespace)
        good = self.pod_spec(namespace)
        service = self.service(namespace).encode()
        wait_until(lambda: service in self.traffic, STAGE_S_MAX, "the observer to see the first revision")
        template = self.planted.crashing_release(namespace)["spec"]["template"]
        patch = json.dumps({"spec": {"template": template}})
        self.kubernetes.kubectl("--namespace", namespace, "patch", "deployment", self.planted.marker, "-p", patch)
        return good

    def roll_back(self, namespace: str, good: Json) -> tuple[str, Json]:
        """Returns the applied rollback's id, and the pod spec that it has replaced."""
        bad = self.pod_spec(namespace)

        def is_rollback(entry: Json) -> bool:
            action = entry["work"]["action"]
            return (action["service"], action["remediation"]["kind"]) == (self.service(namespace), "rollback")

        entry = self.wait_for_entry("an offer to roll back", is_rollback, "awaiting_approval")
        self.wait_for_page(namespace)
        self.get("approvals")
        self.command("rollback", self.service(namespace), "--dry-run", "--json")
        self.command("approve", entry["id"], "--json")
        self.wait_for_entry("the rollback", is_rollback, "observing", "settled")
        self.wait_for_rollout(namespace)
        if self.pod_spec(namespace) != good:
            raise Failure(f"the rollback has written {self.pod_spec(namespace)} instead of {good}")
        self.say(namespace, "paged and rolled back")
        return entry["id"], bad

    def stop_role(self, role: str) -> None:
        process = self.mesh.processes.pop(role)
        process.terminate()
        process.wait(60)

    def replace_actuator(self) -> None:
        """The new one has neither the memory nor the journal of the old one."""
        self.stop_role("actuator")
        shutil.rmtree(self.mesh.folder / f"data/actuator-{CLUSTER}")
        self.mesh.spawn("actuator", self.mesh.binary, "actuator", "--cluster", CLUSTER)

    def undo(self, namespace: str, entry: str, bad: Json) -> None:
        if namespace == CHANGED:
            variable = f"UPSTREAM={self.planted.value('variable that someone else has set')}"
            self.kubernetes.kubectl("--namespace", namespace, "set", "env", "deployment", "--all", variable)
            self.wait_for_rollout(namespace)
        if namespace == NO_HISTORY:
            path = f"/apis/apps/v1/namespaces/{namespace}/replicasets"
            wait_until(lambda: len(self.kubernetes.get(path)["items"]) == 1, 60, "the release's revision to be deleted")
        before, paged = self.pod_spec(namespace), len(self.pages(namespace))
        # After the end of another namespace's undo, the coordinator waits for the observer's next report.
        eventually(lambda: self.command("undo", entry, "--json"), 60, "the coordinator to take the undo")
        ends = ("settled", "cancelled", "failed")
        state = self.wait_for_entry("the undo to end", lambda one: one["parent"] == entry, *ends)["state"]
        self.say(namespace, f"the undo is {state}")
        must_run = namespace == UNDONE
        if (state == "settled") != must_run:
            raise Failure(f"the undo is {state}")
        if (spec := self.pod_spec(namespace)) != (bad if must_run else before):
            raise Failure(f"the undo has left the wrong template: {spec}")

        def has_paged() -> bool:
            return any(entry in page and "undo" in page.lower() for page in self.pages(namespace)[paged:])

        if not must_run:
            wait_until(has_paged, STAGE_S_MAX, "a page about the undo")

    def alert_about_running_pod(self) -> None:
        """The observer reads the logs of a running pod only during an incident, and publishes only new errors."""
        self.kubernetes.apply(self.planted.logging(LOGGING))
        self.wait_for_rollout(LOGGING)
        self.kubernetes.apply([self.planted.config_map(LOGGING)])
        labels = {"alertname": "Failing", "severity": "critical", "namespace": LOGGING}
        alert = {"status": "firing", "labels": labels | {"deployment": self.planted.marker}}
        fetch(f"http://{self.node.address}:4318/alertmanager", {"alerts": [alert]}, self.mesh.ingest_token)
        self.wait_for_page(LOGGING)
        errors = [PLANTED_ERRORS["log"].format(name).encode() for name in FORMS]
        wait_until(lambda: all(error in self.traffic for error in errors), STAGE_S_MAX, "a pattern of each error")
        self.say(LOGGING, "paged, and the patterns are published")

    def results(self, futures: dict[str, Future[T]]) -> dict[str, T]:
        """Waits for each namespace's work, and leaves out what has failed."""
        results = {}
        for namespace, future in futures.items():
            with self.step(namespace):
                results[namespace] = future.result()
        return results

    def provoke(self) -> None:
        with ThreadPoolExecutor(len(NAMESPACES)) as pool:
            pages = {name: pool.submit(self.wait_for_page, name) for name in FORMS}
            released = self.results({name: pool.submit(self.release, name) for name in RELEASED})
            self.say("", f"the observer has paged for {len(self.results(pages))} crashes")
            self.mesh.spawn("agent", self.mesh.binary, "agent")
            alert = pool.submit(self.alert_about_running_pod)
            applied = self.results({name: pool.submit(self.roll_back, name, good) for name, good in released.items()})
            self.replace_actuator()
            self.results({name: pool.submit(self.undo, name, *rollback) for name, rollback in applied.items()})
            self.results({LOGGING: alert})

    def read_incident(self, incident: Json) -> None:
        service, name = incident["service"], incident["id"]
        self.get(f"incidents/{name}", place="incidents")
        self.get(f"incidents/{name}/post-mortem.md", place="post-mortems")
        self.command("incident", "show", name)
        # For a question, the model gets the incident, and the changes, log patterns and events of the service.
        self.get("ask", {"question": f"What happened to {service} in {name}?"})
        self.get("tools/objects", {"service": service})

    def read_answers(self) -> None:
        """Asks for all that Picket shows or exports."""
        self.seen["API"].append(json.dumps(self.mesh.entries()).encode())
        records = json.loads(self.command("incident", "ls", "--json", place="incidents"))
        paths = [*LISTS, "incidents?limit=200", "entries?limit=200", f"clusters/{CLUSTER}/services"]
        paths += [f"entries/{entry['id']}" for entry in self.mesh.entries()]
        reads: list[Callable[[], object]] = [partial(self.get, path) for path in paths]
        reads += [partial(self.get, f"audit/export.{kind}", place=f"audit as {kind}") for kind in ("csv", "jsonl")]
        reads += [
            partial(self.read_incident, record["incident"])
            for record in records
            if self.planted.marker in record["incident"]["service"] and not record["incident"]["id"].startswith("ep-")
        ]
        reads += [
            partial(self.command, "audit", "export", place="audit export"),
            partial(self.command, "audit", "verify"),
            partial(self.save, "support-bundle"),
            # A backup holds the state as a snapshot does. The coordinator writes none in so short a run.
            partial(self.save, "backup"),
        ]
        for read in reads:
            with self.step("reading"):
                read()

    def save(self, command: str) -> None:
        self.command(command, f"saved.{command}")
        self.seen[command].append((self.mesh.folder / f"saved.{command}").read_bytes())

    def places(self) -> dict[str, bytes]:
        """The observer's history and the actuator's journal stay in the cluster, so they are not among these."""
        folder = self.mesh.folder
        places = {place: b"\n".join(parts) for place, parts in self.seen.items()}
        places |= {f"{name} files": read_files(folder / "data" / name) for name in ("coordinator-1", "store", "audit")}
        for stream in ("TELEMETRY", "PICKET_TOPICS"):
            places[f"stream {stream}"] = read_files(folder / "bus/jetstream/$G/streams" / stream)
        places["messages on the bus"] = bytes(self.traffic)
        logs = (folder / f"{role}.log" for role in ("coordinator", "agent", "dashboard", "notifier", "gateway"))
        places["logs of the hub"] = b"\n".join(log.read_bytes() for log in logs)
        places |= {f"pages to {name}": json.dumps(self.receiver.messages(f"/{name}")).encode() for name in CHANNELS}
        return {place: with_unpacked(data) for place, data in places.items()}

    def search(self) -> None:
        places = self.places()
        leaks = {place: self.planted.find_in(data) for place, data in places.items()}
        self.mesh.write("leaks.json", leaks)
        for place, data in places.items():
            if self.planted.marker.encode() not in data:
                self.problems.append(f"{place}: the marker is missing, so the search proves nothing")
            if leaks[place]:
                self.problems.append(f"{place}: has the values of: {', '.join(leaks[place])}")
        paged = b"".join(places[f"pages to {name}"] for name in CHANNELS)
        errors = [RELEASE_ERROR]
        for name in FORMS:
            of_crash = [PLANTED_ERRORS[where].format(name) for where in ("output", "message")]
            if not any(error.encode() in paged for error in of_crash):
                self.problems.append(f"no page quotes the crash of {name}")
            errors += of_crash
        shown = paged + places["incidents"]
        self.problems += [f"no page or incident says `{error}`" for error in errors if error.encode() not in shown]
        self.say("", f"searched {len(places)} places with {sum(map(len, places.values())) >> 20} MiB")

    def run(self) -> None:
        self.start()
        self.provoke()
        self.read_answers()
        self.mesh.check_processes()
        if not self.listener.is_alive():
            self.problems.append("the bus has dropped the test's connection, so messages went unsearched")
        self.mesh.stop()
        self.search()


def run_test(node: Node, binary: Path, folder: Path) -> bool:
    test = Passwords(node, binary, folder / NAME)
    try:
        with test.step("the run"):
            test.run()
    finally:
        test.mesh.stop()
        test.receiver.close()
        test.kubernetes.save_state(test.mesh.folder)
        with contextlib.suppress(subprocess.SubprocessError):
            test.kubernetes.kubectl("delete", "namespace", *NAMESPACES, "--ignore-not-found")
    print(f"{NAME}: {'failed:' if test.problems else 'passed'}", *test.problems, sep="\n  ", flush=True)
    return not test.problems
