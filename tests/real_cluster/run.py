"""Tests Picket on real pods (README.md). PICKET_BINARY names the program to test."""

import argparse
import contextlib
import json
import os
import resource
import runpy
import shutil
import signal
import sys
import time
from pathlib import Path

import backends
import changes
import gateway.faults
import gateway.live
import gitops
import images
import installation
import kept_data
import night
import night_cluster
import night_faults
import ordinary
import passwords
import recorded_faults
import rightsizing
import rollback_order
import secops
import shelf.live
import spare_nodes
import three_teams.cases
import three_teams.live
import tuning
import workloads
from faults import FAULTS, Fault
from mesh import START_TIMEOUT_S, Mesh
from node import (
    CACHE,
    ERRORS,
    HERE,
    Failure,
    Node,
    add_number_option,
    describe,
    install_sdk,
    require_programs,
    try_lock,
)
from report import report
from scenarios import SCENARIOS, Scenario
from trial import Journal, Kubernetes, Trial, requests_csv
from workloads import Json

POLL_INTERVAL_S = 2
# A baseline needs twelve intervals between reports, and SDKs report every minute. A rollback without approval needs
# less: ten minutes of ready pods.
WARM_UP_S = 810
# A scenario without telemetry only needs the observer to have read the cluster.
SHORT_WARM_UP_S = 45
STAGGER_S = 20
UNREADABLE_S_MAX = 60


class Run:
    def __init__(self, node: Node, binary: Path, scenarios: list[Scenario], options: argparse.Namespace) -> None:
        self.folder: Path = options.output
        self.warm_up_s, self.stagger_s = options.warm_up, options.stagger or STAGGER_S
        self.journal = Journal(self.folder)
        self.say = self.journal.say
        self.kubernetes, self.mesh = Kubernetes(node), Mesh(node, binary, self.folder / "mesh")
        self.trials = [Trial(scenario, self.kubernetes, self.mesh, self.say) for scenario in scenarios]
        self.entries: list[Json] = []

    def delete_namespaces(self) -> None:
        self.kubernetes.kubectl("delete", "namespaces", "--selector", workloads.LABEL)

    def start(self) -> None:
        self.delete_namespaces()
        self.mesh.configure()
        self.mesh.start_prometheus()
        broken = [workloads.namespace(workloads.BROKEN_NAMESPACE), *workloads.broken_deployments()]
        self.kubernetes.apply(broken + [one for trial in self.trials for one in trial.objects()])
        self.say("", "the pods are starting")
        self.mesh.start()
        self.say("", f"the mesh is running; the faults begin after a warm-up of {self.warm_up_s:.0f} s")

    def look(self) -> None:
        deployments = self.kubernetes.get("/apis/apps/v1/deployments?resourceVersion=0")["items"]
        self.entries, records, now = self.mesh.entries(), self.mesh.incidents(), time.time()
        self.journal.see_incidents(records, now)
        for trial in self.trials:
            trial.see_deployments(deployments, now)
            trial.see_incidents(records, now)
            trial.see_entries(self.entries)
            trial.judge(now)
        while not self.mesh.pages.empty():
            page = self.mesh.pages.get()
            self.journal.append("pages.jsonl", json.dumps({"seen_at": now, **page}))
            owners = (one for text in (page["key"], page["text"]) for one in self.trials if one.owns(text))
            if owner := next(owners, None):
                owner.see_page(page)
            else:
                self.say("", f"page: {page['text']}")

    def begin_next_fault(self, watched_since: float) -> None:
        now = time.time()
        if any(now - trial.record.fault_at < self.stagger_s for trial in self.trials if trial.has_begun):
            return
        for trial in self.trials:
            if trial.ready_at is None:
                if now - watched_since > START_TIMEOUT_S:
                    raise Failure(f"the pods of {trial.name} did not become ready; see pods.txt")
            elif not trial.has_begun:
                warm_up_s = self.warm_up_s if trial.scenario.api else SHORT_WARM_UP_S
                if now - trial.ready_at >= warm_up_s:
                    trial.begin_fault()
                    return

    def watch(self) -> None:
        watched_since = read_at = time.time()
        while not all(trial.decision for trial in self.trials):
            self.mesh.check_processes()
            try:
                self.look()
                read_at = time.time()
            except ERRORS as error:
                if time.time() - read_at > UNREADABLE_S_MAX:
                    raise
                self.say("", f"trying again: {describe(error)}")
            self.begin_next_fault(watched_since)
            time.sleep(POLL_INTERVAL_S)

    def save(self) -> None:
        self.journal.save(self.entries)
        for trial in self.trials:
            (self.folder / f"requests-{trial.name}.csv").write_text(requests_csv(trial.record))
        self.kubernetes.save_state(self.folder)

    def run(self) -> bool:
        try:
            self.start()
            self.watch()
        except KeyboardInterrupt:
            self.say("", "interrupted")
        except ERRORS as error:
            self.say("", f"the run cannot go on: {describe(error)}")
        finally:
            self.mesh.stop()
            self.save()
        return report([trial.result() for trial in self.trials], self.folder / "results.json")


