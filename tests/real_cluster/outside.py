"""Servers that a hub needs and the chart does not bring. They listen on the address of the hub's node."""

import contextlib
import http.server
import json
import shutil
import signal
import ssl
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from node import ENVIRONMENT, Failure, Node, eventually, run
from workloads import Json

# PostgreSQL refuses to run as root. A change of the user clears the signal, so one command sets both.
AS_NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig", "QUIT")


@contextlib.contextmanager
def postgres(node: Node, log: Path) -> Iterator[str]:
    """Runs a database, and yields its URL."""
    server = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    if not server:
        raise Failure("PostgreSQL is missing; install it with `apt-get install postgresql`")
    node.enter_network()
    with tempfile.TemporaryDirectory() as folder, log.open("w") as output:
        shutil.chown(folder, 65534, 65534)
        options = ["--username=picket", "--auth=trust", "--encoding=UTF8", "--no-sync", f"--pgdata={folder}"]
        run([*AS_NOBODY, server.with_name("initdb"), *options])
        Path(folder, "pg_hba.conf").write_text("host all all all trust\n")
        command = [*AS_NOBODY, str(server), "-D", folder, "-k", folder, "-h", node.address]
        with subprocess.Popen(command, cwd=folder, env=ENVIRONMENT, stdout=output, stderr=output) as process:
            try:
                eventually(lambda: run([server.with_name("pg_isready"), "--host", node.address]), 60, "PostgreSQL")
                yield f"postgresql://picket@{node.address}/postgres?sslmode=disable"
            finally:
                process.send_signal(signal.SIGQUIT)


class Receiver:
    """Stands in for a pager and for Slack's webhook. Picket sends to chat only over HTTPS."""

    def __init__(self, node: Node, log: Path) -> None:
        self.log = log
        log.touch()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"])).decode()
                with log.open("a") as file:
                    file.write(f"{self.path} {body.strip()}\n")
                self.send_response(200)
                self.send_header("Content-Length", "2")
                self.end_headers()
                self.wfile.write(b"ok")

            def log_message(self, *_: object) -> None:
                pass

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(node.folder / "node.crt", node.folder / "node.key")
        node.enter_network()
        self.server = http.server.ThreadingHTTPServer((node.address, 0), Handler)
        self.server.socket = tls.wrap_socket(self.server.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"https://{node.address}:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def values(self) -> Json:
        """The node's certificate comes from the cluster's CA, which every namespace has in a ConfigMap."""
        pods = {
            "env": [{"name": "SSL_CERT_FILE", "value": "/etc/receiver/ca.crt"}],
            "extraVolumes": [{"name": "receiver", "configMap": {"name": "kube-root-ca.crt"}}],
            "extraVolumeMounts": [{"name": "receiver", "mountPath": "/etc/receiver"}],
        }
        channels = {"slack": {"webhook": f"{self.url}/chat"}}
        return {"pageUrl": f"{self.url}/page", "notifier": {"channels": channels}, "pods": pods}

    def messages(self, path: str) -> list[Json]:
        # The last line may be incomplete.
        lines = (line.partition(" ") for line in self.log.read_text().split("\n")[:-1])
        return [json.loads(body) for to, _, body in lines if to == path]

    def missing(self, workloads: list[str]) -> list[str]:
        """Returns the channels and workloads for which no message has arrived."""
        lines = self.log.read_text().splitlines()
        wanted = ((path, workload) for path in ("/page", "/chat") for workload in workloads)
        return [f"{path} {name}" for path, name in wanted if not any(x.startswith(path) and name in x for x in lines)]

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()
