"""Runs the commands of the manual as printed, from an empty cluster to an approved repair in a joined one."""

import re
import subprocess
import threading
from pathlib import Path

import workloads
from fleet import Fleet
from node import ENDS_WITH_PARENT, ENVIRONMENT, HERE, Failure, eventually, run
from release import CHART, HELM, NAME, PACKAGED, WORKING_FOLDER, Release, in_network

ROOT = HERE.parent.parent
JOINED = "eu-west"


def commands(page: str, heading: str) -> list[str]:
    """Returns the indented commands of a section."""
    section = (ROOT / "docs" / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    section = re.sub(r"(?s)```.*?```", "", section).replace("\\\n", " ")
    return re.findall(r"(?m)^ {4,}((?:helm|kubectl|picket) .*)$", section)


class Reader:
    """Types commands beside the chart, with the program and Helm on the PATH."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet, self.programs = fleet, fleet.folder / "bin"
        self.programs.mkdir()
        (self.programs / "picket").symlink_to(fleet.binary)

    def type(self, release: Release, command: str, stdin: str = "") -> str:
        self.fleet.say(f"$ {re.sub(r'token=[^ ]+', 'token=…', command)}")
        path = f"PATH={self.programs}:{HELM / 'bin'}:{ENVIRONMENT['PATH']}"
        command, in_background, _ = f"{command} ".partition(" & ")
        script = f"cd {WORKING_FOLDER}; {'exec ' * bool(in_background)}{command}"
        shell = in_network(release.node, path, "bash", "-ec", script)
        if in_background:
            self.fleet.admin.close()
            self.fleet.admin.forwarder = started = subprocess.Popen([*ENDS_WITH_PARENT, *shell], stdout=subprocess.PIPE)
            forwarding = started.stdout.readline().decode() if started.stdout else ""
            # A Service reaches a pod about a second after `helm --wait` has seen it ready. No reader is that fast.
            if self.fleet.admin.token:
                self.fleet.admin.status()
            return forwarding
        output = run(shell, stdin, timeout_s=600)
        with (self.fleet.folder / "terminal.txt").open("a") as terminal:
            print(f"$ {command}\n{output}", file=terminal)
        return output


def provide_registry_and_storage(release: Release) -> None:
    nats = re.search(r"repository: (\S+/nats), tag: ([^,]+)", (CHART / "values.yaml").read_text())
    if not nats:
        raise Failure("values.yaml names no image of NATS")
    ctr = ["ctr", "--address", str(release.node.socket), "--namespace", "k8s.io"]
    run([*ctr, "images", "tag", "docker.io/library/nats:local", f"{nats[1]}:{nats[2]}"])
    metadata = {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    # With immediate binding, Kubernetes rejects each claim until the test has made its volume.
    kind = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "volumeBindingMode": "WaitForFirstConsumer"}
    release.kubernetes.apply([{**kind, "metadata": metadata, "provisioner": "kubernetes.io/no-provisioner"}])


def provide_load_balancer(hub: Release, address: str) -> None:
    status = f'--patch={{"status":{{"loadBalancer":{{"ingress":[{{"ip":"{address}"}}]}}}}}}'
    arguments = ["patch", f"service/{NAME}-hub", "--subresource=status", status]
    eventually(lambda: hub.kubectl(*arguments), 300, "the hub's Service")


def manual(fleet: Fleet) -> None:
    hub, admin, reader = fleet.hub, fleet.admin, Reader(fleet)
    joined, link, _ = fleet.add_node(JOINED)
    for release in (hub, joined):
        provide_registry_and_storage(release)
    for command in commands("tutorials/getting-started.md", "2. Install") + commands(
        "tutorials/getting-started.md", "3. Sign in"
    ):
        if command.startswith("picket login"):
            # The reader would use a browser.
            admin.sign_in()
        elif command.startswith("helm install") and not PACKAGED:
            reader.type(hub, f"{command} --set image.repository=picket,image.tag=local")
        else:
            reader.type(hub, command)

    threading.Thread(target=provide_load_balancer, args=(hub, link.hub_address), daemon=True).start()
    kubeconfig = Path(joined.node.folder / "admin.kubeconfig")
    run(["kubectl", f"--kubeconfig={kubeconfig}", "config", "rename-context", joined.node.name, JOINED])
    for command in commands("guides/clusters.md", "From a hub to a repair in another cluster"):
        if " cap " in command:
            break
        output = reader.type(hub, command.replace("hub.example.com", link.hub_address))
        if printed := re.search(r"(?m)^ *(helm .*)$", output.replace("\\\n", " ")):
            reader.type(joined, printed[1])

    page = (ROOT / "docs/tutorials/getting-started.md").read_text()
    # This node has no registry from which it could pull.
    trial = page.split("```yaml\n# trial.yaml: ")[1].split("```")[0].replace("image: busybox", "image: busybox:local")
    command, _, manifest = trial.partition("\n")
    reader.type(joined, command.replace("trial.yaml", "-"), manifest)
    waiting = fleet.wait_for_request(joined, "trial")
    top, approve, pods = commands("tutorials/getting-started.md", "5. Approve a repair")
    fleet.check(waiting["id"] in reader.type(hub, top), "`picket top` does not show the action that waits")
    reader.type(hub, approve.replace("ID", waiting["id"]))
    fleet.check_repair(joined, "trial")
    reader.type(joined, pods)
    deployment = joined.kubernetes.get("/apis/apps/v1/namespaces/trial/deployments/api")
    fleet.check(workloads.is_rolled_out(deployment), "the workload is not healthy")
    own = [one["id"] for cluster in ("main", JOINED) for one in admin.incidents(f"{cluster}/{NAME}/")]
    fleet.check(not own, f"Picket has opened incidents about itself: {own}")
    fleet.check_invariants(hub, joined)
