"""A part of `steering`: a worker stalls three times. A person repairs it, then a playbook does, and then it pages."""

import json
import subprocess
import tempfile
from pathlib import Path

import outside
import workloads
from fleet import Fleet, is_applied
from node import ENDS_WITH_PARENT, ENVIRONMENT, eventually
from person import GRADE_S_MAX, REACTION_S_MAX, attempt, browse
from release import NAME, in_network
from workloads import Json

ADMIN = "ada"
ALERT = "QueueNotDraining"
PLAYBOOK = "restart-mail-worker"
WORKER = "main/mail/worker"
# Both listen in the node's own network.
PROMETHEUS, ALERTMANAGER = "127.0.0.1:9090", "127.0.0.1:9093"


def worker() -> list[Json]:
    """Returns a worker whose queue grows once /tmp/stalled exists. It stays ready, so only the alert shows that."""
    report = '[ -e stalled ] && n=$((n+1)) || n=0; echo "queue_length $n" > next; mv next metrics.txt'
    container = workloads.shell(f"cd /tmp; httpd -p {workloads.PORT}; n=0; while sleep 1; do {report}; done")
    container["readinessProbe"]["periodSeconds"] = 2
    deployment = workloads.deployment("mail", "worker", 1, container)
    return [workloads.namespace("mail"), workloads.service("mail", "worker"), deployment]


def start_monitoring(fleet: Fleet) -> None:
    hub, folder = fleet.hub, Path(fleet.cleanup.enter_context(tempfile.TemporaryDirectory()))
    rule = {
        "alert": ALERT,
        # One missed scrape must not resolve the alert.
        "expr": "max(last_over_time(queue_length[15s])) > 0",
        "labels": {"severity": "warning", "namespace": "mail", "deployment": "worker"},
    }
    (folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "mail", "rules": [rule]}]}))
    target = {"targets": [f"{hub.service_address('mail', 'worker')}:{workloads.PORT}"]}
    prometheus: Json = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yml"],
        "scrape_configs": [{"job_name": "worker", "metrics_path": "/metrics.txt", "static_configs": [target]}],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": [ALERTMANAGER]}]}]},
    }
    webhook = {
        "url": f"http://{hub.service_address(NAME, f'{NAME}-gateway')}:4318/alertmanager",
        "send_resolved": True,
        "http_config": {"authorization": {"credentials": hub.webhook_token()}},
    }
    alertmanager: Json = {
        "route": {"receiver": "picket", "group_wait": "1s", "group_interval": "1s", "repeat_interval": "30m"},
        "receivers": [{"name": "picket", "webhook_configs": [webhook]}],
    }
    for program, config, address, options in (
        ("prometheus", prometheus, PROMETHEUS, ["--storage.tsdb.path=series"]),
        ("prometheus-alertmanager", alertmanager, ALERTMANAGER, ["--storage.path=alerts", "--cluster.listen-address="]),
    ):
        (folder / f"{program}.yml").write_text(json.dumps(config))
        own = [program, f"--config.file={program}.yml", f"--web.listen-address={address}", *options]
        with (fleet.folder / f"{program}.log").open("w") as log:
            command = in_network(hub.node, *ENDS_WITH_PARENT, *own)
            process = subprocess.Popen(command, cwd=folder, env=ENVIRONMENT, stdout=log, stderr=log)
        fleet.cleanup.callback(process.wait)
        fleet.cleanup.callback(process.kill)


def open_incidents(fleet: Fleet) -> list[Json]:
    return [one for one in fleet.admin.incidents(WORKER) if (one["agent"], one["status"]) == ("sre", "open")]


def in_worker(fleet: Fleet, *command: str) -> None:
    fleet.hub.kubernetes.kubectl("--namespace=mail", "exec", "deployment/worker", "--", *command)


def stall(fleet: Fleet) -> None:
    eventually(lambda: not open_incidents(fleet), REACTION_S_MAX, "the last incident to end (incidents.json)")
    in_worker(fleet, "touch", "/tmp/stalled")
    fleet.say("the worker stalls")


def record(fleet: Fleet) -> Json:
    return dict(fleet.admin.picket("playbook", "ls")["records"][0])


def alarms(receiver: outside.Receiver) -> list[str]:
    """Returns the keys of all that has asked for a person because of the worker."""
    hooks = [one for one in receiver.messages("/hook") if (one["namespace"], one["status"]) == ("mail", "firing")]
    return [one["key"] for one in hooks] + [one["key"] for one in receiver.messages("/page") if WORKER in one["key"]]


