"""The program of the applications in `night`: an HTTP server that calls others, PostgreSQL or Redis.

A release changes the variables below. A fault in the running process arrives as a request for /break/NAME.
"""

import os
import random
import signal
import socketserver
import sys
import time
import urllib.request
from collections.abc import Callable, Iterable
from http import HTTPStatus
from typing import Any
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

STARTED_AT = time.time()
# `otel`, `flask`, `spring`, `histogram` or `none`.
TELEMETRY = os.environ["TELEMETRY"]
# The URLs that each request calls, with the scheme http, postgresql or redis.
CALLS = os.environ.get("CALLS", "").split()
TIMEOUT_S = int(os.environ.get("TIMEOUT_S", 2))
ROUTE = os.environ.get("ROUTE", "/items")
START_S = float(os.environ.get("START_S", 0))
DELAY_S = float(os.environ.get("DELAY_S", 0.02))
CPU_S = float(os.environ.get("CPU_S", 0.001))
FAILING_SHARE = float(os.environ.get("FAILING_SHARE", 0))
FAILS_AFTER_S = float(os.environ.get("FAILS_AFTER_S", "inf"))
PASSWORD = os.environ.get("PASSWORD", "")
CHECKS_PASSWORD = "CHECKS_PASSWORD" in os.environ

STUCK_DELAY_S = 1.5
BURN_S_MAX = 600
# The faults in this process, each with the query of its request.
broken: dict[str, str] = {}


def log(text: str) -> None:
    sys.stderr.write(f"ERROR {text}\n")


def call(url: str) -> None:
    if url.startswith("redis:"):
        import redis

        with redis.Redis.from_url(url, password=PASSWORD or None, socket_timeout=TIMEOUT_S) as client:
            client.set("last-seen", time.time())
    elif url.startswith("postgresql:"):
        import psycopg2

        connection = psycopg2.connect(url, password=PASSWORD, connect_timeout=TIMEOUT_S, gssencmode="disable")
        try:
            connection.cursor().execute("SELECT now()")
        finally:
            connection.close()
    else:
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {PASSWORD}"})
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            response.read()


def work(request: WSGIEnvironment) -> int:
    if CHECKS_PASSWORD and request.get("HTTP_AUTHORIZATION") != f"Bearer {broken.get('password', PASSWORD)}":
        log("authentication failed for user api: wrong password")
        return 401
    if "pool" in broken:
        time.sleep(1)
        raise TimeoutError("connection pool exhausted: 10 of 10 connections in use, timed out after 1 s")
    if "fail" in broken:
        raise OSError("the local index is corrupt")
    if random.random() < FAILING_SHARE or time.time() - STARTED_AT > FAILS_AFTER_S:
        raise KeyError("discount")
    computed_at = time.thread_time() + CPU_S
    while time.thread_time() < computed_at:
        pass
    time.sleep(DELAY_S * random.uniform(0.8, 1.2) + STUCK_DELAY_S * ("stick" in broken))
    for url in CALLS:
        try:
            call(url)
        except OSError as error:
            log(f"the call of {url} failed: {error}")
            return 502
    return 200


def status_of(request: WSGIEnvironment) -> int:
    """Treats an exception as web frameworks do: it is logged, recorded in the server's span, and answered with 500."""
    if request["PATH_INFO"] != ROUTE:
        return 200 if request["PATH_INFO"] == "/healthz" else 404
    try:
        return work(request)
    except Exception as error:
        log(f"{type(error).__name__}: {' '.join(str(error).split())}")
        if TELEMETRY == "otel":
            from opentelemetry import trace

            trace.get_current_span().record_exception(error)
        return 500


def answer(status: int, respond: StartResponse) -> Iterable[bytes]:
    respond(f"{status} {HTTPStatus(status).phrase}", [])
    return [b""]


def plain(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
    return answer(status_of(request), respond)


def with_opentelemetry() -> Any:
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
    URLLibInstrumentor().instrument()
    if any(url.startswith("redis:") for url in CALLS):
        from opentelemetry.instrumentation.redis import RedisInstrumentor

        RedisInstrumentor().instrument()
    if any(url.startswith("postgresql:") for url in CALLS):
        from opentelemetry.instrumentation.psycopg2 import Psycopg2Instrumentor

        Psycopg2Instrumentor().instrument()
    measured = OpenTelemetryMiddleware(plain)
    return lambda request, respond: (plain if request["PATH_INFO"] == "/healthz" else measured)(request, respond)


def with_flask() -> Any:
    import flask
    from prometheus_flask_exporter import PrometheusMetrics

    application = flask.Flask(__name__)
    PrometheusMetrics(application)
    for path in (ROUTE, "/healthz"):
        application.add_url_rule(path, path, lambda: ("", status_of(flask.request.environ)))
    return application


def with_prometheus_client() -> WSGIApplication:
    """`spring` has the names and labels of Spring Boot's default, which has no buckets."""
    import prometheus_client as client

    client.disable_created_metrics()
    exposition: WSGIApplication = client.make_wsgi_app()
    if TELEMETRY == "spring":
        names = ["error", "exception", "method", "outcome", "status", "uri"]
        durations = client.Summary("http_server_requests_seconds", "", names)
    else:
        durations = client.Histogram("http_request_duration_seconds", "", ["method", "handler", "code"])

    def measured(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
        path, began = request["PATH_INFO"], time.monotonic()
        if path == "/metrics":
            return exposition(request, respond)
        status = status_of(request)
        outcome = {2: "SUCCESS", 4: "CLIENT_ERROR", 5: "SERVER_ERROR"}[status // 100]
        spring = ["none", "none", "GET", outcome, status, "/**" if status == 404 else path]
        labels = spring if TELEMETRY == "spring" else ["GET", path, status]
        durations.labels(*labels).observe(time.monotonic() - began)
        return answer(status, respond)

    return measured


def burn() -> None:
    until = time.time() + BURN_S_MAX
    for _ in range(4 * (os.cpu_count() or 1)):
        if os.fork() == 0:
            while time.time() < until:
                pass
            os._exit(0)


class Server(socketserver.ThreadingMixIn, WSGIServer):
    daemon_threads = True
    request_queue_size = 1024


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    makers: dict[str, Callable[[], Any]] = {"otel": with_opentelemetry, "flask": with_flask, "none": lambda: plain}
    application: WSGIApplication = makers.get(TELEMETRY, with_prometheus_client)()

    def route(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
        before, _, fault = request["PATH_INFO"].partition("/break/")
        if before or not fault:
            return application(request, respond)
        broken[fault] = request["QUERY_STRING"]
        if fault == "burn":
            burn()
        return answer(200, respond)

    time.sleep(max(0, STARTED_AT + START_S - time.time()))
    server = Server(("", 8080), QuietHandler)
    server.set_app(route)
    server.serve_forever(poll_interval=60)


if __name__ == "__main__":
    main()
