"""Tests repairs through git with real Argo CD, Gitea and pods, and with the CRDs of Flux."""

import json
import time
from pathlib import Path

import gitops_files as files
import images
import workloads
from gitops_files import FOREIGN, OPEN, PROTECTED, App, custom_object, url_of
from gitops_servers import ARGO_CD, CONDA_PACKAGES, PROGRAMS, Servers
from mesh import Mesh
from node import (
    ERRORS,
    HERE,
    Failure,
    Node,
    describe,
    download,
    eventually,
    install_from_conda,
    require_programs,
    run,
    wait_until,
)
from trial import Journal, Kubernetes
from workloads import Json

TESTS = ("gitops", "flux")
FLUX_MANIFESTS = "https://github.com/fluxcd/flux2/releases/download/v2.7.2/install.yaml"
FLUX_SHA256 = "42cd6a2668199bcabdc59b0e4634ff37fc33a5b59554e0d7b730e98e701832e4"
LIMIT_S = 900
# A release is suspected only if the revision before it has worked.
HEALTHY_S = 45
# The workloads that must stay as they are, and what their entries must say.
WAITING = {"unmerged": "must merge", "no-access": "no access", "held-back": "nobody has synced"}


def install(tests: list[str]) -> str:
    """Installs the servers. Returns the CRDs of Flux if a test needs them."""
    if tests:
        require_programs({"redis-server": "redis-server", "git": "git"})
        install_from_conda(PROGRAMS, CONDA_PACKAGES)
    if "flux" not in tests:
        return ""
    documents = download("the CRDs of Flux", "PICKET_FLUX_CRDS", [FLUX_MANIFESTS], FLUX_SHA256).split("\n---\n")
    return "\n---\n".join(one for one in documents if "\nkind: CustomResourceDefinition\n" in one)