def save_policy(fleet: Fleet, **changes: Json) -> None:
    """Also lets the dashboard change the policy, which it cannot while that comes from Helm."""
    file = fleet.folder / "policy.json"
    file.write_text(json.dumps(fleet.admin.picket("policy", "show") | changes))
    fleet.admin.picket("policy", "set", str(file), "--editable")


def teach_in_browser(fleet: Fleet, password: str) -> None:
    stall(fleet)
    what = "the alert to open an incident (prometheus.log, prometheus-alertmanager.log)"
    incident = eventually(lambda: open_incidents(fleet), REACTION_S_MAX, what)[0]
    browse(fleet, "playbook.mjs", ADMIN, password, incident["id"])


def teach_by_commands(fleet: Fleet) -> None:
    """Lets the later parts run after the browser has failed."""
    in_worker(fleet, "rm", "-f", "/tmp/stalled")
    eventually(lambda: not open_incidents(fleet), REACTION_S_MAX, "the incident to end")
    place = {"namespaces": "mail", "workloads": "worker"}
    written = {"name": PLAYBOOK, **place, "alert": ALERT, "for": "5s", "action": "restart", "max_runs": 1}
    save_policy(fleet, agents={"sre": {"playbooks": [written]}})
    fleet.admin.picket("playbook", "approve", PLAYBOOK, WORKER, user=ADMIN)


def check_unattended_run(fleet: Fleet, receiver: outside.Receiver) -> None:
    stall(fleet)
    before = alarms(receiver)
    eventually(lambda: record(fleet)["runs"], REACTION_S_MAX, "the playbook to run")
    result = eventually(lambda: record(fleet)["runs"][0]["result"], GRADE_S_MAX, "the run's grade")
    fleet.check(result == "succeeded", f"the result of the run is `{result}` (ledger.json)")
    fleet.check(alarms(receiver) == before, f"the unattended repair has paged: {before} became {alarms(receiver)}")


def check_suspension(fleet: Fleet, receiver: outside.Receiver) -> None:
    def has_paged() -> bool:
        return len({key for key in alarms(receiver) if f"playbook-{PLAYBOOK}" in key}) == 2

    stall(fleet)
    eventually(lambda: record(fleet).get("suspension"), REACTION_S_MAX, "the suspension")
    eventually(has_paged, 60, "the suspension to reach the webhook and page_url (pages.log)")


def check_resume(fleet: Fleet, receiver: outside.Receiver) -> None:
    def has_ended() -> bool:
        return any((one["kind"], one["status"]) == ("playbook", "resolved") for one in receiver.messages("/hook"))

    for step in ("approve", "revoke", "resume"):
        fleet.admin.picket("playbook", step, PLAYBOOK, "mail/worker", user=ADMIN)
    eventually(lambda: fleet.entries(fleet.hub, "mail", "awaiting_approval"), 60, "an offer, without the approval")
    eventually(has_ended, 60, "the resume to end the page (pages.log)")


def check_records(fleet: Fleet) -> None:
    ids = sorted(one["id"] for one in fleet.entries(fleet.hub, "mail") if is_applied(one))
    written = fleet.writes["main"].actions("mail")
    fleet.check(len(ids) == 2 and written == ids, f"not one request and one run: {ids}; the cluster saw {written}")
    shown = fleet.admin.get("playbooks")[0]["workloads"][0]
    fleet.check([run["result"] for run in shown["runs"]] == ["succeeded"], f"the dashboard shows {shown}")
    named = f"by the playbook {PLAYBOOK}, under the standing approval of user:{ADMIN}"
    eventually(lambda: named in json.dumps(fleet.admin.get("audit?kind=applied")), 60, "the audit to name the admin")


def teach(fleet: Fleet, receiver: outside.Receiver, password: str) -> None:
    if not attempt(fleet, "a request becomes a playbook", lambda: teach_in_browser(fleet, password)):
        teach_by_commands(fleet)
    if attempt(fleet, "the unattended run", lambda: check_unattended_run(fleet, receiver)):
        attempt(fleet, "the page past the limit", lambda: check_suspension(fleet, receiver))
        attempt(fleet, "the resume", lambda: check_resume(fleet, receiver))
        check_records(fleet)
