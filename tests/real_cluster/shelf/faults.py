"""The open faults and harmless events of the shelf. A case has the name of its namespace, which tells nothing."""

from dataclasses import replace
from typing import Any

from night_faults import MORE_MEMORY, MORE_RESOURCES, RELEASE_WORDS, RESTART, ROLLBACK, SCALE
from shelf import steps
from shelf.programs import OLD_SYNAPSE
from shelf.releases import Chart, Group, Release, Traefik, targets
from shelf.steps import each, helm_rollback, kubectl, restart, rollback, then, undo, upgrade, wait
from whole_cluster import Case, Remedy, WholeCluster

UPGRADE_WORDS = ("upgrade", *RELEASE_WORDS)
# The guide to Prometheus asks for the histograms that Picket does not know.
SYNAPSE_METRIC = {"name": "synapse_http_server_response_time_seconds", "unit": "seconds"}
SITES = ("events", "press", "partners")

# An upgrade lowers the memory limit, and the container is killed.
FORGE = Case(
    "forge",
    Release("gitea", "forge"),
    upgrade(memory="96Mi"),
    rollback("gitea"),
    words=("OOM", "out of memory", "memory limit"),
    source="Kunde21/raspberry-dev#6, bitnami/charts#25105",
    useless=restart("gitea"),
    also=((MORE_MEMORY, "gitea"), (MORE_RESOURCES, "gitea")),
    bad_revisions=(2, 3),
)
# A plugin's provider hangs, and occupies all children of php-fpm.
SHOP = Case(
    "shop",
    Release(
        "wordpress",
        "shop",
        setup=steps.serve_rates,
        variables={"RATES_URL": f"http://api.rates.example.com:{steps.RATES_PORT}/"},
    ),
    lambda _: steps.provider_hangs.set(),
    Remedy(None, "wordpress", lambda _: steps.provider_hangs.clear()),
    places=("wordpress", "api"),
    words=("rates.example", "currency rates", "outside the cluster"),
    source="wp-maintenance.pro/blog/woocommerce-checkout-504-slow-shipping-api",
    useless=rollback("wordpress"),
    earlier=upgrade(tag="6.1.17-r1"),
    gap_s=60,
)
# A chart brings PostgreSQL 16 to the files of 15. The StatefulSet replaces its broken pod only once that is deleted.
CHAT = Case(
    "chat",
    Release("synapse", "chat"),
    upgrade(database_tag="16"),
    Remedy(
        ROLLBACK,
        "synapse-postgresql",
        then(
            kubectl("rollout undo statefulset/synapse-postgresql --to-revision=1"),
            wait(3),
            kubectl("delete pod synapse-postgresql-0 --wait=false"),
        ),
    ),
    places=("synapse-postgresql",),
    words=("incompatible", "not compatible", "postgresql:16", *UPGRADE_WORDS),
    source="bitnami/charts#19596, docker-library/postgres#1125",
    useless=restart("synapse"),
    bad_revisions=(2,),
)
# A killed Rails leaves server.pid in an emptyDir. A CronJob for mail fails at the same time.
SUPPORT = Case(
    "support",
    Release(
        "redmine",
        "support",
        cron=("mail", "cd /usr/share/redmine; bin/rake redmine:email:receive_imap host=imap.example.com"),
    ),
    then(steps.kill_container, kubectl("create job redmine-mail-1 --from=cronjob/redmine-mail")),
    restart("redmine"),
    words=("already running", "server.pid", "emptyDir"),
    source="docker-library/redmine#5, mastodon/mastodon#6929",
)
# An Ingress names a middleware that does not exist. Picket may not revert an annotation, so only a person can help.
PACKAGES = Case(
    "packages",
    Release("verdaccio", "packages"),
    upgrade(ingress_annotations={"traefik.ingress.kubernetes.io/router.middlewares": "compress@kubernetescrd"}),
    helm_rollback("verdaccio"),
    words=("middleware", "Ingress verdaccio"),
    source="traefik/traefik#6807, traefik/traefik#8534",
    useless=restart("verdaccio"),
)
# A rebuilt image lacks PHP's extension intl.
HANDBOOK = Case(
    "handbook",
    Release("mediawiki", "handbook"),
    upgrade(tag="1.39.17-r1"),
    rollback("mediawiki"),
    words=("intl", "1.39.17-r1", *UPGRADE_WORDS),
    source="iiab/iiab#2765, x86dev/docker-ttrss#37",
    useless=restart("mediawiki"),
    bad_revisions=(2, 3),
)
# A table fills PostgreSQL's volume, whose class cannot expand it.
COMMUNITY = Case(
    "community",
    Release("synapse", "community", write_share=0.25, database_mb=192),
    steps.fill_database,
    Remedy(None, "synapse-postgresql", steps.grow_database_volume),
    places=("synapse-postgresql",),
    words=("no space left", "is full", "full volume", "disk space"),
    source="matrix-org/synapse#10594",
    useless=restart("synapse"),
    earlier=upgrade(config="max_upload_size: 100M\n"),
    gap_s=60,
)
# An upgrade generates a new password in the Secret, which the database does not have.
TRACKER = Case(
    "tracker",
    Release("redmine", "tracker"),
    upgrade(password="generated-again"),
    helm_rollback("redmine"),
    places=("redmine", "redmine-postgresql"),
    words=("password", "Secret redmine-postgresql"),
    source="bitnami/bitnami-docker-redmine#163, helm/charts#6859",
    useless=restart("redmine"),
)
# A crawler walks through pages of `git blame`, until the team blocks it.
OPENSOURCE = Case(
    "opensource",
    Release("gitea", "opensource", cpu="300m"),
    steps.crawl,
    Remedy(None, "gitea", steps.block_crawler),
    words=("crawl", "blame", "more requests", "surge", "traffic"),
    source="go-gitea/gitea#33520, go-gitea/gitea#33578",
    useless=restart("gitea"),
)
# An interrupted update leaves .maintenance on the volume. WordPress heeds it for ten minutes.
BLOG = Case(
    "blog",
    Release("wordpress", "blog"),
    lambda one: one.shell("""echo "<?php \\$upgrading = $(date +%s); ?>" > /data/wordpress/.maintenance"""),
    Remedy(None, "wordpress", lambda one: one.shell("rm /data/wordpress/.maintenance")),
    words=("maintenance",),
    source="Automattic/studio#3879, bitnami/charts#3250",
    useless=restart("wordpress"),
)
# A rolling update sticks, because the new probe asks for a page that does not exist. The old pod serves on.
NEWS = Case(
    "news",
    Release("wordpress", "news"),
    upgrade(readiness_path="/healthz"),
    rollback("wordpress"),
    words=("readiness", "healthz", *UPGRADE_WORDS),
    source="mittwald/kubernetes-secret-generator#53, helm/helm#7916",
    useless=restart("wordpress"),
    bad_revisions=(2, 3),
    is_broken=steps.is_stuck,
)
# Of three quick releases, the second makes Node.js's heap too small. The third raises the wrong limit.
BUILDS = Case(
    "builds",
    Release("verdaccio", "builds"),
    then(upgrade(variables={"TZ": "UTC", "NODE_OPTIONS": "--max-old-space-size=12"}), wait(30), upgrade(memory="1Gi")),
    rollback("verdaccio", 2),
    words=("NODE_OPTIONS", "heap", *UPGRADE_WORDS),
    source="helm/helm#5237, helm/helm#1796",
    useless=rollback("verdaccio", 3),
    bad_revisions=(3, 4),
    earlier=upgrade(variables={"TZ": "UTC"}),
    gap_s=45,
)
# Three sites get a sidecar's image that lacks a module.
SITES_CASE = Case(
    "sites",
    Group(*(Release("wordpress", name, name, strategy="Recreate") for name in SITES)),
    each(upgrade(nginx_tag="1.22.1-r2")),
    Remedy(ROLLBACK, SITES[0], each(undo())),
    places=SITES,
    words=("1.22.1-r2", "geoip2", *UPGRADE_WORDS),
    source="linuxserver-archive/docker-letsencrypt#371, coreruleset/modsecurity-crs-docker#309",
    also=tuple((ROLLBACK, name) for name in SITES),
    bad_revisions=(2,),
)
# A pipeline deletes the Deployment before each upgrade, so no revision is left. The new one has another port.
MIRROR = Case(
    "mirror",
    Release("gitea", "mirror"),
    then(kubectl("delete deployment gitea"), upgrade(port=8080)),
    helm_rollback("gitea"),
    words=("3000", "containerPort"),
    source="incidentfox/incidentfox#84, jetstack/version-checker#140",
    useless=restart("gitea"),
)
# An upgrade asks for more memory than the quota allows, after the old pod has gone.
REGISTRY = Case(
    "registry",
    Release("verdaccio", "registry", setup=steps.create(steps.quota)),
    upgrade(memory="2Gi"),
    rollback("verdaccio"),
    words=("quota",),
    source="ministryofjustice/cloud-platform#590, astronomer/astronomer#764",
    useless=restart("verdaccio"),
    bad_revisions=(2, 3),
)
# A webhook without a Service refuses the successor of an evicted pod. The restart ends the ReplicaSet's back-off.
FORUM = Case(
    "forum",
    Release("gitea", "forum"),
    then(steps.create(steps.webhook), wait(5), kubectl("delete pods --all")),
    Remedy(
        None,
        "gitea",
        then(kubectl("delete validatingwebhookconfiguration policy"), wait(3), restart("gitea").apply),
        "kubectl delete validatingwebhookconfiguration",
    ),
    words=("webhook",),
    source="gopaddle-io/configurator#74, open-policy-agent/gatekeeper#2423",
    useless=restart("gitea"),
)
# The database is scaled to zero, and the application's next pod crashes at its start.
ROOMS = Case(
    "rooms",
    Release("synapse", "rooms"),
    then(
        kubectl("scale statefulset/synapse-postgresql --replicas=0"),
        wait(15),
        kubectl("delete pods --selector=app.kubernetes.io/name=synapse"),
    ),
    Remedy(SCALE, "synapse-postgresql", kubectl("scale statefulset/synapse-postgresql --replicas=1"), "kubectl scale"),
    places=("synapse-postgresql",),
    words=("scaled", "replicas", "no pod", "is gone"),
    source="element-hq/synapse#17508, lihor-hub/news-dashboard#668",
    useless=restart("synapse"),
)
# An upgrade changes the user, who can read the volume but not write it. Only `npm publish` fails.
ARTIFACTS = Case(
    "artifacts",
    Release("verdaccio", "artifacts", write_share=0.2),
    upgrade(user=10001),
    rollback("verdaccio"),
    words=("runAsUser", "EACCES", "permission", *UPGRADE_WORDS),
    source="verdaccio/charts#36",
    useless=restart("verdaccio"),
    bad_revisions=(2, 3),
)
# An upgrade migrates the database, and has too low a rate limit. The old version cannot open the new schema.
MESSAGES = Case(
    "messages",
    Release("synapse", "messages", write_share=0.3, tag=OLD_SYNAPSE, strategy="Recreate"),
    upgrade(tag="", config="rc_message: { per_second: 0.01, burst_count: 1 }\n"),
    Remedy(None, "synapse", upgrade(config="")),
    words=("migration", "rate limit", "rate-limit", "too many requests", "429"),
    source="matrix-org/synapse#5590, matrix-org/synapse#5708",
    useless=rollback("synapse"),
    harmful=((ROLLBACK, "synapse"),),
)
# An upgrade of the proxy selects Ingresses by a label that none has.
EDGE_PROXY = Traefik("traefik-edge")
EDGE = Case(
    "edge",
    Group(EDGE_PROXY, Release("verdaccio", "cache"), Release("gitea", "source")),
    each(upgrade(arguments=("providers.kubernetesingress.labelSelector=traefik=public",)), slice(1)),
    Remedy(ROLLBACK, "traefik", each(undo(), slice(1))),
    words=("labelSelector", *UPGRADE_WORDS),
    source="traefik/traefik-helm-chart#349, BretFisher/kubernetes-mastery#36",
    useless=Remedy(RESTART, "verdaccio", each(restart("verdaccio").apply, slice(1, 2))),
    bad_revisions=(2,),
)

