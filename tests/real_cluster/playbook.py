"""The end of `steering`: a worker stalls three times. A person repairs it, then a playbook does, and then it pages."""

import json
import subprocess
import tempfile
from pathlib import Path

import outside
import workloads
from fleet import REPAIR_TIMEOUT_S, Fleet
from node import ENDS_WITH_PARENT, ENVIRONMENT, Failure, eventually
from release import NAME, in_network
from workloads import Json

ADMIN = "ada"
PLAYBOOK = "restart-mail-worker"
WORKER = "main/mail/worker"
# Both listen in the node's own network.
PROMETHEUS, ALERTMANAGER = "127.0.0.1:9090", "127.0.0.1:9093"
REACTION_S_MAX = 180


def worker() -> list[Json]:
    """Returns a worker whose queue grows once /tmp/stalled exists. It stays ready, so only the alert shows that."""
    report = '[ -e stalled ] && let n+=1; echo "queue_length $n" > next; mv next metrics.txt'
    container = workloads.shell(f"cd /tmp; httpd -p {workloads.PORT}; n=0; while sleep 1; do {report}; done")
    container["readinessProbe"]["periodSeconds"] = 2
    deployment = workloads.deployment("mail", "worker", 1, container)
    return [workloads.namespace("mail"), workloads.service("mail", "worker"), deployment]


def start_monitoring(fleet: Fleet) -> None:
    hub, folder = fleet.hub, Path(fleet.cleanup.enter_context(tempfile.TemporaryDirectory()))
    rule = {
        "alert": "QueueNotDraining",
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
        "http_config": {"authorization": {"credentials": hub.ingest_token()}},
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


def stall(fleet: Fleet) -> None:
    eventually(lambda: not open_incidents(fleet), REACTION_S_MAX, "the last incident to end (incidents.json)")
    fleet.hub.kubernetes.kubectl("--namespace=mail", "exec", "deployment/worker", "--", "touch", "/tmp/stalled")
    fleet.say("the worker stalls")


def record(fleet: Fleet) -> Json:
    return dict(fleet.admin.picket("playbook", "ls")["records"][0])


def alarms(receiver: outside.Receiver) -> list[str]:
    """Returns the keys of all that has asked for a person because of the worker."""
    hooks = [one for one in receiver.messages("/hook") if (one["namespace"], one["status"]) == ("mail", "firing")]
    return [one["key"] for one in hooks] + [one["key"] for one in receiver.messages("/page") if WORKER in one["key"]]


def check_unattended_run(fleet: Fleet, receiver: outside.Receiver) -> None:
    before = alarms(receiver)
    stall(fleet)
    eventually(lambda: record(fleet)["runs"], REACTION_S_MAX, "the playbook to run (ledger.json, incidents.json)")
    result = eventually(lambda: record(fleet)["runs"][0]["result"], REPAIR_TIMEOUT_S, "the run's grade (ledger.json)")
    if result != "succeeded":
        raise Failure(f"the result of the run is `{result}` (ledger.json)")
    fleet.check(alarms(receiver) == before, "the unattended repair has paged (pages.log)")
    named = f"by the playbook {PLAYBOOK}, under the standing approval of user:{ADMIN}"
    eventually(lambda: named in json.dumps(fleet.admin.get("audit?kind=applied")), 60, "the audit to name the admin")


def check_suspension(fleet: Fleet, receiver: outside.Receiver) -> None:
    def has_paged() -> bool:
        return len({key for key in alarms(receiver) if f"playbook-{PLAYBOOK}" in key}) == 2

    def has_ended() -> bool:
        return any((one["kind"], one["status"]) == ("playbook", "resolved") for one in receiver.messages("/hook"))

    stall(fleet)
    eventually(has_paged, REACTION_S_MAX, "the suspension to reach the webhook and page_url (pages.log)")
    shown = fleet.admin.get("playbooks")[0]["workloads"][0]
    fleet.check([run["result"] for run in shown["runs"]] == ["succeeded"], f"the dashboard shows {shown}")
    for step in ("approve", "revoke", "resume"):
        fleet.admin.picket("playbook", step, PLAYBOOK, "mail/worker", user=ADMIN)
    eventually(has_ended, 60, "the resume to end the page (pages.log)")
    what = "an offer, now that the approval has ended (ledger.json)"
    eventually(lambda: fleet.entries(fleet.hub, "mail", "awaiting_approval"), REACTION_S_MAX, what)
    written = fleet.writes["main"].actions("mail")
    fleet.check(len(written) == 2, f"the cluster saw the actions {written}, not one request and one run")


def teach(fleet: Fleet, receiver: outside.Receiver) -> None:
    admin, file = fleet.admin, fleet.folder / "policy.json"
    stall(fleet)
    password = admin.add_user(ADMIN)
    admin.picket("role", "grant", "admin", f"user:{ADMIN}")
    # The editor cannot save Helm's policy. The cooldown ends before the next run is due.
    policy = admin.picket("policy", "show")
    policy["limits"]["cooldown_ms"] = 1000
    file.write_text(json.dumps(policy))
    admin.picket("policy", "set", str(file), "--editable")
    what = "the alert to open an incident (prometheus.log, prometheus-alertmanager.log)"
    incident = eventually(lambda: open_incidents(fleet), REACTION_S_MAX, what)[0]
    admin.browse("playbook.mjs", ADMIN, password, incident["id"], timeout_s=REPAIR_TIMEOUT_S)
    check_unattended_run(fleet, receiver)
    check_suspension(fleet, receiver)
