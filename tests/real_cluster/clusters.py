"""Tests Picket in clusters as teams have them: with IPv6, with other tools, and with an earlier release."""

import json
import os
import re
import subprocess
from pathlib import Path

import images
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet
from node import Failure, eventually, run
from release import CHART, NAME, PACKAGED, Release

TOKEN = "picket.dev/fencing-token"


def repair(fleet: Fleet, namespace: str, *releases: Release) -> None:
    for release in releases:
        fleet.grant_assist(release)
        release.kubernetes.apply(workloads.short_of_memory(namespace))
    for release in releases:
        fleet.approve_until(release, namespace, lambda entry: entry["state"] == "observing", "applied")
    for release in releases:
        fleet.check_repair(release, namespace)


def set_token(release: Release, namespace: str, token: int | str, *options: str) -> str:
    """Returns the API server's refusal, if there is one."""
    arguments = ["--namespace", namespace, "annotate", "--overwrite", "deployment/api", f"{TOKEN}={token}", *options]
    try:
        release.kubernetes.kubectl(*arguments)
    except subprocess.CalledProcessError as error:
        return str(error.stderr)
    return ""


def check_other_tools(fleet: Fleet, release: Release, namespace: str) -> None:
    """After a repair and a STOP, people's commands work, and a stale actuator's write does not."""
    kubectl = [*release.node.kubectl, "--namespace", namespace]
    stale = release.kubernetes.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/api")["metadata"]["annotations"]
    actuator = f"--as=system:serviceaccount:{NAME}:{NAME}-actuator"
    run([*kubectl, "autoscale", "deployment/api", "--max=2"])
    for target in ("hpa/api", f"namespace/{namespace}"):
        run([*kubectl, "annotate", target, f"{TOKEN}=7"])
        plain = json.loads(run([*kubectl, "get", target, "--output=json"]))
        plain["metadata"] = {"name": plain["metadata"]["name"]}
        run([*kubectl, "replace", "--filename=-"], json.dumps(plain))
    for _ in range(2):
        run([*kubectl, "rollout", "undo", "deployment/api"])
    for forged in (10**15, "0"):
        fleet.check(not set_token(release, namespace, forged), "a person cannot change the token")
    refusal = set_token(release, namespace, stale[TOKEN], actuator)
    fleet.check("the fence of the cluster" in refusal, f"a stale actuator's write got the answer `{refusal}`")
    fleet.say("people's commands work after the STOP, and a stale write does not")


def ipv6(fleet: Fleet) -> None:
    hub = fleet.hub
    fleet.install_hub(WRITES | SHORT_WAITS)
    addresses = [one["ip"] for pod in hub.pods() for one in pod["status"]["podIPs"]]
    fleet.check(all(":" in one for one in addresses), f"some pods have IPv4: {addresses}")
    repair(fleet, "fault", hub)
    fleet.admin.picket("stop")
    marked = [one for one in hub.get("namespaces") if TOKEN in one["metadata"].get("annotations", {})]
    fleet.check(not marked, "STOP has annotated namespaces")
    check_other_tools(fleet, hub, "fault")
    fleet.check(not fleet.admin.incidents(f"main/{NAME}/"), "Picket has opened an incident about itself")
    fleet.check_invariants(hub)


def upgrade(fleet: Fleet) -> None:
    earlier = Path(os.environ.get("PICKET_EARLIER_RELEASE", ""))
    if not (earlier / "picket.tar").is_file():
        raise Failure(
            "set PICKET_EARLIER_RELEASE to a folder with `chart` and the image picket:earlier in `picket.tar`"
        )
    hub, admin = fleet.hub, fleet.admin
    joined, _, endpoint = fleet.add_node()
    for release in (hub, joined):
        release.chart = earlier / "chart"
        with (earlier / "picket.tar").open("rb") as image:
            images.load_archive(release.node.socket, image)
    fleet.install_hub(WRITES | SHORT_WAITS | endpoint | {"image": {"repository": "picket", "tag": "earlier"}})
    fleet.join(joined)
    repair(fleet, "before", hub)
    admin.picket("stop")
    admin.picket("resume")

    def records() -> set[str]:
        incidents = (record["incident"]["id"] for record in admin.picket("incident", "ls"))
        # A row's sentence is not stored: each release words it from the other fields.
        audit = (str(row | {"sentence": ""}) for row in admin.get("audit")["items"])
        return {*(entry["id"] for entry in admin.ledger()), *incidents, *audit}

    before = records()
    # Helm reuses the earlier image's values, and `null` would delete the chart's defaults with them.
    repository = re.findall(r'(?m)^  repository: "(.*)"$', (CHART / "values.yaml").read_text())[0]
    new_image = f"image.repository={repository},image.tag=" if PACKAGED else "image.tag=local"
    hub.helm("upgrade", NAME, CHART, "--reset-then-reuse-values", f"--set={new_image}")
    hub.wait_until_ready()
    eventually(lambda: before <= records(), 120, "all earlier records")
    fleet.say(f"the hub is upgraded, and has its {len(before)} records")
    # The earlier actuator has made the fence for its STOP, and the upgrade must keep it.
    hub.kubectl("get", "serviceaccount", f"{NAME}-actuator-fence")
    check_other_tools(fleet, hub, "before")
    repair(fleet, "after", hub, joined)
    fleet.check_invariants(hub, joined)
