"""The program of the pods `front` and `api`: an HTTP server with the OpenTelemetry SDK at its defaults.

A release changes the variables below. Faults that come without a release arrive in requests.
"""

import functools
import os
import random
import signal
import socketserver
import ssl
import sys
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Iterable
from pathlib import Path
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer
from wsgiref.types import StartResponse, WSGIEnvironment

STARTED_AT = time.time()
# The address that `front` calls. `api` has none.
UPSTREAM = os.environ.get("UPSTREAM")
START_S = float(os.environ.get("START_S", 0))
DELAY_S = float(os.environ.get("DELAY_S", 0.02))
CPU_S = float(os.environ.get("CPU_S", 0))
FAILING_SHARE = float(os.environ.get("FAILING_SHARE", 0))
CRASH_AFTER_S = float(os.environ.get("CRASH_AFTER_S", 0))
KNOWS_NEW_SCHEMA = "KNOWS_NEW_SCHEMA" in os.environ
REQUESTS_PER_S_MAX = float(os.environ.get("REQUESTS_PER_S_MAX", 0))
PASSWORD = os.environ.get("PASSWORD", "correct")
# A file and an object of the pod's namespace that each request reads.
FLAG_FILE = os.environ.get("FLAG_FILE")
READS = os.environ.get("READS")
# An object of the pod's namespace. With it, the program applies the JSON patch in PATCH and ends.
PATCHES = os.environ.get("PATCHES")

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
BURST = 12
MIB = 1 << 20
# The leak reaches the pod's limit after about ten minutes.
LEAK_BYTES_PER_S = MIB // 5
STUCK_DELAY_S = 1.5

# An overloaded pod refuses further requests, so it recovers as soon as the load falls.
workers = threading.Semaphore(8)
computing = threading.Lock()
computed_until_s = 0.0
booked_until = 0.0
stuck = threading.Event()
cache: dict[int, bytes] = {}


def leak() -> None:
    lost = []
    while True:
        lost.append(b"x" * LEAK_BYTES_PER_S)
        time.sleep(1)


def crash() -> None:
    print("fatal: the settings of this release are invalid", file=sys.stderr)
    os._exit(1)


def call_upstream(query: str) -> str:
    try:
        with urllib.request.urlopen(f"{UPSTREAM}/items?{query}", timeout=3) as response:
            response.read()
    except OSError as error:
        print(f"ERROR the call of {UPSTREAM} failed: {error}", file=sys.stderr)
        return "502 Bad Gateway"
    return "200 OK"


@functools.cache
def cluster_tls() -> ssl.SSLContext:
    tls = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return tls


def call_cluster(path: str, patch: bytes | None = None) -> None:
    url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}/api/v1/namespaces/{os.environ['POD_NAMESPACE']}/{path}"
    token = (ACCOUNT / "token").read_text()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json-patch+json"}
    request = urllib.request.Request(url, patch, headers, method="PATCH" if patch else "GET")
    urllib.request.urlopen(request, timeout=10, context=cluster_tls()).close()


def obstacle() -> str | None:
    """Returns why the pod's surroundings keep it from serving a request."""
    global booked_until
    if REQUESTS_PER_S_MAX:
        if booked_until > time.time() + BURST / REQUESTS_PER_S_MAX:
            return "too many requests"
        booked_until = max(booked_until, time.time()) + 1 / REQUESTS_PER_S_MAX
    if PASSWORD != "correct":
        return "the database refused the password"
    if FLAG_FILE and Path(FLAG_FILE).read_text() == "on":
        return "the new checkout is not implemented"
    try:
        if READS:
            call_cluster(READS)
    except OSError as error:
        return f"cannot read {READS}: {error}"
    return None


def compute() -> None:
    """Uses what is left of CPU_S after the server's own work, so a request costs the same on every machine."""
    global computed_until_s
    with computing:
        while time.process_time() < computed_until_s + CPU_S:
            pass
        computed_until_s = time.process_time()


def work(query: dict[str, str]) -> str:
    for block in range(int(query.get("data_mib", 0))):
        if block not in cache:
            cache[block] = b"x" * MIB
    compute()
    time.sleep(DELAY_S * random.uniform(0.8, 1.2) + (STUCK_DELAY_S if stuck.is_set() else 0))
    # A process reads the schema when it starts, so one that is older than the migration still works.
    is_outdated = not KNOWS_NEW_SCHEMA and float(query.get("migrated_at", "inf")) < STARTED_AT
    return "500 Internal Server Error" if is_outdated or random.random() < FAILING_SHARE else "200 OK"


def items(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
    if UPSTREAM:
        status = call_upstream(request["QUERY_STRING"])
    elif why := obstacle():
        print(f"ERROR {why}", file=sys.stderr)
        status = "500 Internal Server Error"
    elif workers.acquire(blocking=False):
        status = work(dict(urllib.parse.parse_qsl(request["QUERY_STRING"])))
        workers.release()
    else:
        status = "503 Service Unavailable"
    respond(status, [])
    return [b""]


class Server(socketserver.ThreadingMixIn, WSGIServer):
    daemon_threads = True
    request_queue_size = 128


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    if PATCHES:
        call_cluster(PATCHES, os.environ["PATCH"].encode())
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    # These imports are slow under a CPU limit, and count towards START_S.
    from opentelemetry import metrics, trace
    from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.instrumentation.urllib import URLLibInstrumentor
    from opentelemetry.instrumentation.wsgi import OpenTelemetryMiddleware
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor

    tracing = TracerProvider()
    tracing.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(tracing)
    metrics.set_meter_provider(MeterProvider([PeriodicExportingMetricReader(OTLPMetricExporter())]))
    if UPSTREAM:
        URLLibInstrumentor().instrument()
    measured_items = OpenTelemetryMiddleware(items)

    def route(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
        match request["PATH_INFO"]:
            case "/items":
                response: Iterable[bytes] = measured_items(request, respond)
                return response
            case "/leak":
                threading.Thread(target=leak, daemon=True).start()
            case "/stick":
                stuck.set()
        respond("200 OK", [])
        return [b""]

    time.sleep(max(0, STARTED_AT + START_S - time.time()))
    if CRASH_AFTER_S:
        timer = threading.Timer(CRASH_AFTER_S, crash)
        timer.daemon = True
        timer.start()
    server = Server(("", 8080), QuietHandler)
    server.set_app(route)
    server.serve_forever(poll_interval=60)


if __name__ == "__main__":
    main()
