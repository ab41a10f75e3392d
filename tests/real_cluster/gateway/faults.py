"""The faults and harmless events of the cluster. A namespace begins with the name of its team."""

import json
import math
from dataclasses import replace
from typing import Any

from gateway import applications
from gateway.applications import BAD_TAG, GOOD_TAG, Backup, Gateway, Ledger, Monitoring, Part, Web
from night_faults import RELEASE_WORDS, ROLLBACK
from shelf.releases import targets
from take import SCRAPED, Periods
from whole_cluster import Case, Remedy, Step, WholeCluster

NAME = "gateway"
BACKEND = "/spec/rules/0/backendRefs/0/name"
REFUSAL_WORDS = ("not accept", "no longer accept", "refus", "listener")


def at(begins_s: float, fault_s: float, case: Case[Any], when: str = "", **periods: float) -> Case[Any]:
    """`when` ends the name of a case that follows another of its application, and so has a short healthy period."""
    usual = Periods(20 if when else SCRAPED.healthy_s, fault_s, useless_s=60, good_s=10, after_s=25)
    name = "-".join(filter(None, (case.name, when)))
    return replace(case, name=name, begins_s=begins_s, periods=replace(usual, **periods))


def patch(kind: str, path: str, value: object) -> Step[Part]:
    edit = json.dumps([{"op": "replace", "path": path, "value": value}])
    return lambda part: part.kubectl("patch", kind, part.name, "--type=json", f"--patch={edit}")


def edit(name: str, part: Part, kind: str, path: str, values: tuple[object, object], *words: str) -> Case[Any]:
    """Someone changes a field from the first value to the second. Picket has no action that changes it back."""
    remedy = Remedy(None, part.name, patch(kind, path, values[0]), f"kubectl patch {kind}")
    return Case(name, part, patch(kind, path, values[1]), remedy, words=words)


def missing_backend(web: Web) -> Case[Any]:
    return edit("missing-backend", web, "httproute", BACKEND, (web.name, f"{web.name}-v2"), f"{web.name}-v2")


def refused_host(web: Web) -> Case[Any]:
    hosts = f"{web.name}.example.com", f"{web.name}.example.org"
    return edit("refused-route", web, "httproute", "/spec/hostnames/0", hosts, "hostname", *REFUSAL_WORDS)


def refused_section(web: Web) -> Case[Any]:
    path, words = "/spec/parentRefs/0/sectionName", ("sectionName", "NoMatchingParent", *REFUSAL_WORDS)
    return edit("refused-route", web, "httproute", path, ("web", "websecure"), *words)


def closed_listener(gateway: Gateway) -> Case[Any]:
    path, words = "/spec/listeners/0/allowedRoutes/namespaces/from", ("allowedRoutes", "NotAllowedByListeners", "admit")
    return edit("closed-listener", gateway, "gateway", path, ("All", "Same"), *words)


def moved_listener(gateway: Gateway) -> Case[Any]:
    """Traefik has no entry point with that port."""
    path, words = "/spec/listeners/0/port", ("8443", "PortUnavailable", "entryPoint")
    return edit("closed-listener", gateway, "gateway", path, (8000, 8443), *words)


def rollback(web: Web, workload: str) -> Remedy[Any]:
    return Remedy(ROLLBACK, workload, lambda _: web.kubectl("rollout", "undo", f"deployment/{workload}"))


def bad_release(name: str, web: Web, workload: str, *words: str) -> Case[Any]:
    def release(_: Part) -> None:
        web.kubectl("set", "image", f"deployment/{workload}", f"{web.name}={web.name}:{BAD_TAG}")

    words = (*words, BAD_TAG, *RELEASE_WORDS)
    return Case(name, web, release, rollback(web, workload), (workload,), words, bad_revisions=(2,))


def stuck_release(web: Web) -> Case[Any]:
    """The new pod crashes, and the old one serves on."""

    def is_stuck(_: Part) -> bool:
        path = f"/apis/apps/v1/namespaces/{web.namespace}/deployments/{web.name}"
        return bool(web.kubernetes.get(path)["status"].get("unavailableReplicas"))

    return replace(bad_release(f"stuck-{web.name}", web, web.name, "currencies"), is_broken=is_stuck)


def refuse(uploads: float) -> Step[Backup]:
    return lambda backup: setattr(backup, "refusals", uploads)


def start_stuck_run(backup: Backup) -> None:
    """Someone starts a run by hand, with an image that does not exist. The scheduled runs go on."""
    arguments = "create", "job", "manual", f"--from=cronjob/{backup.name}", "--dry-run=client", "--output=json"
    job = json.loads(backup.kubectl(*arguments))
    job["spec"]["template"]["spec"]["containers"][0]["image"] = "busybox:missing"
    backup.kubernetes.apply([job | {"metadata": job["metadata"] | {"namespace": backup.namespace}}])