def parse_options() -> tuple[list[Scenario], argparse.Namespace]:
    names = [*installation.TESTS, rightsizing.NAME, *secops.TESTS, changes.NAME, ordinary.NAME, *gitops.TESTS]
    names += [passwords.NAME] + [scenario.name for scenario in SCENARIOS] + [night.NAME, *night.VARIANTS]
    names += [
        kept_data.NAME,
        rollback_order.NAME,
        spare_nodes.NAME,
        shelf.live.NAME,
        gateway.faults.NAME,
        backends.NAME,
        tuning.NAME,
        three_teams.cases.NAME,
    ]
    parser = argparse.ArgumentParser(description=__doc__)
    choices = f"{', '.join(names)}, or single faults of `{changes.NAME}` and `{night.NAME}`"
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"tests to run (default: all): {choices}")
    add_number_option(parser)
    parser.add_argument("--output", type=Path, help="new folder for logs and results (default: one in the cache)")
    parser.add_argument("--warm-up", type=float, default=WARM_UP_S, metavar="SECONDS", help="time before the faults")
    parser.add_argument("--stagger", type=float, metavar="SECONDS", help="time between two faults")
    parser.add_argument("--hour", type=float, default=3600, metavar="SECONDS", help=f"length of `{ordinary.NAME}`")
    parser.add_argument(
        "--soak-minutes", type=int, choices=range(1, 31), default=30, metavar="1..30", help="length of `soak`"
    )
    parser.add_argument("--seed", type=int, default=1, help="chooses the faults of `soak`, and their order")
    parser.add_argument(
        "--faults", type=Path, metavar="FILE", help="Python file whose FAULTS replace those of `changes` or `night`"
    )
    parser.add_argument("--only", nargs="+", metavar="CASE", help="run only these events of a whole cluster")
    parser.add_argument("--check", action="store_true", help="only check the arguments and the machine")
    parser.add_argument("--pause", action="store_true", help="keep a failed installation running until Ctrl-C")
    parser.add_argument("--keep", action="store_true", help="keep `night` running afterwards, to repeat its faults")
    parser.add_argument("--needs-image", action="store_true", help="only exit with 0 if a test needs PICKET_IMAGE")
    parser.add_argument("--needs-browser", action="store_true", help="only exit with 0 if a test needs Chromium")
    options = parser.parse_intermixed_args()
    given = runpy.run_path(str(options.faults))["FAULTS"] if options.faults else (*FAULTS, *night_faults.FAULTS)
    faults = {fault.name: fault for fault in given if isinstance(fault, Fault)}
    nightly = {fault.name: fault for fault in given if isinstance(fault, night_faults.Fault)}
    nightly = {fault.name: fault for fault in recorded_faults.FAULTS if fault.name in options.names} | nightly
    for name in set(options.names) - {*names, *faults, *nightly}:
        parser.error(f"there is no test {name}; choose from {', '.join([*names, *faults, *nightly])}")
    options.night_faults = [nightly[name] for name in nightly if name in options.names] or list(nightly.values())
    variants = [name for name in night.VARIANTS if {name, night.NAME} & set(options.names or names)]
    if variants and options.names and not nightly:
        parser.error(f"{options.faults} has no fault of `{night.NAME}`")
    options.nights = (variants or night.VARIANTS) if nightly and (variants or nightly.keys() & options.names) else []
    options.chosen_faults = [faults[name] for name in faults if {name, changes.NAME} & set(options.names or names)]
    options.ordinary = ordinary.NAME in (options.names or names)
    options.output = (options.output or CACHE / "runs" / time.strftime(f"%Y%m%d-%H%M%S-{options.number}")).resolve()
    if options.output.exists():
        parser.error(f"{options.output} exists; name a new folder")
    options.installations = [name for name in installation.TESTS if name in (options.names or names)]
    if not options.names and "PICKET_EARLIER_RELEASE" not in os.environ:
        options.installations.remove("upgrade")
    options.rightsizing = rightsizing.NAME in (options.names or names)
    options.kept_data = kept_data.NAME in (options.names or names)
    options.rollback_order = rollback_order.NAME in (options.names or names)
    options.spare_nodes = spare_nodes.NAME in (options.names or names)
    options.tuning = tuning.NAME in (options.names or names)
    options.three_teams = three_teams.cases.choose(options.only) * (three_teams.cases.NAME in (options.names or names))
    cases = [case.name for case in three_teams.cases.CASES]
    if options.names == [three_teams.cases.NAME] and not set(options.only or ()) <= set(cases):
        parser.error(f"--only takes these cases: {', '.join(cases)}")
    options.passwords = passwords.NAME in (options.names or names)
    # It builds 3 GB of programs first, so it runs only by name.
    options.shelf = shelf.live.NAME in options.names
    # The CRDs that it installs first would clash with the stand-in of `changes`, so it too runs only by name.
    options.gateway = gateway.faults.NAME in options.names
    options.backends = backends.NAME in (options.names or names)
    options.gitops = [name for name in gitops.TESTS if name in (options.names or names)]
    options.secops = [name for name in secops.TESTS if name in (options.names or names)]
    return [scenario for scenario in SCENARIOS if scenario.name in (options.names or names)], options


