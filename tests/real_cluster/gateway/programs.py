"""What the pods run: `programs.py serve`, `work` or `operate`. An image with a fault has the variable BUG."""

import http.server
import json
import logging
import os
import signal
import socket
import ssl
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any

BUG, QUEUE = os.environ.get("BUG"), os.environ.get("QUEUE")
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


def redis(command: str) -> str:
    with socket.create_connection((os.environ["REDIS_HOST"], 6379), 10) as connection:
        connection.sendall(f"{command}\r\n".encode())
        return connection.recv(4096).decode()


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self) -> str:
        """Returns how many orders wait, by which the load generator knows that they are not done."""
        if BUG == "fails":
            raise KeyError("price_cents")
        return redis(f"RPUSH {QUEUE} {time.time_ns()}").strip(":\r\n") if QUEUE else "0"

    def do_GET(self) -> None:
        try:
            status, body = 200, "" if self.path == "/healthz" else self.answer()
        except (KeyError, OSError):
            logging.exception("GET %s failed", self.path)
            status, body = 500, ""
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


def serve() -> None:
    if BUG == "crashes":
        sys.exit("FATAL: cannot load the table of currencies: /app/currencies.json does not exist")
    logging.info("listening on port 8080")
    http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever(60)


def work() -> None:
    logging.info("waiting for jobs in the queue %s", QUEUE)
    while True:
        try:
            if QUEUE and QUEUE in redis(f"BLPOP {QUEUE} 5"):
                logging.info("job done")
        except OSError as error:
            logging.warning("cannot reach Redis: %s", error)
            time.sleep(2)


def operate() -> None:
    """Applies the Deployment of each Ledger every few seconds, over whatever others have changed."""
    tls, namespace = ssl.create_default_context(cafile=ACCOUNT / "ca.crt"), (ACCOUNT / "namespace").read_text()
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def call(group: str, path: str, patch: object = None) -> Any:
        url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}/apis/{group}/v1/namespaces/{namespace}/{path}"
        token, body = (ACCOUNT / "token").read_text(), json.dumps(patch).encode() if patch else None
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/apply-patch+yaml"}
        request = urllib.request.Request(url, body, headers, method="PATCH" if patch else "GET")
        with urllib.request.urlopen(request, timeout=30, context=tls) as answer:
            return json.load(answer)

    while True:
        try:
            for ledger in call("pay.example.com", "ledgers")["items"]:
                template = Path("/app/ledger.json").read_text().replace("VERSION", ledger["spec"]["version"])
                deployment, name = json.loads(template), ledger["metadata"]["name"]
                owner = {"apiVersion": ledger["apiVersion"], "kind": "Ledger", "name": name, "controller": True}
                deployment["metadata"]["ownerReferences"] = [owner | {"uid": ledger["metadata"]["uid"]}]
                call("apps", f"deployments/{name}?fieldManager=ledger-operator&force=true", deployment)
        except OSError as error:
            logging.warning("cannot reconcile: %s", error)
        time.sleep(4)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    {"serve": serve, "work": work, "operate": operate}[sys.argv[1]]()