class Run:
    def __init__(self, tests: list[str], node: Node, binary: Path, output: Path) -> None:
        self.folder = output / "gitops"
        self.folder.mkdir()
        self.node, self.journal, self.kubernetes = node, Journal(self.folder), Kubernetes(node)
        self.mesh = Mesh(node, binary, self.folder / "mesh")
        self.servers = Servers(self.mesh, self.kubernetes)
        self.argo_cd = files.ARGO_CD_APPS if "gitops" in tests else []
        self.flux = files.FLUX_APPS if "flux" in tests else []
        self.apps = self.argo_cd + self.flux
        self.entries: list[Json] = []
        self.said: set[str] = set()

    def say(self, who: str, text: str) -> bool:
        is_new = text not in self.said
        if is_new:
            self.said.add(text)
            self.journal.say(who, text)
        return is_new

    def git(self, repository: str, *arguments: str) -> str:
        person = ["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]
        return self.servers.tool("git", *person, *arguments, folder=self.folder / repository)

    def commit(self, repository: str, texts: dict[str, str]) -> None:
        for path, text in texts.items():
            (self.folder / repository / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / repository / path).write_text(text.replace("LOAD_FOLDER", str(self.folder / "load")))
        self.git(repository, "add", "--all")
        self.git(repository, "commit", "--message", "Change the services")
        url = url_of(repository).replace("//", f"//ann:{self.servers.tokens['ann']}@")
        self.git(repository, "push", url, "HEAD:main")

    def release(self, repository: str, apps: list[App]) -> None:
        self.git(repository, "pull", url_of(repository), "main")
        self.commit(repository, {app.file: app.released_text() for app in apps})

    def create_repositories(self) -> None:
        for repository in (PROTECTED, OPEN, FOREIGN):
            self.servers.forge("/user/repos", "POST", {"name": repository, "default_branch": "main"})
            self.servers.forge(f"/repos/ann/{repository}/collaborators/picket", "PUT", {"permission": "write"})
            self.servers.tool("git", "init", self.folder / repository)
            own = {app.file: app.text() for app in self.apps if app.repository == repository}
            self.commit(repository, files.SHARED | own)
        only_ann = {"enable_push": True, "enable_push_whitelist": True, "push_whitelist_usernames": ["ann"]}
        self.servers.forge(f"/repos/ann/{PROTECTED}/branch_protections", "POST", {"rule_name": "main", **only_ann})

    def render(self, *command: str | Path) -> str:
        return self.servers.tool(*command, folder=self.folder / PROTECTED)

    def render_staging(self) -> list[str]:
        self.git(PROTECTED, "pull", url_of(PROTECTED), "main")
        commands = ("kustomize build overlays/staging", "helm template api chart -f chart/values-staging.yaml")
        return [self.render(*command.split()) for command in commands]

    def deliver(self) -> None:
        """Does what a webhook of the forge would, and the controllers of Flux, which cannot be installed."""
        if self.argo_cd:
            annotate = ["annotate", "--overwrite", "applications", "--all", "argocd.argoproj.io/refresh=normal"]
            self.kubernetes.kubectl("-n", "argocd", *annotate)
        self.git(PROTECTED, "pull", url_of(PROTECTED), "main")
        for app in self.flux:
            kubectl, path = [*self.node.kubectl, "-n", app.name], app.file.rpartition("/")[0]
            if app.layout == "overlay":
                group, listed, rendered = "kustomize", "apps_Deployment", self.render("kustomize", "build", path)
            else:
                self.kubernetes.kubectl("apply", "-f", str(self.folder / PROTECTED / app.file))
                values = self.folder / "values.json"
                values.write_text(run([*kubectl, "get", "helmrelease", "api", "-o", "jsonpath={.spec.values}"]))
                group, listed = "helm", "helm.toolkit.fluxcd.io_HelmRelease"
                rendered = self.render("helm", "template", "api", "chart", "-f", values)
            labels = {f"{group}.toolkit.fluxcd.io/name": "api", f"{group}.toolkit.fluxcd.io/namespace": app.name}
            rendered = rendered.replace("\nmetadata:\n", f"\nmetadata:\n  labels: {json.dumps(labels)}\n")
            run([*kubectl, "apply", "--server-side", f"--field-manager={group}-controller", "-f", "-"], rendered)
            status = json.dumps({"status": {"inventory": {"entries": [{"id": f"{app.name}_api_{listed}", "v": "v1"}]}}})
            run([*kubectl, "patch", "kustomization", "api", "--subresource=status", "--type=merge", "-p", status])

    def start_flux(self, crds: str) -> None:
        run([*self.node.kubectl, "apply", "--server-side", "-f", "-"], crds)
        self.kubernetes.kubectl("wait", "--for=condition=Established", "crd", "--all")
        source = {"interval": "1m", "url": url_of(PROTECTED), "ref": {"branch": "main"}}
        for app in self.flux:
            spec = {"interval": "1m", "prune": True, "path": app.file.rpartition("/")[0], "targetNamespace": app.name}
            spec["sourceRef"] = {"kind": "GitRepository", "name": "deploy"}
            self.kubernetes.apply(
                [
                    custom_object("source.toolkit.fluxcd.io/v1", "GitRepository", app.name, "deploy", source),
                    custom_object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", app.name, "api", spec),
                ]
            )
        self.deliver()

    def start(self, flux_crds: str) -> None:
        for name, data in (("app:1", []), ("app:2", [Path(files.BUG)])):
            images.load_with_shell(self.node.socket, name, [], data)
        self.servers.start_gitea()
        self.create_repositories()
        self.kubernetes.apply([workloads.namespace(app.name) for app in self.apps])
        credentials = {"https_token_file": f"{self.mesh.folder}/forge.token", "https_ca_file": str(self.servers.ca)}
        settings: Json = {"repositories": [{"url": url_of(PROTECTED), **credentials}]}
        if self.argo_cd:
            self.servers.start_argo_cd()
            settings["repositories"].append({"url": url_of(OPEN), "merged_by": "picket", **credentials})
            token = {"token_file": f"{self.mesh.folder}/argocd.token", "ca_file": str(self.servers.ca)}
            settings["controller"] = {"kind": "argocd", "url": ARGO_CD, **token}
            applications = [app.application() for app in self.argo_cd if app.layout != "inline"]
            self.kubernetes.apply([*applications, files.application("argocd", PROTECTED, {"path": "apps"})])
        if self.flux:
            self.start_flux(flux_crds)
        wait_until(lambda: len(self.deployments()) == len(self.apps), 300, "the workloads to be deployed")
        if self.argo_cd:
            self.release(OPEN, [app for app in self.apps if app.name == "held-back"])
        self.mesh.write("gitops.yaml", settings)
        of_cluster = {"gitops_file": f"{self.mesh.folder}/gitops.yaml", "prometheus_url": ""}
        configured = [app.name for app in self.apps if app.fault == "settings"]
        self.mesh.configure(configured, of_cluster, timing={"warmup": "30s"})
        self.kubernetes.kubectl("apply", "-f", str(HERE.parent.parent / "deploy/kubernetes/changer.yaml"))
        self.mesh.start()
        # All faults are open at once.
        self.mesh.change_policy({}, {"max_fleet_restart_ratio": 0.25, "max_open_actions": 32, "breaker_failures": 50})

    def deployments(self) -> dict[str, Json]:
        found = self.kubernetes.get("/apis/apps/v1/deployments?fieldSelector=metadata.name=api")["items"]
        return {one["metadata"]["namespace"]: one for one in found}

    def entries_of(self, app: App) -> list[Json]:
        return [one for one in self.entries if f"/{app.name}/" in one["work"]["action"]["service"]]

    def answer_requests(self) -> None:
        """Merges and approves, as the person on call."""
        self.entries = self.mesh.entries()
        for app in self.apps:
            for entry in self.entries_of(app):
                reasons = [one["reason"] for one in entry["violations"]] + [(entry["outcome"] or {}).get("why", "")]
                self.say(app.name, f"{entry['id']} is {entry['state']}: {' '.join(reasons)}")
                if entry["state"] != "awaiting_approval":
                    continue
                if not self.say(app.name, f"{entry['id']} shows\n{entry['preview']['diff']}") or app.name in WAITING:
                    continue
                if request := entry["preview"]["request"]:
                    self.merge(request["number"])
                else:
                    self.mesh.picket("approve", entry["id"], "--json")

    def merge(self, number: int) -> None:
        # Gitea refuses while it checks for conflicts.
        path = f"/repos/ann/{PROTECTED}/pulls/{number}/merge"
        eventually(lambda: not self.servers.forge(path, "POST", {"Do": "squash"}), 90, f"the merge of request {number}")
        self.deliver()

    def shortfall(self, app: App, deployment: Json) -> str:
        container, entries = deployment["spec"]["template"]["spec"]["containers"][0], self.entries_of(app)
        is_raised, is_old = container["resources"]["limits"]["memory"] != "32Mi", container["image"] == "app:1"
        if words := WAITING.get(app.name):
            if is_raised or not is_old or any(one["claim"] for one in entries):
                raise Failure(f"{app.name} was changed")
            return "" if words in json.dumps(entries) else f"no entry says `{words}`"
        if not is_old or is_raised != (app.fault == "oom") or not workloads.is_rolled_out(deployment):
            return "it is not repaired"
        if app.fault == "settings":
            merged = [one["preview"]["request"] for one in entries if one["outcome"]]
            if [len(request["receipt"].get("steps", [])) for request in merged if request] != [2]:
                return "no single pull request has restored both objects"
        grades = [(one["outcome"] or {}).get("outcome") for one in entries]
        return "" if "recovered" in grades else "it has no good grade"

    def watch(self) -> dict[str, str]:
        staging, began, is_broken = self.render_staging(), time.time(), False
        releases = [app for app in self.apps if app.fault != "oom"]
        while True:
            self.mesh.check_processes()
            if not is_broken and time.time() - began > HEALTHY_S:
                is_broken = True
                (self.folder / "load" / "high").touch()
                if releases:
                    self.release(PROTECTED, releases)
                    self.deliver()
            self.answer_requests()
            self.journal.see_incidents(self.mesh.incidents(), time.time())
            deployments = self.deployments()
            results = {app.name: self.shortfall(app, deployments[app.name]) for app in self.apps}
            if not any(results.values()) or time.time() - began > LIMIT_S:
                break
            time.sleep(3)
        results["staging"] = "" if self.render_staging() == staging else "it renders differently"
        self.mesh.succeeds("doctor")
        listed = "no-access/api" in (self.mesh.folder / "doctor.log").read_text()
        results["doctor"] = "" if listed or not self.argo_cd else "it does not list no-access/api"
        self.mesh.picket("stop")
        pulls = f"/repos/ann/{PROTECTED}/pulls?state=open"
        wait_until(lambda: not self.servers.forge(pulls), 90, "STOP to close the pull requests")
        return results

    def run(self, flux_crds: str) -> bool:
        try:
            self.start(flux_crds)
            results = self.watch()
        except (*ERRORS, KeyboardInterrupt) as error:
            results = {"the run": describe(error) or "interrupted"}
        finally:
            self.mesh.stop()
            self.journal.save(self.entries)
            self.kubernetes.save_state(self.folder)
        self.kubernetes.kubectl("delete", "namespaces", "--wait=false", "--selector", workloads.LABEL)
        for name, why in results.items():
            self.journal.say(name, f"FAILED: {why}" if why else "passed")
        return not any(results.values())
