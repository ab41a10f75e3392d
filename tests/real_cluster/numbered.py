"""Sends numbered telemetry to a gateway, and finds the numbers again on the bus."""

import base64
import collections
import gzip
import http.client
import io
import json
import re
import socket
import threading
import time
from collections.abc import Iterator

from node import Failure
from release import NAME, Release
from workloads import Json

REQUESTS_PER_S = 5
STEADY_PODS = 20
# The number is in a pod's name, which every encoding on the bus keeps as text.
MARK = re.compile(rb"numbered-([a-z]+)-(\d{7})")


def request_body(cluster: str, number: int) -> bytes:
    point = {"timeUnixNano": str(time.time_ns()), "asInt": "1000000"}
    scopes = [{"metrics": [{"name": "k8s.pod.memory.working_set", "unit": "By", "gauge": {"dataPoints": [point]}}]}]

    def of_pod(pod: str) -> Json:
        names = {"k8s.namespace.name": "numbered", "service.name": "sender", "k8s.pod.name": pod}
        attributes = [{"key": key, "value": {"stringValue": name}} for key, name in names.items()]
        return {"resource": {"attributes": attributes}, "scopeMetrics": scopes}

    pods = [*(f"steady-{index}" for index in range(STEADY_PODS)), f"numbered-{cluster}-{number:07}"]
    return json.dumps({"resourceMetrics": list(map(of_pod, pods))}).encode()


class Sender:
    """Sends each number once, so that no repetition can hide a loss."""

    def __init__(self, release: Release) -> None:
        self.release = release
        self.address, self.token = release.service_address(NAME, f"{NAME}-gateway"), release.ingest_token()
        self.accepted: set[int] = set()
        self.answers: collections.Counter[str] = collections.Counter()
        self.has_ended = threading.Event()
        self.thread = threading.Thread(target=self.send, daemon=True)
        self.thread.start()

    def send(self) -> None:
        self.release.node.enter_network()
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        connection = http.client.HTTPConnection(self.address, 4318, timeout=15)
        while not self.has_ended.wait(1 / REQUESTS_PER_S):
            number = self.answers.total()
            try:
                connection.request("POST", "/v1/metrics", request_body(self.release.cluster, number), headers)
                answer = connection.getresponse()
                answer.read()
            except (OSError, http.client.HTTPException):
                connection.close()
                self.answers["none"] += 1
                continue
            self.answers[str(answer.status)] += 1
            if answer.status == 200:
                self.accepted.add(number)
        connection.close()

    def stop(self) -> None:
        self.has_ended.set()
        self.thread.join()


def decompress_snappy(packed: bytes) -> bytes:
    """Reads Snappy's raw format, which Python's library lacks."""
    source, text = io.BytesIO(packed), bytearray()

    def number(size: int) -> int:
        return int.from_bytes(source.read(size), "little")

    # The length of the text comes first.
    while number(1) & 0x80:
        pass
    while source.tell() < len(packed):
        rest, kind = divmod(number(1), 4)
        if kind == 0:
            text += source.read((rest if rest < 60 else number(rest - 59)) + 1)
            continue
        if kind == 1:
            length, distance = rest % 8 + 4, rest // 8 * 256 + number(1)
        else:
            length, distance = rest + 1, number(2 if kind == 2 else 4)
        # A copy may be longer than its distance, and then repeats itself.
        start = len(text) - distance
        text += (text[start : start + length] * (length // distance + 1))[:length]
    return bytes(text)


def stored_batches(hub: Release) -> Iterator[bytes]:
    """Asks NATS for each message of the stream, with none of Picket's code in between."""
    password = base64.b64decode(hub.secrets()[f"{NAME}-nats-keys"]["nats-picket.password"]).decode().strip()
    address = hub.pods("nats")[0]["status"]["podIP"]
    hub.node.enter_network()
    with socket.create_connection((address, 4222), timeout=30) as server, server.makefile("rb") as lines:
        login = json.dumps({"verbose": False, "user": "picket", "pass": password})
        server.sendall(f"CONNECT {login}\r\nSUB _INBOX.numbered 1\r\n".encode())
        sequence = 0
        while True:
            query = json.dumps({"seq": sequence + 1, "next_by_subj": "telemetry.>"})
            server.sendall(f"PUB $JS.API.STREAM.MSG.GET.TELEMETRY _INBOX.numbered {len(query)}\r\n{query}\r\n".encode())
            while not (line := lines.readline()).startswith(b"MSG"):
                if line.startswith(b"PING"):
                    server.sendall(b"PONG\r\n")
                elif not line.startswith(b"INFO"):
                    raise Failure(f"NATS has answered {line!r}")
            answer = json.loads(lines.read(int(line.split()[-1]) + 2))
            if error := answer.get("error"):
                if error["description"] == "no message found":
                    return
                raise Failure(f"NATS cannot read the telemetry after message {sequence}: {error['description']}")
            sequence = answer["message"]["seq"]
            headers, payload = (base64.b64decode(answer["message"][part]) for part in ("hdrs", "data"))
            yield gzip.decompress(payload) if b"Content-Encoding: gzip" in headers else decompress_snappy(payload)


def stored_numbers(hub: Release) -> dict[str, set[int]]:
    """Returns the numbers that are on the bus, by cluster."""
    numbers = collections.defaultdict(set)
    for batch in stored_batches(hub):
        for cluster, number in MARK.findall(batch):
            numbers[cluster.decode()].add(int(number))
    return numbers
