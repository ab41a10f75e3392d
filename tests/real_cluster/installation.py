"""Tests of Picket as Helm installs it (README.md). Each starts its own clusters."""

import argparse
import contextlib
import datetime
import json
import signal
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import clusters
import flows
import manual
import model
import outside
import soak
import steering
import suggestions
import teams
import verdict
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet, is_applied
from node import ERRORS, Failure, describe, eventually, install_from_conda, run
from release import CHART, HELM, NAME, READY_TIMEOUT_S, Release, image_file, in_network, unpack_chart
from scenarios import Traffic
from workloads import Json

# The default policy lets nothing run until the observer has watched a cluster for five minutes.
WARM_UP_S = 330
IDLE_WORKLOADS = 50
# Start-up work, such as embedding the runbooks, is over by then.
SETTLING_S = 120
IDLE_S = 180
OUTAGE_S = 600
ROUND_TRIP_S = 0.1
MANY_WORKLOADS = 2000


def install(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    joined, _, endpoint = fleet.add_node()
    # A Service in front of a single replica is a finding.
    web = [*workloads.healthy_deployments("web", 2), workloads.service("web", "web-0")]
    hub.kubernetes.apply([workloads.namespace("web"), *web])
    began_at = time.monotonic()
    fleet.install_hub({})
    find = partial(admin.picket, "finding", "ls", "--namespace", "web")
    fleet.check_below("first_finding_s", fleet.time_until(lambda: find()["findings"], "a finding", began_at), 180)
    fleet.check(not hub.pods("actuator"), "the default values have started an actuator")

    hub.upgrade(endpoint)
    hub.wait_until_ready()
    fleet.wait_until_current(hub)
    before = hub.containers()
    fleet.join(joined)
    warm_at = time.monotonic() + WARM_UP_S
    load, record = fleet.start_shop(joined)
    fleet.grant_assist(joined)
    eventually(lambda: time.monotonic() > warm_at, WARM_UP_S, "the warm-up")
    load.change(Traffic(query="data_mib=130"))
    fleet.say("the requests now need more memory than the limit allows")
    fleet.check_repair(joined, "shop")

    def has_good_requests() -> bool:
        return record.good_share(time.time() - 45, time.time()) >= verdict.GOOD_SHARE_MIN

    eventually(has_good_requests, 120, "good requests")
    fleet.check(hub.containers() <= before, "a pod of the hub has restarted since the cluster was added")
    apart = ("is_system", "exception", "part_of")
    shown = [one for one in admin.picket("finding", "ls")["findings"] if not any(one.get(key) for key in apart)]
    own = [one["id"] for one in shown if one["severity"] == "high" and one["cluster"] == hub.cluster]
    fleet.check(not own, f"a new installation shows high findings: {own}")
    fleet.check_invariants(hub, joined)
    leave(fleet, joined)


def leave(fleet: Fleet, joined: Release) -> None:
    fleet.check(joined.gateway_status() == 200, "the gateway takes no telemetry before the removal")
    fleet.admin.picket("cluster", "remove", joined.cluster)
    fleet.check_below("revocation_s", fleet.time_until(lambda: joined.gateway_status() == 503, "status 503"), 60)
    joined.helm("uninstall", NAME)
    eventually(lambda: not joined.pods(), 120, "the pods to end")
    fleet.check(joined.get("persistentvolumeclaims") and joined.secrets(), "`helm uninstall` has deleted data or keys")

    # This fails if the command finds a problem, such as a silent part of the removed cluster.
    fleet.hub.certified("doctor")

    def leftovers(*options: str) -> list[str]:
        report = json.loads(run(in_network(joined.node, fleet.binary, "uninstall", "--json", *options)))
        return ["{namespace}/{kind}/{name}".format(**row) for row in report["leftovers"]]

    fleet.check("shop/Deployment/api" in leftovers(), "`picket uninstall` does not list the repaired workload")
    leftovers("--revert")
    left = joined.kubernetes.kubectl("get", "namespaces,deployments,replicasets", "--all-namespaces", "--output=json")
    fleet.check("picket.dev/" not in left and not leftovers(), "`picket uninstall --revert` has left annotations")


def measure_idle(fleet: Fleet, release: Release) -> tuple[float, float]:
    """Returns the highest working set of all pods together in MB, and their CPU use in percent of a core."""
    settled_at = time.monotonic() + SETTLING_S
    eventually(lambda: time.monotonic() > settled_at, SETTLING_S + 5, "the start-up work to end")
    samples = [release.usage()]
    while time.monotonic() < settled_at + IDLE_S:
        time.sleep(15)
        samples.append(release.usage())
    (release.folder / "usage.json").write_text(json.dumps(samples))
    percent = 0.0
    for name, pod in samples[-1].items():
        first, last = samples[0][name]["cpu"], pod["cpu"]
        span = datetime.datetime.fromisoformat(last["time"]) - datetime.datetime.fromisoformat(first["time"])
        own = (last["usageCoreNanoSeconds"] - first["usageCoreNanoSeconds"]) / 1e7 / span.total_seconds()
        fleet.say(f"{name}: {pod['memory']['workingSetBytes'] / 1e6:.0f} MB, {own:.2f} % of a core")
        percent += own
    return max(sum(pod["memory"]["workingSetBytes"] for pod in pods.values()) for pods in samples) / 1e6, percent


def footprint(fleet: Fleet) -> None:
    joined, _, endpoint = fleet.add_node()
    for release in (fleet.hub, joined):
        release.kubernetes.apply([workloads.namespace("web"), *workloads.healthy_deployments("web", IDLE_WORKLOADS)])
        available = ("--for=condition=Available", "--timeout=280s")
        release.kubernetes.kubectl("--namespace=web", "wait", "deployments", "--all", *available)
    fleet.install_hub(endpoint)
    fleet.wait_until_current(fleet.hub)
    memory_mb, cpu_percent = measure_idle(fleet, fleet.hub)
    fleet.check_below("hub_memory_mb", memory_mb, 400)
    fleet.check_below("hub_cpu_percent", cpu_percent, 5)
    fleet.join(joined)
    fleet.check_below("joined_memory_mb", measure_idle(fleet, joined)[0], 150)
    fleet.check(fleet.admin.is_current("main") and fleet.admin.is_current("east"), "an observer has stopped working")
    fleet.check_invariants(fleet.hub, joined)


def lose_coordinator(fleet: Fleet) -> None:
    """The first node is the one that founded the group, and so the one that might found another."""
    old = {member["id"] for member in eventually(lambda: fleet.hub.certified("member", "ls"), 60, "nodes")["members"]}
    fleet.hub.lose_volume(f"{NAME}-coordinator-0")

    def has_healed() -> bool:
        view = fleet.hub.certified("member", "ls")
        is_whole = [member["role"] for member in view["members"]] == ["voter"] * 3 and not view["is_joint"]
        return is_whole and len(old & set(view["removed"])) == 1

    fleet.figures["healing_s"] = round(fleet.time_until(has_healed, "a new node to replace the lost one"))


def availability(fleet: Fleet) -> None:
    hub = fleet.hub
    receiver = fleet.cleanup.enter_context(contextlib.closing(outside.Receiver(hub.node, fleet.folder / "pages.log")))
    database = fleet.cleanup.enter_context(outside.postgres(hub.node, fleet.folder / "postgres.log"))
    values = WRITES | SHORT_WAITS | receiver.values() | {"store": {"url": database}}
    fleet.install_hub(values, f"--values={CHART}/values-ha.yaml")
    fleet.grant_assist(hub)
    names = [pod["metadata"]["name"] for pod in hub.pods()]
    steps: dict[str, Callable[[], object]] = {
        **{f"delete {name}": partial(hub.kubectl, "delete", "pod", name) for name in names},
        "lose a coordinator's volume": partial(lose_coordinator, fleet),
        "upgrade, which replaces every pod": partial(hub.upgrade, {"pods": {"annotations": {"upgraded": "yes"}}}),
    }
    hub.kubernetes.apply(workloads.short_of_memory("fault-0"))
    for index, (what, step) in enumerate(steps.items()):
        request = fleet.wait_for_request(hub, f"fault-{index}")
        # The next fault develops meanwhile.
        following = workloads.short_of_memory(f"fault-{index + 1}") if index + 1 < len(steps) else []
        hub.kubernetes.apply(workloads.important_and_down(f"down-{index}") + following)
        fleet.admin.approve_without_waiting(request["id"])
        fleet.say(f"approved {request['id']} in fault-{index}; now: {what}")
        step()
        hub.wait_until_ready()
        fleet.approve_until(hub, f"fault-{index}", is_applied, "applied")
    for index in range(len(steps)):
        fleet.check_repair(hub, f"fault-{index}")
    down = [f"main/down-{index}/api" for index in range(len(steps))]
    with contextlib.suppress(Failure):
        eventually(lambda: not receiver.missing(down), READY_TIMEOUT_S, "the pages")
    fleet.check(not receiver.missing(down), f"these pages were lost: {receiver.missing(down)}")
    incidents = [one["service"] for one in fleet.admin.incidents("main/down-")]
    fleet.check(sorted(incidents) == sorted(down), f"a failure has no incident, or several: {incidents}")
    refused = [entry["id"] for entry in fleet.admin.entries() if entry["state"] == "denied"]
    fleet.check(not refused, f"an agent has proposed an action that was already under way: {refused}")
    fleet.check(all(pod["metadata"]["annotations"].get("upgraded") for pod in hub.pods()), "a pod was not upgraded")
    fleet.check_invariants(hub)


def restore(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    joined, _, endpoint = fleet.add_node()
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"namespace": NAME, "name": "backups"}
    hub.kubernetes.apply([{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}])
    fleet.install_hub(endpoint | SHORT_WAITS | {"backup": {"schedule": "* * * * *", "existingClaim": "backups"}})
    fleet.join(joined)
    fleet.grant_assist(joined)
    joined.kubernetes.apply(workloads.short_of_memory("before"))
    fleet.check_repair(joined, "before")
    keys, revision = joined.secrets(), admin.status()["revision"]
    eventually(lambda: admin.status()["backup_revision"] >= revision, 180, "a scheduled backup")
    writing = ("--selector=app.kubernetes.io/component=backup", "--field-selector=status.phase=Running")
    eventually(lambda: not hub.get("pods", *writing), 120, "the backup's file")

    hub.lose_volume(f"{NAME}-coordinator-0")
    fleet.say("the only coordinator has lost its volume")
    hub.upgrade({"restore": {"from": "/backups/latest.backup", "epoch": 1}}, "--no-hooks")
    hub.kubectl("delete", "pod", "--selector=app.kubernetes.io/component=coordinator")
    hub.wait_until_ready()
    eventually(lambda: hub.certified("restore", "status")["restore"].get("is_access_unconfirmed"), 120, "the restore")
    hub.certified("restore", "confirm")

    def is_complete() -> bool:
        status = hub.certified("restore", "status")
        progress = status["restore"]
        is_waiting = not progress or progress["fences_missing"] or progress["journals_missing"]
        return not is_waiting and status["now"] >= progress["ready_at"]

    eventually(is_complete, READY_TIMEOUT_S, "`picket restore status` to miss nothing")
    fleet.check(fleet.entries(joined, "before", "settled"), "the restored ledger lacks the earlier repair")
    admin.picket("resume")
    fleet.grant_assist(joined)
    joined.kubernetes.apply(workloads.short_of_memory("after"))
    fleet.check_repair(joined, "after")
    fleet.check(joined.secrets() == keys, "the keys of the joined cluster have changed")
    fleet.check_invariants(hub, joined)


def outage(fleet: Fleet) -> None:
    admin = fleet.admin
    joined, link, endpoint = fleet.add_node()
    fleet.install_hub(endpoint | SHORT_WAITS)
    fleet.join(joined)
    fleet.grant_assist(joined)
    fleet.start_shop(joined)
    joined.kubernetes.apply(workloads.short_of_memory("fault"))
    request = fleet.wait_for_request(joined, "fault")

    def shows_gap() -> bool:
        (cluster,) = (one for one in admin.get("clusters") if one["name"] == joined.cluster)
        return bool(cluster["sentence"].startswith("No report has arrived"))

    fleet.check(joined.gateway_status() == 200 and not shows_gap(), "the link does not work before the outage")
    with link.dropping():
        fleet.say(f"the link drops all packets for {OUTAGE_S} s")
        ends_at = time.monotonic() + OUTAGE_S
        admin.approve_without_waiting(request["id"])
        fleet.check_below("refusal_s", fleet.time_until(lambda: joined.gateway_status() == 503, "status 503"), 60)
        eventually(shows_gap, 120, "the Clusters page to show the gap")
        while time.monotonic() < ends_at:
            if (status := joined.gateway_status()) != 503:
                raise Failure(f"the gateway has answered {status} while the link was down")
            time.sleep(10)
        is_claimed = any(entry["claim"] for entry in fleet.entries(joined, "fault"))
        fleet.check(not is_claimed and not fleet.writes["east"].actions("fault"), "an action ran without the link")
        is_open = any(one["status"] != "resolved" for one in admin.incidents("east/fault/"))
        fleet.check(is_open, "the gap has resolved the incident")

    def works() -> bool:
        return admin.is_current(joined.cluster) and joined.gateway_status() == 200 and not shows_gap()

    fleet.figures["recovery_s"] = round(fleet.time_until(works, "the cluster to return"))
    fleet.check_repair(joined, "fault")
    false = [one["id"] for one in admin.incidents("east/shop/")]
    fleet.check(not false, f"the gap has opened incidents for healthy services: {false}")
    fleet.check_invariants(fleet.hub, joined)


def slow_link(fleet: Fleet) -> None:
    admin = fleet.admin
    joined, link, endpoint = fleet.add_node()
    # They have no pods, because one node runs at most 110.
    many = [workloads.deployment(f"team-{i % 20}", f"web-{i}", 0, workloads.shell("")) for i in range(MANY_WORKLOADS)]
    joined.kubernetes.apply([*(workloads.namespace(f"team-{index}") for index in range(20)), *many])
    path = "/apis/apps/v1/replicasets?resourceVersion=0"
    eventually(lambda: len(joined.kubernetes.get(path)["items"]) >= MANY_WORKLOADS, 900, "the ReplicaSets")
    fleet.cleanup.enter_context(link.delayed(ROUND_TRIP_S))
    fleet.check(link.round_trip_s() >= ROUND_TRIP_S, "the link has no delay")
    fleet.install_hub(endpoint)
    fleet.join(joined)
    # The observer reports problems after it has published all workloads.
    joined.kubernetes.apply(workloads.important_and_down("before"))
    eventually(lambda: admin.incidents("east/before/"), READY_TIMEOUT_S, "the observer's first incident")

    joined.kubectl("scale", f"deployment/{NAME}-observer", "--replicas=0")
    joined.kubernetes.apply(workloads.important_and_down("after"))
    stopped_at = time.monotonic()
    eventually(lambda: not joined.pods("observer") and not admin.is_current("east"), 120, "the observer to stop")
    # A problem that is younger would have to last a while before it counts.
    eventually(lambda: time.monotonic() > stopped_at + SETTLING_S, SETTLING_S + 5, "the problem to age")
    joined.kubectl("scale", f"deployment/{NAME}-observer", "--replicas=1")
    took_s = fleet.time_until(lambda: admin.is_current("east") and admin.incidents("east/after/"), "the observer")
    fleet.check_below("observer_current_s", took_s, 60)
    fleet.check_invariants(fleet.hub, joined)


TESTS: dict[str, Callable[[Fleet], None]] = {
    "install": install,
    "footprint": footprint,
    "availability": availability,
    "restore": restore,
    "outage": outage,
    "slow-link": slow_link,
    "manual": manual.manual,
    "ipv6": clusters.ipv6,
    "upgrade": clusters.upgrade,
    "teams": teams.teams,
    "steering": steering.steering,
    "suggestions": suggestions.suggestions,
    "model": model.model,
    "flows": flows.flows,
    "soak": soak.soak,
}


def run_test(name: str, options: argparse.Namespace, binary: Path, sdk: Path) -> Json:
    with contextlib.ExitStack() as cleanup:
        fleet = Fleet(options, binary, sdk, options.output / name, cleanup)
        try:
            TESTS[name](fleet)
        except ERRORS as error:
            fleet.check(False, describe(error))
        if fleet.problems and options.pause:
            fleet.say("the clusters keep running until Ctrl-C")
            with contextlib.suppress(KeyboardInterrupt):
                signal.pause()
    return {"test": name, "problems": fleet.problems, "figures": fleet.figures}


def run_tests(options: argparse.Namespace, binary: Path, sdk: Path) -> bool:
    """Returns true if all have passed."""
    image_file()
    unpack_chart()
    install_from_conda(HELM, ["kubernetes-helm=4"])
    results = []
    for name in options.installations:
        results.append(run_test(name, options, binary, sdk))
        (options.output / "installation.json").write_text(json.dumps(results, indent=2) + "\n")
    for result in results:
        print(f"{result['test']}: {'FAILED' if result['problems'] else 'passed'} {json.dumps(result['figures'])}")
        for problem in result["problems"]:
            print(f"    {problem}")
    return not any(result["problems"] for result in results)
