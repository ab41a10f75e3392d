"""What the applications of recorded_faults.py do. Stack traces show these names, so they do not give a fault away."""

import contextlib
import gc
import logging
import os
import random
import resource
import threading
import time
from typing import Any

import flask

from shop.clients import CALLS, call_all, connect, execute, redis_at
from shop.server import broken

kept: list[Any] = []
slot = threading.Lock()
worker = threading.Lock()


def with_coupons(path: str) -> None:
    order: dict[str, Any] = {"coupon": None}
    if path == "/orders":
        order["coupon"].strip()
    call_all(path)


def paged(path: str) -> None:
    int(flask.request.args.get("limit", 20))
    call_all(path)


def cached(path: str) -> None:
    import redis

    with redis_at(CALLS[0]) as cache:
        if not cache.get(path):
            time.sleep(random.uniform(0.5, 0.8))
            with contextlib.suppress(redis.ResponseError):
                cache.set(path, bytes(20_000))


def with_ratings(path: str) -> None:
    if path != "/orders":
        execute(CALLS[0], "SELECT name, price, rating FROM items WHERE id = 7")
    call_all(path)


def with_history(path: str) -> None:
    if path == "/search":
        execute(CALLS[0], "SELECT count(*) FROM visits WHERE md5(visitor) = '7'")
    call_all(path)


def with_export(path: str) -> None:
    time.sleep(random.uniform(1.5, 2.5) * (path == "/export"))
    call_all(path)


def rendered(_: str) -> int:
    if not slot.acquire(timeout=1):
        logging.warning("no free renderer after 1 s")
        return 503
    time.sleep(0.12)
    slot.release()
    return 200


def metered(_: str) -> int:
    return 429 if broken.get("quota") == "spent" else 200


def mailed(_: str) -> None:
    if "silence" in broken:
        threading.Event().wait()


def templated(path: str) -> None:
    with contextlib.ExitStack() as files:
        for _ in range(24):
            files.enter_context(open(__file__))
    call_all(path)


def rotate_files() -> None:
    """Leaves enough descriptors to accept connections, but not to serve them."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (512, 512))
    while os.open(__file__, os.O_RDONLY) < 512 - 16:
        pass


def report() -> None:
    while True:
        try:
            execute(CALLS[0], "SELECT count(*) FROM orders")
            logging.info("the report is up to date")
        except Exception:
            logging.exception("the report failed")
        time.sleep(15)


def reprice() -> None:
    logging.info("updating prices")
    kept.append(connect(CALLS[0]))
    kept[-1].cursor().execute("BEGIN; LOCK TABLE items")


def backfill() -> None:
    logging.info("backfill has started")
    while True:
        try:
            kept.append(connect(CALLS[0]))
        except Exception:
            time.sleep(2)


def looked_up(_: str) -> int:
    """The pod's one worker waits for I/O, and requests wait for the worker."""
    if not worker.acquire(timeout=2.5):
        return 503
    time.sleep(0.13)
    worker.release()
    return 200


def pause_queue() -> None:
    from celery.worker.consumer import Consumer

    for consumer in (one for one in gc.get_objects() if type(one) is Consumer):
        consumer.call_soon(consumer.cancel_task_queue, "celery")


def for_tenant(path: str) -> int:
    try:
        if "index" in broken:
            raise OSError("the local index is corrupt")
        call_all(path)
    except Exception as error:
        logging.error("tenant %s: request failed: %s: %s", os.environ["TENANT"], type(error).__name__, error)
        return 500
    return 200