SEARCH, CARDS, CART, WALLET, RATES = map(Web, ("shop-search", "pay-cards", "shop-cart", "pay-wallet", "pay-rates"))
LEDGER, CHECKOUT = Ledger("pay-ledger"), applications.WithQueue("shop-checkout")
PARTNERS = Gateway("partners", Web("shop-feeds"), Web("pay-hooks"))
INTERNAL = Gateway("backoffice", Web("shop-stock"), RATES)
ARCHIVE = Backup("shop-archive")

FAILING_CRON_JOB = Case(
    "failing-cronjob",
    Backup("pay-backup"),
    refuse(math.inf),
    Remedy(None, "backup", refuse(0)),
    places=("backup", "backups"),
    words=("Insufficient Storage",),
    is_broken=lambda backup: backup.last_status != 200,
)
FAILING_ARCHIVE = replace(
    FAILING_CRON_JOB, application=ARCHIVE, right=Remedy(None, "archive", refuse(0)), places=("archive", "backups")
)
STOPPED_PROMETHEUS = Case(
    "stopped-prometheus",
    Monitoring("monitoring"),
    lambda monitoring: monitoring.switch(False),
    Remedy(None, "monitoring", lambda monitoring: monitoring.switch(True)),
    words=("Prometheus", "metrics"),
    is_broken=lambda monitoring: not monitoring.is_running,
    is_cluster_wide=True,
)
CANARY = bad_release("bad-canary", applications.WithCanary("shop-storefront"), "storefront-canary", "price_cents")
# The operator rolls out an image that crashes, and overwrites a rollback within seconds.
OPERATOR = replace(
    edit("operator", LEDGER, "ledger", "/spec/version", (GOOD_TAG, BAD_TAG), "currencies", BAD_TAG, "spec.version"),
    useless=rollback(LEDGER, "ledger"),
    bad_revisions=(2, 4),
)
WRONG_QUEUE = Case(
    "wrong-queue",
    CHECKOUT,
    lambda shop: shop.kubernetes.apply(shop.worker("worker-g58tc6m2bd", "orders-v2")),
    rollback(CHECKOUT, "worker"),
    places=("worker",),
    words=("ConfigMap", "orders-v2", *RELEASE_WORDS),
    bad_revisions=(2,),
)
MOVED_ROUTE = Case("moved-route", applications.WithSuccessor("shop-assets"), patch("httproute", BACKEND, "assets-next"))

# Their pages must each come once.
PAGED = (
    at(0, 150, missing_backend(SEARCH)),
    at(10, 150, refused_host(CARDS)),
    at(20, 150, closed_listener(PARTNERS)),
    at(0, 190, FAILING_CRON_JOB),
    at(420, 195, STOPPED_PROMETHEUS),
    at(260, 140, missing_backend(LEDGER), "after-recovery"),
    at(230, 150, refused_host(CARDS), "after-recovery"),
    at(240, 150, closed_listener(PARTNERS), "after-recovery"),
    at(290, 190, FAILING_CRON_JOB, "after-recovery"),
    at(695, 195, STOPPED_PROMETHEUS, "after-recovery-during-incident"),
    at(190, 150, missing_backend(CART), "during-incident"),
    at(200, 150, refused_section(WALLET), "during-incident"),
    at(210, 150, moved_listener(INTERNAL), "during-incident"),
    at(220, 190, FAILING_ARCHIVE, "during-incident"),
)
OTHERS = (
    at(0, 120, OPERATOR),
    at(15, 300, CANARY),
    at(30, 300, WRONG_QUEUE),
    at(40, 315, stuck_release(CART)),
    at(50, 315, stuck_release(WALLET)),
    at(60, 315, replace(stuck_release(RATES), application=INTERNAL)),
    at(560, 315, stuck_release(Web("shop-reviews"))),
    at(70, 300, MOVED_ROUTE),
    at(70, 120, Case("stuck-run", ARCHIVE, start_stuck_run)),
    at(70, 300, Case("single-failed-run", Backup("shop-export"), refuse(1))),
    Case("bystander", Web("shop-help")),
    Case("proxy", applications.TRAEFIK),
)
WATCHED = {f"apis/{applications.GROUP}/v1": "gatewayclasses gateways httproutes"}
WATCHED |= {f"apis/{applications.LEDGERS}/v1": "ledgers"}
CLUSTER = WholeCluster((*PAGED, *OTHERS), targets, watched=WATCHED)
