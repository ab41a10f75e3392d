"""A person steers three incidents at once: repairs one on request, mutes one, and lifts the obstacles of the third."""

import contextlib
import datetime
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import outside
import playbook
import workloads
from fleet import REPAIR_TIMEOUT_S, SHORT_WAITS, WRITES, Fleet
from node import Failure, describe, eventually
from release import NAME, READY_TIMEOUT_S
from workloads import Json

USER = "kim"
# Several times as long as the senders take to learn of a mute.
MUTE = "30s"
OFFER_S_MAX = 60


def with_lock_file(name: str) -> list[Json]:
    """Returns a namespace whose `api` crashes once /data/lock exists. Only a new pod has an empty volume again."""
    serve = f"[ -e /data/lock ] || httpd -p {workloads.PORT}; until [ -e /data/lock ]; do sleep 1; done; exit 1"
    container = workloads.shell(serve) | {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    api = workloads.deployment(name, "api", 1, container)
    api["spec"]["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    return [workloads.namespace(name), api]


def pages(receiver: outside.Receiver, namespace: str) -> list[Json]:
    return [one for one in receiver.messages("/hook") if (one["kind"], one["namespace"]) == ("incident", namespace)]


def text_keys(receiver: outside.Receiver) -> set[str]:
    return {one["key"] for one in receiver.messages("/page") if "main/down/api" in one["key"]}


def wait_for_blocker(fleet: Fleet, wanted: str) -> None:
    def is_named() -> bool:
        own = (one for one in fleet.admin.picket("incident", "ls") if "/blocked/" in one["incident"]["service"])
        # A blocker is a name, or an object with that key.
        return any(wanted in (one.get("diagnosis") or {}).get("details", {}).get("blocker", "") for one in own)

    eventually(is_named, READY_TIMEOUT_S, f"the incident to name the obstacle `{wanted}` (incidents.json)")


def lift(fleet: Fleet, blocker: str, *command: str) -> Json:
    """Removes the obstacle once the incident names it, and returns the offer that follows."""
    wait_for_blocker(fleet, blocker)
    fleet.check(not fleet.entries(fleet.hub, "blocked", "awaiting_approval"), f"there is an offer despite {blocker}")
    began_at = time.monotonic()
    fleet.admin.picket(*command)
    offer = fleet.wait_for_request(fleet.hub, "blocked")
    fleet.check_below(f"offer_after_{blocker}_s", time.monotonic() - began_at, OFFER_S_MAX)
    return offer


def block_and_lift(fleet: Fleet, offer: Json) -> None:
    """Denying the offer and asking again makes the same fault meet the next obstacle."""
    for kind, *options in (("cap", "--at-most=observe"), ("freeze", "--for=1h", "--why=a sale")):
        fleet.admin.picket("deny", offer["id"], "--why=not now", user=USER)
        added = fleet.admin.picket("policy", kind, *options, "--namespace=blocked", user=USER)
        fleet.admin.picket("incident", "ask-again", offer["proposal"]["incident"], user=USER)
        offer = lift(fleet, kind, "policy", "end", added["id"])


def check_mute(fleet: Fleet, receiver: outside.Receiver) -> None:
    closed = eventually(lambda: pages(receiver, "down")[1:], 180, "the mute to close the page (pages.log)")[0]
    if (closed["resolution"] or {}).get("state") != "muted":
        raise Failure(f"the second message is not about the mute: {closed}")
    until = datetime.datetime.fromisoformat(closed["resolution"]["until"]).timestamp()

    def are_sent_again() -> list[bool]:
        return [pages(receiver, "down")[-1]["status"] == "firing", len(text_keys(receiver)) > 1]

    eventually(lambda: any(are_sent_again()), 120, "a page after the mute (pages.log)")
    fleet.check(time.time() >= until, "the incident has paged during its mute")
    eventually(lambda: all(are_sent_again()), 60, "both the webhook and page_url to page again (pages.log)")
    fleet.check_below("page_after_mute_s", time.time() - until, 30)


def is_repaired(fleet: Fleet) -> bool:
    return workloads.is_rolled_out(fleet.hub.kubernetes.get("/apis/apps/v1/namespaces/locked/deployments/api"))


def check_request(fleet: Fleet, incident: str) -> None:
    steps = fleet.admin.picket("incident", "show", incident, user=USER)["steering"]
    authors = [one["by"] for one in (steps["acknowledgement"], *steps["notes"]) if one]
    fleet.check(authors == [f"user:{USER}"] * 2, f"the acknowledgement or the note is missing: {steps}")
    entries = fleet.entries(fleet.hub, "locked")
    found = [(one.get("requested_by"), (one["outcome"] or {}).get("outcome")) for one in entries]
    fleet.check(found == [(f"user:{USER}", "recovered")], f"the authors and grades of the actions are {found}")
    ids, written = [one["id"] for one in steps["requests"]], fleet.writes["main"].actions("locked")
    fleet.check(ids and written == ids, f"the incident shows the requests {ids}, the cluster saw {written}")
    fleet.check(is_repaired(fleet), "the workload is not healthy")


def check_commands(fleet: Fleet, incident: str) -> None:
    """A failure here need not end the run."""
    try:
        fleet.admin.picket("incident", "note", incident, "It may be the lock file.", user=USER)
        tried = fleet.admin.picket("restart", "locked/api", "--dry-run", user=USER)
        fleet.check(tried["review"]["objections"] and not tried["entry"], f"the dry run says {tried}")
        fleet.hub.certified("restart", "locked/api", "--dry-run")
        checked = fleet.hub.kubectl("exec", f"statefulset/{NAME}-actuator", "--", "picket", "doctor", "--json")
        names = [one["name"] for one in json.loads(checked)["checks"]]
        fleet.check("main: rights" in names, f"`picket doctor` in the actuator checks only {names}")
    except subprocess.CalledProcessError as error:
        fleet.check(False, f"{describe(error)} {error.stdout}")


def steering(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    receiver = fleet.cleanup.enter_context(contextlib.closing(outside.Receiver(hub.node, fleet.folder / "pages.log")))
    hub.kubernetes.apply(with_lock_file("locked") + playbook.worker())
    policy = {**SHORT_WAITS["policy"], "allow_requests": True}
    channels = {"webhook": {"url": f"{receiver.url}/hook"}}
    fleet.install_hub(WRITES | receiver.values() | {"policy": policy, "notifier": {"channels": channels}})
    fleet.wait_until_current(hub)
    playbook.start_monitoring(fleet)
    password = admin.add_user(USER)
    admin.picket("role", "grant", "operator", f"user:{USER}", "--namespaces=locked,down,blocked")
    hub.kubernetes.kubectl("--namespace=locked", "exec", "deployment/api", "--", "sh", "-c", ": > /data/lock")
    hub.kubernetes.apply(workloads.short_of_memory("blocked") + workloads.important_and_down("down"))

    offer = lift(fleet, "observe", "phase", "grant", hub.cluster, "--agent=sre", "--why=a test on real pods")
    block_and_lift(fleet, offer)
    # STOP would cancel the request, so it comes first.
    admin.picket("stop")
    wait_for_blocker(fleet, "stop")
    eventually(lambda: not admin.status()["stop"]["stopping"], 60, "the actuator to confirm the STOP")
    admin.picket("resume")
    lift(fleet, "not_restored", "phase", "restore", "--why=all is well")

    def paged_incident(namespace: str) -> str:
        found = eventually(lambda: pages(receiver, namespace), READY_TIMEOUT_S, f"a page about {namespace} (pages.log)")
        return str(found[-1]["incident"])

    locked, down = paged_incident("locked"), paged_incident("down")
    eventually(lambda: text_keys(receiver), 60, "the page to page_url (pages.log)")
    check_commands(fleet, locked)
    with ThreadPoolExecutor() as pool:
        muted = pool.submit(check_mute, fleet, receiver)
        arguments = ("steering.mjs", USER, password, locked, down, MUTE)
        browsed = pool.submit(lambda: admin.browse(*arguments, timeout_s=REPAIR_TIMEOUT_S))
        # The playbook's part uses the wait for the grade. The disruption budget allows one rollout at a time.
        eventually(lambda: browsed.done() or is_repaired(fleet), READY_TIMEOUT_S, "the requested restart")
        try:
            if not (browsed.done() and browsed.exception()):
                playbook.teach(fleet, receiver)
        finally:
            browsed.result()
            check_request(fleet, locked)
            muted.result()
    fleet.check_invariants(hub)
