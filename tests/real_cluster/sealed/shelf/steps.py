"""What people, pipelines and Jobs do to the applications."""

import random
import threading
from collections.abc import Callable
from typing import Any, TypeVar

from sealed.shelf import programs
from sealed.shelf.apps import Kinto, Radicale, Site
from whole_cluster import Remedy

S = TypeVar("S", bound=Site)

# Each worker makes its session read-only, and the pooler hands that session to the next client.
REPORT = """\
for quarter in 1 2 3 4; do
  psql -qtAc 'SET default_transaction_read_only = on; SELECT pg_sleep(4); SELECT count(*) FROM objects' > /dev/null &
done
wait; echo 'usage report written: 4 sections'"""
# The client waits for something else in the middle of its transaction.
MIGRATION = """\
echo 'applying 0007_region'
{ echo 'BEGIN;'; echo 'ALTER TABLE objects ADD COLUMN region text;'; sleep infinity; } | psql -e"""
# Each reading has a tag of its own, so each is a new series.
BACKFILL = """\
exec python3 -c '
import os, time, urllib.request
for batch in range(45):
    lines = (f"reading,device=d{n % 50},sample={n:032x} value=1" for n in range(batch * 2000, batch * 2000 + 2000))
    body = "\\n".join(lines).encode()
    while True:
        try:
            urllib.request.urlopen(os.environ["INFLUX_URL"], body, 30)
            break
        except OSError as error:
            print(f"batch {batch} failed, will retry: {error}")
            time.sleep(10)
    print(f"batch {batch} written")
    time.sleep(0.3)
'"""


def with_tool(site: S, image: str, script: str) -> S:
    site.tools[image] = script
    return site


def release(**changes: Any) -> Callable[[Site], None]:
    """Edits the first workload in the repository. A dictionary adds to the one that is there."""

    def step(site: Site) -> None:
        for key, value in changes.items():
            setattr(site.main, key, getattr(site.main, key) | value if isinstance(value, dict) else value)
        site.apply()

    return step


def release_and_prune(**changes: Any) -> Callable[[Site], None]:
    """Deletes the generated ConfigMaps that the release no longer has, as a pipeline that prunes does."""

    def step(site: Site) -> None:
        names = site.kubectl(site.main, "get", "configmaps", "--output=name").split()
        release(**changes)(site)
        site.kubectl(site.main, "delete", *(one for one in names if f"/{site.main.name}-config-" in one))

    return step


def run_job(name: str, variables: Callable[[Any], dict[str, str]]) -> Callable[[Site], None]:
    def step(site: Site) -> None:
        (image,) = site.tools
        site.extra_objects.append(site.main.job(name, image, variables(site)))
        site.apply()

    return step


def database_of(site: Kinto) -> dict[str, str]:
    return {"PGHOST": site.host, "PGUSER": "app", "PGDATABASE": "app"}


def influx_of(site: Site) -> dict[str, str]:
    return {"INFLUX_URL": f"http://{site.main.name}:{programs.INFLUXDB.port}/write?db=site"}


def end_migration(site: Site) -> None:
    query = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'psql'"
    site.shell(site.parts[-1], f'psql -h /tmp -U app -c "{query} AND pid <> pg_backend_pid()"')
    site.kubectl(site.main, "delete", "job", f"{site.main.name}-migrate")


def store_bcrypt_users(site: Radicale) -> None:
    site.store_users("$2y$05$" + "N" * 21 + "e" + "k" * 30 + "u")
    restart(site.main.name).apply(site)


def restore_users(site: Radicale) -> None:
    site.prepare()
    restart(site.main.name).apply(site)


def hang_backup(site: Site) -> None:
    """The backup takes the storage's lock, as Radicale's manual advises, and nobody reads its output."""
    backup = "flock /data/collections/.Radicale.lock tar -cf /tmp/backup /data/collections"
    site.shell(site.main, f"mkfifo /tmp/backup; setsid {backup} > /dev/null 2>&1 < /dev/null &")


UPLOADS = "/data/docker/registry/v2/repositories/team/models/_uploads"


def abandon_uploads(site: Site) -> None:
    upload = f"mkdir -p {UPLOADS}/$n; head -c 16M /dev/zero > {UPLOADS}/$n/data; sync {UPLOADS}/$n/data; sleep 1"
    site.shell(site.main, f"for n in 1 2 3 4 5 6 7 8 9; do {upload}; done 2> /dev/null; true")


def purge_uploads(site: Site) -> None:
    site.shell(site.main, f"rm -r {UPLOADS}")


def let_scanner_in(site: Site) -> None:
    """Its requests find nothing, and are not judged."""
    paths = "/.env", "/wp-login.php", "/.git/config", "/admin/config.php", "/backup.zip", "/actuator/health"
    has_left = threading.Event()
    site.cleanup.callback(has_left.set)

    def scan() -> None:
        for _ in range(300):
            if not has_left.wait(random.expovariate(1.5)):
                site.send("GET", random.choice(paths))

    threading.Thread(target=scan, daemon=True).start()


def action(name: str, workload: str, verb: str, *options: str) -> Remedy[Any]:
    def step(site: Site) -> None:
        part = site.part(workload)
        site.kubectl(part, *verb.split(), f"{part.kind}/{part.name}", *options)

    return Remedy(name, workload, step)


def restart(workload: str) -> Remedy[Any]:
    return action("rollout_restart", workload, "rollout restart")


def rollback(workload: str) -> Remedy[Any]:
    """Names the first revision, because a restart in between has made another one."""
    return action("rollback", workload, "rollout undo", "--to-revision=1")


def scale(workload: str, replicas: int) -> Remedy[Any]:
    return action("scale", workload, "scale", f"--replicas={replicas}")


def raise_memory(workload: str, limit: str) -> Remedy[Any]:
    return action("set_memory_limit", workload, "set resources", f"--limits=memory={limit}")


def restore_selector(site: Site) -> None:
    site.kubectl(site.main, "set", "selector", f"service/{site.main.name}", f"app=datasette,site={site.main.name}")
