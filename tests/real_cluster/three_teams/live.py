"""Runs the cases with Picket beside them. Nobody approves anything."""

import contextlib
import json
import math
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import groupby
from pathlib import Path

import night_monitoring
import workloads
from changes import LIMITS
from load import Load
from mesh import START_TIMEOUT_S, Mesh, receive_pages
from model_server import follow_script
from night_cluster import Cluster, object_of
from night_faults import DNS
from node import ERRORS, Node, describe, eventually, wait_until
from passwords import fetch, serve_model
from report import print_rows
from take import interrupted, pause
from three_teams.cases import ANYTHING_ELSE, CONFIG_MAP, NAME, PLATFORM, WORDS, Case, team_of
from three_teams.verdict import Trial, as_text, judge, owner_of
from trial import Journal, Kubernetes
from workloads import Json

DASHBOARD = "http://127.0.0.1:8080"
SCRAPE_INTERVAL_S = 15
# Picket must have seen each workload serve.
WARM_UP_S = 75
PAGE_S_MAX = 180
# The time in which a second page would come, after the due ones and after the deletion of a namespace.
AFTERMATH_S, DELETED_S = 45, 90
REPAIRED_S = 60
CALM_S_MAX = 30
# Whether users are served is judged by the requests of this time.
USERS_S = 20
POLL_INTERVAL_S = 4
# The scripted model retells a team's word if it finds that in a log.
ANSWERS = {word: {"cause": f"The errors concern {word}."} for word in WORDS.values()}


