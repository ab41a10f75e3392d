"""Installs each program and gives it some content. root.sh runs this inside the images' files, without a network.

/seed/APPLICATION/PART becomes the volume of that part, and /seed/APPLICATION.json has what users need, such as tokens.
"""

import base64
import contextlib
import hashlib
import hmac
import json
import os
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from shelf.programs import OLD_SYNAPSE, PASSWORD, PROGRAMS, VARIABLES, script_of

Json = dict[str, Any]
PSQL = "psql -h /tmp -U postgres"
MARIADB = "mariadb -uroot -h127.0.0.1"


def sh(script: str, stdin: str | None = None) -> str:
    done = subprocess.run(["sh", "-ec", script], check=True, input=stdin, stdout=subprocess.PIPE, text=True)
    return done.stdout.strip()


def ask(port: int, path: str, body: Json | None = None, method: str | None = None, token: str = "") -> Any:
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    data = json.dumps(body).encode() if body else None
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers, method=method)
    return json.load(urllib.request.urlopen(request, timeout=300))


def wait_for(script: str, server: int = 1) -> None:
    sh(f"for _ in $(seq 600); do {script} >/dev/null 2>&1 && exit; [ -d /proc/{server}/fd ]; sleep 1; done; false")


@contextlib.contextmanager
def running(name: str, is_ready: str, tag: str = "") -> Iterator[None]:
    with subprocess.Popen(["sh", "-c", script_of(f"{name}:{tag or PROGRAMS[name].tag}")], stdout=sys.stderr) as server:
        try:
            wait_for(is_ready, server.pid)
            yield
        finally:
            server.terminate()


@contextlib.contextmanager
def postgresql(name: str) -> Iterator[None]:
    sh("""initdb -N -U postgres --locale=C -E UTF8 /data/pg; cd /data/pg
        echo 'host all all all scram-sha-256' >> pg_hba.conf
        printf "listen_addresses = '*'\\nunix_socket_directories = '/tmp'\\njit = off\\n" >> postgresql.conf""")
    with running("postgresql", "pg_isready -h /tmp"):
        sh(PSQL, f"create role {name} login password '{PASSWORD}'; create database {name} owner {name}")
        yield
    sh("mkdir /seed/new/postgresql; mv /data/pg /seed/new/postgresql")


@contextlib.contextmanager
def mariadb(name: str) -> Iterator[None]:
    sh("mariadb-install-db --defaults-file=/config/my.cnf --auth-root-authentication-method=normal --skip-test-db")
    with running("mariadb", "mariadb-admin status -uroot -h127.0.0.1"):
        sh(MARIADB, f"create database {name}; grant all on {name}.* to {name}@'%' identified by '{PASSWORD}'")
        yield
    sh("mkdir /seed/new/mariadb; mv /data/mysql /seed/new/mariadb")


def wordpress() -> Json:
    sh("""cd /data; cp -rL /usr/share/wordpress . 2>/dev/null || true; cd wordpress; mkdir -p wp-content/mu-plugins
        cp /config/site-plugin.php wp-content/mu-plugins; echo "<?php require '/config/wp-config.php';" > wp-config.php
        """)
    install = """<?php define('WP_INSTALLING', true); function wp_new_blog_notification() {}
        require '/data/wordpress/wp-load.php'; require ABSPATH . 'wp-admin/includes/upgrade.php';
        wp_install('Site', 'admin', 'admin@example.com', true);
        update_option('moderation_notify', 0); update_option('permalink_structure', '');
        foreach (range(10, 40) as $n) wp_insert_post(['import_id' => $n, 'post_author' => 1, 'post_status' => 'publish',
            'post_title' => "Post number $n", 'post_content' => str_repeat("<p>Words about number $n.</p>", 20)]);"""
    with mariadb("wordpress"):
        sh("php", install)
    return {}


def mediawiki() -> Json:
    with mariadb("mediawiki"):
        sh(f"""mkdir /data/cache /data/images; cd /usr/share/mediawiki/maintenance
            MW_CONFIG_FILE=/tmp/none php install.php --confpath /tmp --dbserver 127.0.0.1 --dbname mediawiki \\
                --dbuser mediawiki --dbpass {PASSWORD} --pass {PASSWORD} --server http://localhost Wiki admin
            php rebuildLocalisationCache.php --lang en
            for n in $(seq 20); do
                for i in $(seq 8); do echo "== Part $i ==\nSome words about [[Topic $i]].\n"; done > /tmp/Topic_$n.txt
            done
            php importTextFiles.php /tmp/Topic_*.txt; php runJobs.php""")
    return {}