def main() -> bool:
    scenarios, options = parse_options()
    if options.needs_image:
        return bool(options.installations) and "PICKET_RELEASE" not in os.environ
    if options.needs_browser:
        return bool({"steering", "suggestions", "model"} & set(options.installations))
    node = Node(options.number)
    node.check()
    if options.check:
        return True
    binary = shutil.which(os.environ.get("PICKET_BINARY", ""))
    if not binary:
        raise Failure("set PICKET_BINARY to the path of a `picket` program, or run `cargo xtask test --real-cluster`")
    require_programs({"prometheus": "prometheus", "promtool": "prometheus", "nats-server": "nats-server"})
    lock = try_lock(node.folder.with_suffix(".run.lock"))
    if not lock:
        raise Failure(f"another run uses cluster {node.number}; choose another --number")
    sdk = install_sdk()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    options.output.mkdir(parents=True)
    print(f"the logs of this run are in {options.output}", flush=True)
    with lock, contextlib.ExitStack() as cleanup:
        # With a copy, a build during the run cannot change the program under test.
        copy = Path(shutil.copy(binary, options.output / "picket"))
        cleanup.callback(copy.unlink)
        has_passed = not options.installations or installation.run_tests(options, copy, sdk)
        has_changes = options.chosen_faults or options.ordinary
        has_own_mesh = options.rightsizing or options.secops or options.passwords or options.gitops or options.nights
        has_own_mesh = has_own_mesh or options.kept_data or options.rollback_order or options.backends or options.tuning
        has_own_mesh = has_own_mesh or options.three_teams
        if not (scenarios or has_changes or has_own_mesh or options.spare_nodes or options.shelf or options.gateway):
            return has_passed
        flux_crds = gitops.install(options.gitops)
        was_running = node.is_running()
        if not was_running:
            cleanup.enter_context(node.started())
        images.load_python(node.socket, workloads.IMAGE, HERE / "service.py", sdk)
        if options.nights:
            night_cluster.load_images(node, options.night_faults, sdk)
        if options.rollback_order:
            night_cluster.load_images(node, rollback_order.FAULTS, sdk)
        if options.three_teams:
            night_cluster.load_images(node, [case.fault for case in options.three_teams], sdk)
        if options.shelf:
            resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
            shelf.live.load_images(node)
        if options.gateway:
            gateway.live.load_images(node)
        if options.backends:
            backends.load_images(node)
        node.enter_network()
        # A load generator that waits for the CPU would count the wait as latency.
        with contextlib.suppress(PermissionError):
            os.nice(-10)
        # The scenarios have incidents at all times, during which the FinOps agent waits.
        if options.rightsizing:
            has_passed = rightsizing.run_test(node, copy, options.output) and has_passed
        if options.kept_data:
            has_passed = kept_data.run_test(node, copy, options.output) and has_passed
        if options.spare_nodes:
            has_passed = spare_nodes.run_test(node, copy, options.output) and has_passed
        if options.secops:
            has_passed = secops.run_tests(options.secops, node, copy, options.output) and has_passed
        if options.passwords:
            has_passed = passwords.run_test(node, copy, options.output) and has_passed
        if options.tuning:
            has_passed = tuning.run_test(node, copy, options.output) and has_passed
        if options.gitops:
            has_passed = gitops.Run(options.gitops, node, copy, options.output).run(flux_crds) and has_passed
        if options.rollback_order:
            has_passed = rollback_order.Run(node, copy, options.output).run() and has_passed
        for variant in options.nights:
            has_passed = night.Run(variant, node, copy, options).run() and has_passed
        if options.three_teams:
            has_passed = three_teams.live.Run(node, copy, options.three_teams, options.output).run() and has_passed
        if options.backends:
            has_passed = backends.Run(node, copy, options).run() and has_passed
        if options.shelf:
            has_passed = shelf.live.Run(node, copy, options).run() and has_passed
        if options.gateway:
            has_passed = gateway.live.Run(node, copy, options).run() and has_passed
        if has_changes:
            changed = changes.Run(node, copy, options)
            has_passed = changed.run() and has_passed
            if was_running or scenarios:
                changed.clear()
        if not scenarios:
            return has_passed
        run = Run(node, copy, scenarios, options)
        if was_running:
            cleanup.callback(run.delete_namespaces)
        return run.run() and has_passed


if __name__ == "__main__":
    try:
        sys.exit(0 if main() else 1)
    except ERRORS as error:
        sys.exit(describe(error))
    except KeyboardInterrupt:
        sys.exit("interrupted")