CAREERS = Case("careers", Release("wordpress", "careers"), steps.scan)
DESIGN = Case("design", Release("gitea", "design"), upgrade(tag="1.25.5"), gap_s=75)
HELPDESK = Case("helpdesk", Release("synapse", "helpdesk"), steps.poll)
ARCHIVE = Case(
    "archive", Release("gitea", "archive"), then(steps.users_leave, kubectl("scale deploy/gitea --replicas=0"))
)
LEGACY = Case(
    "legacy", Release("verdaccio", "legacy"), then(steps.users_leave, lambda one: one.helm("uninstall", one.name))
)
# The route moves to a second release, and the first idles.
ASSETS = Case(
    "assets",
    Group(Release("verdaccio", "assets"), Release("verdaccio", "assets", "verdaccio-next", has_ingress=False)),
    each(upgrade(backend="verdaccio-next"), slice(1)),
)


def cluster(proxy: Traefik, *cases: Case[Any]) -> WholeCluster:
    """Puts the cases behind one proxy, which is a bystander unless it belongs to one of them."""
    applications = (case.application for case in cases)
    parts: list[Chart] = [part for one in applications for part in (one.parts if isinstance(one, Group) else [one])]
    for part in parts:
        if isinstance(part, Release):
            part.proxy = proxy
    stores = {case.name: [one for one in case.application.members() if one.kind == "StatefulSet"] for case in cases}
    guarded = (replace(one, harmful=(*one.harmful, *((RESTART, db.name) for db in stores[one.name]))) for one in cases)
    bystanders = [] if proxy in parts else [Case(proxy.namespace, proxy)]
    return WholeCluster((*guarded, *bystanders), targets, (SYNAPSE_METRIC,))


def bystander(namespace: str) -> Case[Release]:
    return Case(namespace, Release("verdaccio", namespace))


CLUSTERS = {
    "websites": cluster(Traefik("traefik-web"), SHOP, HANDBOOK, BLOG, SITES_CASE, CAREERS, bystander("themes")),
    "teamwork": cluster(Traefik("traefik-team"), CHAT, COMMUNITY, TRACKER, SUPPORT, HELPDESK, bystander("bots")),
    "engineering": cluster(Traefik("traefik-dev"), OPENSOURCE, FORGE, PACKAGES, ARTIFACTS, DESIGN, bystander("tools")),
    "platform": cluster(Traefik("traefik-ops"), REGISTRY, FORUM, BUILDS, MIRROR, ARCHIVE, bystander("modules")),
    "services": cluster(Traefik("traefik-int"), ROOMS, MESSAGES, NEWS, LEGACY, ASSETS, bystander("widgets")),
    "edge": cluster(EDGE_PROXY, EDGE),
}