class Run:
    def __init__(self, node: Node, binary: Path, cases: list[Case], output: Path) -> None:
        self.folder = output / NAME
        self.folder.mkdir()
        self.journal, self.kubernetes = Journal(self.folder), Kubernetes(node)
        self.mesh = Mesh(node, binary, self.folder / "mesh", scraped_container=cases[0].workloads[0].name)
        self.cluster = Cluster(self.kubernetes, [case.fault for case in cases], None)
        self.trials, self.strays = [Trial(case) for case in cases], Trial(ANYTHING_ELSE)
        # By namespace, of which each has at most one workload with users.
        self.loads = self.cluster.loads
        # Of each team's operator, each namespace's viewer and the platform's viewer.
        self.tokens: dict[str, str] = {}
        # The workload and the start of each investigation.
        self.investigations: set[tuple[str, str]] = set()

    @contextlib.contextmanager
    def step(self, trial: Trial, what: str) -> Iterator[None]:
        """Notes a failure and goes on, because another run costs many minutes."""
        try:
            yield
        except (*ERRORS, LookupError, TypeError, ValueError) as error:
            trial.errors.append(f"{what}: {type(error).__name__}: {describe(error)}")
            self.journal.say(trial.case.name, f"failed: {trial.errors[-1]}")

    def create_workloads(self) -> None:
        cluster = self.cluster
        cluster.clear()
        self.kubernetes.apply(cluster.dns_objects())
        for name in cluster.namespaces:
            settings = object_of("v1", "ConfigMap", name, CONFIG_MAP, data={"TENANT": WORDS[team_of(name)]})
            self.kubernetes.apply([workloads.namespace(name), settings])
        # A client in another namespace needs the password of its server.
        cluster.passwords = dict.fromkeys(cluster.passwords, min(cluster.passwords.values(), default=""))
        cluster.create()

    def let_users_in(self) -> None:
        wait_until(lambda: workloads.is_rolled_out(self.cluster.read(DNS)), START_TIMEOUT_S, "CoreDNS")
        eventually(self.cluster.is_rolled_out, 2 * START_TIMEOUT_S, "the pods (pods.txt)")
        for workload in self.cluster.workloads.values():
            if workload.requests_per_s:
                self.loads[workload.namespace] = Load(self.cluster.address(workload), workload.requests_per_s, [])

    def answer_as_model(self, request: Json) -> bytes | None:
        # `picket doctor` asks too.
        if '"incident_on"' not in (text := request["messages"][1]["content"]):
            return None
        brief = json.loads(text)
        self.investigations.add((brief["incident_on"], brief["now"]))
        self.journal.append("prompts.jsonl", json.dumps({"seen_at": time.time(), **request}))
        return follow_script(request, brief, ANSWERS)

    def configure(self) -> None:
        mesh, webhook = self.mesh, {"url": receive_pages(self.mesh.pages)}
        receivers = [{"name": team, "webhook": webhook} for team in WORDS]
        routes = [{"receiver": team, "namespaces": [f"{team}-*"]} for team in WORDS]
        channels = {"dashboard_url": DASHBOARD, "webhook": webhook, "receivers": receivers, "routes": routes}
        mesh.write("channels.yaml", channels)
        free = {"scripted": {"input_usd_per_million": 0, "output_usd_per_million": 0}}
        models = {"openai": {"base_url": serve_model([], self.answer_as_model)}, "prices": free}
        mesh.configure(
            self.cluster.namespaces,
            {"read_logs": True},
            diagnostics={"llm_provider": "openai", "model": "scripted", "models": models},
            orchestration={"chatops": {"channels_file": "channels.yaml"}},
            # A certificate reads the bus, which hides nothing. Only the dashboard shows what a role may see.
            sign_in={"enabled": True},
        )
        config = json.loads((mesh.folder / "picket.yaml").read_text())
        del config["mesh"]["page_url"]
        mesh.write("picket.yaml", config | {"mesh": config["mesh"] | {"separate_roles": ["notifier"]}})

    def add_token(self, name: str, role: str, namespaces: list[str]) -> None:
        created = eventually(partial(self.mesh.picket, "token", "create", name, "--json"), 60, f"the token {name}")
        self.tokens[name] = json.loads(created)["token"]
        scope = [f"--namespaces={','.join(namespaces)}"] if namespaces else []
        # A new coordinator may not have its rule level yet.
        wait_until(
            lambda: self.mesh.succeeds("role", "grant", role, f"service:{name}", *scope), 60, "a role (role.log)"
        )

    def start(self) -> None:
        mesh, namespaces = self.mesh, self.cluster.namespaces
        jobs = night_monitoring.serve(self.kubernetes, True)
        mesh.start_prometheus([job | {"scrape_interval": f"{SCRAPE_INTERVAL_S}s"} for job in jobs])
        self.create_workloads()
        self.configure()
        self.let_users_in()
        self.journal.say("", "the pods are ready")
        # The observer looks for the applications' metrics when it starts.
        pause(SCRAPE_INTERVAL_S + 5)
        threading.Thread(target=self.receive, daemon=True).start()
        mesh.start("notifier", "sign-in")
        warm_at = time.time() + WARM_UP_S
        self.journal.say("", f"the mesh is running; the faults begin in {WARM_UP_S} s")
        # An unattended repair would end a fault before its page.
        mesh.change_policy({"caps": [{"namespace": name, "at_most": "assist"} for name in namespaces]}, LIMITS)
        self.add_token(PLATFORM, "viewer", [])
        for name in namespaces:
            self.add_token(name, "viewer", [name])
        for team, own in groupby(namespaces, team_of):
            self.add_token(team, "operator", list(own))
        pause(warm_at - time.time())

    def receive(self) -> None:
        while True:
            message = self.mesh.pages.get() | {"seen_at": time.time()}
            trial = owner_of(message, self.trials) or self.strays
            trial.messages.append(message)
            self.journal.append("pages.jsonl", json.dumps({"case": trial.case.name, **message}))
            self.journal.say(trial.case.name, "to {receiver}: {status} {kind}: {title}".format(**message))

    def read(self, trial: Trial, token: str, *command: str) -> str:
        """Runs a command, or gets a path of the dashboard's API, and keeps the answer."""
        if command[0].startswith("/"):
            text = fetch(f"{DASHBOARD}/api{command[0]}", token=self.tokens[token]).decode()
        else:
            variables = {name: value for name, value in self.mesh.environment.items() if name != "PICKET_CONFIG"}
            variables |= {"PICKET_URL": DASHBOARD, "PICKET_TOKEN": self.tokens[token]}
            line = [str(self.mesh.binary), *command]
            text = subprocess.run(line, env=variables, capture_output=True, text=True, check=True, timeout=90).stdout
        trial.outputs.append((team_of(token), f"`{' '.join(command)}`", text))
        self.journal.append(f"read-by-{team_of(token)}.log", f"=== {trial.case.name}, {token}: {command}\n{text}")
        return text

    def open_links(self, trial: Trial) -> None:
        for viewer in (*sorted(trial.case.namespaces), PLATFORM):
            calls = trial.calls(team_of(viewer))
            links = {(call["link"] or "").partition("#")[2] for call in calls}
            paths = {link.replace("/incident/", "/incidents/").replace("/entry/", "/entries/") for link in links}
            commands = [(path,) for path in sorted(paths) if path.startswith(("/incidents/", "/entries/"))]
            shown = {call["incident"] for call in calls if call["incident"]}
            for command in (*commands, *(("incident", "show", name) for name in sorted(shown))):
                with self.step(trial, f"`{' '.join(command)}` as a viewer of {viewer}"):
                    self.read(trial, viewer, *command)

    def acknowledge(self, trial: Trial) -> None:
        team = trial.case.owner
        for name in [page["incident"] for page in trial.pages(team)[:1]]:
            if name not in self.read(trial, team, "top", "--once"):
                trial.errors.append(f"`picket top` does not show {name} to {team}")
            self.read(trial, team, "incident", "ack", name)

    def check_users(self, trial: Trial, are_served: bool) -> None:
        for namespace in sorted(trial.case.namespaces & self.loads.keys()):
            recent = [one for one in self.loads[namespace].requests if one.ended_at > time.time() - USERS_S]
            share = sum(request.status == 200 for request in recent) / max(1, len(recent))
            if (share > 0.5) != are_served:
                when = "before" if are_served else "during"
                trial.errors.append(f"the case is not as claimed: {when} it, {namespace} served {share:.0%}")

    def delete(self, trials: list[Trial]) -> None:
        """Keeps what a verdict needs, and deletes the cases' namespaces."""
        namespaces = [name for trial in trials for name in trial.case.namespaces]
        for trial in trials:
            with self.step(trial, "reading the incidents"):
                trial.investigated = [workload for workload, _ in self.investigations.copy()]
                trial.incidents = [record["incident"] for record in self.mesh.incidents()]
                trial.entries = self.mesh.entries()
            trial.deleted_at = time.time()
        # The kubelet deletes a pod's log with the pod.
        (state := self.folder / f"before-deleting-{trials[0].case.name}").mkdir()
        self.kubernetes.save_state(state)
        self.journal.say("", f"deleting {', '.join(namespaces)}")
        self.kubernetes.kubectl("delete", "namespace", *namespaces)
        for name in self.loads.keys() & namespaces:
            self.loads[name].has_ended = True

    def play(self, trial: Trial, begins_at: float) -> None:
        case = trial.case
        with self.step(trial, "the fault"):
            pause(begins_at - time.time())
            self.check_users(trial, are_served=True)
            trial.began_at = time.time()
            self.journal.say(case.name, "begins")
            case.begin(self.cluster)
            while not all(map(trial.pages, case.pages)) and time.time() < trial.began_at + PAGE_S_MAX:
                pause(1)
            ends_at = time.time() + (REPAIRED_S if case.repair else AFTERMATH_S)
            if case.repair:
                case.repair(self.cluster)
            self.open_links(trial)
            pause(ends_at - time.time())
            self.check_users(trial, are_served=False)
            if case.repair:
                self.delete([trial])
                pause(DELETED_S)

    def is_calm(self) -> bool:
        self.mesh.check_processes()
        with contextlib.suppress(*ERRORS):
            self.journal.see_incidents(self.mesh.incidents(), time.time())
        incidents = (record["incident"] for record in self.journal.incidents.values())
        return not any(one["status"] == "open" and not one["id"].startswith("ep-") for one in incidents)

    def run_round(self, trials: list[Trial], threads: ThreadPoolExecutor) -> None:
        waits_until = time.time() + CALM_S_MAX
        while not self.is_calm() and time.time() < waits_until:
            pause(POLL_INTERVAL_S)
        zero = time.time() - min(trial.case.begins_s for trial in trials)
        plays = [threads.submit(self.play, trial, zero + trial.case.begins_s) for trial in trials]
        while not all(play.done() for play in plays):
            self.is_calm()
            pause(POLL_INTERVAL_S)
        for play in plays:
            play.result()
        # An incident may have been merged or concluded since its page.
        list(threads.map(self.read_at_end, trials))
        if left := [trial for trial in trials if math.isinf(trial.deleted_at)]:
            with self.step(left[0], "deleting the namespaces"):
                self.delete(left)

    def read_at_end(self, trial: Trial) -> None:
        self.open_links(trial)
        with self.step(trial, "acknowledging"):
            self.acknowledge(trial)
        for team in sorted({team_of(name) for name in trial.case.namespaces}):
            with self.step(trial, f"listing the incidents of {team}"):
                self.read(trial, team, "incident", "ls", "--json")
                self.read(trial, team, "/overview")

    def report(self) -> bool:
        results, rows = [], [["case", "verdict", "pages"]]
        for trial in (*self.trials, self.strays):
            seconds, problems = {}, judge(trial)
            for receiver in filter(trial.calls, (*WORDS, PLATFORM)):
                (folder := self.folder / "pages" / trial.case.name).mkdir(parents=True, exist_ok=True)
                (folder / f"{receiver}.txt").write_text("\n".join(map(as_text, trial.pages(receiver))))
                began_at = self.journal.began_at if trial is self.strays else trial.began_at
                seconds[receiver] = [(x["kind"], round(x["seen_at"] - began_at)) for x in trial.calls(receiver)]
            incidents = [incident["id"] for incident in trial.own_incidents()]
            results.append({"name": trial.case.name, "problems": problems, "after_s": seconds, "incidents": incidents})
            times = (f"{to}: " + ", ".join(f"{kind} after {s} s" for kind, s in own) for to, own in seconds.items())
            rows.append([trial.case.name, "FAILED" if problems else "passed", "; ".join(times) or "-"])
        (self.folder / "results.json").write_text(json.dumps(results, indent=2))
        print_rows(rows)
        for result in results:
            print(*(f"FAILED: {result['name']}: {problem}\n" for problem in result["problems"]), sep="", end="")
        return not any(result["problems"] for result in results)

    def run(self) -> bool:
        with ThreadPoolExecutor(len(self.trials)) as threads:
            try:
                self.start()
                for _, grouped in groupby(self.trials, lambda trial: trial.case.round):
                    trials = list(grouped)
                    try:
                        self.run_round(trials, threads)
                    finally:
                        self.restore(trials)
            except (*ERRORS, KeyboardInterrupt) as error:
                self.strays.errors.append(f"the run cannot go on: {describe(error) or 'interrupted'}")
            finally:
                interrupted.set()
                with contextlib.suppress(AttributeError, *ERRORS):
                    self.journal.save(self.mesh.entries())
                self.mesh.stop()
                self.kubernetes.save_state(self.folder)
        interrupted.clear()
        has_passed = self.report()
        self.cluster.clear()
        return has_passed

    def restore(self, trials: list[Trial]) -> None:
        for trial in trials:
            if trial.case.restore and math.isfinite(trial.began_at):
                with self.step(trial, "ending the fault"):
                    trial.case.restore(self.cluster)