def redmine() -> Json:
    content = """[Setting, Project, User, Issue].each(&:reset_column_information)
        Redmine::DefaultData::Loader.load('en'); Setting.rest_api_enabled = '1'; Setting.notified_events = []
        admin = User.current = User.find_by_login('admin'); admin.update_columns(must_change_passwd: false)
        project = Project.create!(name: 'Main', identifier: 'main')
        40.times { |n| Issue.create!(project: project, tracker: Tracker.first, author: admin, subject: "Issue #{n}",
            description: 'Some *words*. ' * 30) }
        puts admin.api_key"""
    with postgresql("redmine"):
        printed = sh(
            "cd /usr/share/redmine; bin/rake db:migrate SCHEMA=/tmp/schema.rb >&2; bin/rails runner -", content
        )
    return {"token": printed.split()[-1]}


def synapse(tag: str = "") -> Json:
    def register(user: str) -> str:
        nonce = ask(8008, "/_synapse/admin/v1/register")["nonce"]
        mac = hmac.new(b"test", "\0".join([nonce, user, PASSWORD, "notadmin"]).encode(), "sha1").hexdigest()
        account = {"nonce": nonce, "username": user, "password": PASSWORD, "mac": mac}
        return str(ask(8008, "/_synapse/admin/v1/register", account)["access_token"])

    Path("/data/signing.key").write_text("ed25519 a_test " + base64.b64encode(os.urandom(32)).decode().rstrip("="))
    with postgresql("synapse"), running("synapse", "curl -f 127.0.0.1:8008/health", tag):
        token, other_token = register("alice"), register("bob")
        room = ask(8008, "/_matrix/client/v3/createRoom", {"name": "General"}, token=token)["room_id"]
        wait_for(f"{PSQL} synapse -Atc 'select count(*) from background_updates' | grep -x 0")
    return {"token": token, "other_token": other_token, "room": room}


def gitea() -> Json:
    with running("gitea", "curl -f 127.0.0.1:3000/api/healthz"):
        users = f"/opt/gitea-{PROGRAMS['gitea'].tag}/bin/gitea -c /tmp/app.ini admin user"
        sh(f"{users} create --username team --password {PASSWORD} --email team@example.com")
        token = sh(f"{users} generate-access-token -u team --raw --scopes all").split()[-1]
        commits = sh(f"""mkdir -p /tmp/engine/src; cd /tmp/engine; git init -qb main; echo '# Engine' > README.md
            git config user.name Kim; git config user.email kim@example.com
            find /usr/share/mediawiki/includes -name '*.php' -size +90k -exec cp {{}} src \\;
            for n in $(seq 30); do sed -i "$((n * 40))a // $n" src/*; git add .; git commit -qm "Change $n"; done
            git push -q http://team:{token}@127.0.0.1:3000/team/engine main; git rev-list main""").split()
        for number in range(20):
            ask(3000, "/api/v1/repos/team/engine/issues", {"title": f"Issue {number}", "body": "Words."}, token=token)
    return {"token": token, "files": [f"{one}/src/{name}" for one in commits for name in os.listdir("/tmp/engine/src")]}


def verdaccio() -> Json:
    sh("cd /tmp; mkdir package; echo {} > package/package.json; tar czf package.tgz package")
    packed = Path("/tmp/package.tgz").read_bytes()
    dist = {"shasum": hashlib.sha1(packed).hexdigest(), "tarball": "http://localhost/NAME/-/NAME-VERSION.tgz"}
    package = {
        "name": "NAME",
        "dist-tags": {"latest": "VERSION"},
        "_attachments": {"NAME-VERSION.tgz": {"data": base64.b64encode(packed).decode(), "length": len(packed)}},
        "versions": {"VERSION": {"name": "NAME", "version": "VERSION", "dist": dist}},
    }
    with running("verdaccio", "curl -f 127.0.0.1:4873/-/ping"):
        for name in (f"lib-{number}" for number in range(1, 41)):
            first = json.dumps(package).replace("NAME", name).replace("VERSION", "1.0.0")
            ask(4873, f"/{name}", json.loads(first), "PUT")
    return {"package": json.dumps(package)}


def main() -> None:
    os.environ.update(VARIABLES, DB_HOST="127.0.0.1", DB_PASSWORD=PASSWORD)
    seeds: dict[str, Callable[[], Json]] = {f"synapse-{OLD_SYNAPSE}": lambda: synapse(OLD_SYNAPSE)}
    seeds |= {one.__name__: one for one in (wordpress, mediawiki, redmine, synapse, gitea, verdaccio)}
    for name, fill in seeds.items():
        sh("mkdir /seed/new")
        Path(f"/seed/{name}.json").write_text(json.dumps(fill()))
        sh(f"cp -a /data /seed/new/application; mv /seed/new /seed/{name}; find /data /tmp -mindepth 1 -delete")


if __name__ == "__main__":
    main()
