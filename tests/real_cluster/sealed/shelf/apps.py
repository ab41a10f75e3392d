"""The applications, and what their users ask of them."""

import base64
import contextlib
import hashlib
import http.client
import json
import random
import secrets
import urllib.parse
from abc import abstractmethod
from collections.abc import Iterable
from typing import Any

from node import Node, eventually, run
from sealed.shelf import programs
from sealed.shelf.manifests import Workload, item
from sealed.shelf.overlays import Overlay
from sealed.shelf.proxies import Proxy, host_of
from take import START_TIMEOUT_S
from workloads import Json

PASSWORD = secrets.token_hex(12)
LOGIN = {"Authorization": "Basic " + base64.b64encode(f"team:{PASSWORD}".encode()).decode()}
TIMEOUT_S = 15


class Site(Overlay):
    requests_per_s = 0.8
    write_share = 0.35

    def __init__(self, proxy: Proxy, *parts: Workload) -> None:
        super().__init__(*parts)
        self.proxy, self.extra_objects = proxy, proxy.add_route(self.main)
        # The team's own images for Jobs, with their scripts.
        self.tools: dict[str, str] = {}

    @abstractmethod
    def read(self) -> int: ...

    @abstractmethod
    def write(self) -> int: ...

    def seed(self) -> bool:
        """Creates what users read. It may be repeated."""
        return True

    def other_objects(self) -> Iterable[Json]:
        return self.extra_objects

    def load_images(self, node: Node) -> None:
        super().load_images(node)
        for name, script in self.tools.items():
            programs.load_image(node, name, script)

    def install(self) -> None:
        super().install()
        eventually(lambda: self.seed() and is_right(self.read()), START_TIMEOUT_S, f"{self.main.name} to answer")

    def exchange(self, method: str, path: str, body: bytes = b"", headers: Json | None = None) -> tuple[int, str]:
        """Returns the status, or 0 if no answer came, and the header Location."""
        with contextlib.closing(http.client.HTTPConnection(self.proxy.address, timeout=TIMEOUT_S)) as connection:
            try:
                connection.request(method, path, body or None, {"Host": host_of(self.main), **(headers or {})})
                answer = connection.getresponse()
                answer.read()
                return answer.status, answer.getheader("Location", "")
            except (OSError, http.client.HTTPException):
                return 0, ""

    def send(self, method: str, path: str, body: bytes = b"", headers: Json | None = None) -> int:
        return self.exchange(method, path, body, headers)[0]

    def visit(self) -> tuple[str, int, bool]:
        route, status = ("write", self.write()) if random.random() < self.write_share else ("read", self.read())
        return route, status, is_right(status)

    def passwords(self) -> Iterable[str]:
        return [PASSWORD]


def is_right(status: int) -> bool:
    return 200 <= status < 300


class Kinto(Site):
    COLLECTION = "/v1/buckets/main/collections/entries"

    def __init__(self, proxy: Proxy, namespace: str, name: str, data_namespace: str, has_pooler: bool = False) -> None:
        secret = {"PGPASSWORD": PASSWORD}
        behind = [Workload(programs.POSTGRES, data_namespace, f"{name}-db", "StatefulSet", secrets=secret)]
        if has_pooler:
            files = {"pgbouncer.ini": f"{programs.PGBOUNCER_INI}app = host={name}-db\n"}
            behind.insert(
                0, Workload(programs.PGBOUNCER, data_namespace, f"{name}-pooler", files=files, secrets=secret)
            )
        self.host = f"{behind[0].name}.{data_namespace}"
        variables = {f"KINTO_{one}_URL": f"postgresql://app@{self.host}/app" for one in ("STORAGE", "PERMISSION")}
        own = secret | {"KINTO_USERID_HMAC_SECRET": PASSWORD}
        main = Workload(programs.KINTO, namespace, name, variables=variables | {"DB_HOST": self.host}, secrets=own)
        super().__init__(proxy, main, *behind)

    def put(self, path: str) -> int:
        body = json.dumps({"data": {"score": random.randrange(100)}}).encode()
        return self.send("PUT", path, body, LOGIN | {"Content-Type": "application/json"})

    def seed(self) -> bool:
        return is_right(self.put("/v1/buckets/main")) and is_right(self.put(self.COLLECTION)) and is_right(self.write())

    def read(self) -> int:
        return self.send("GET", f"{self.COLLECTION}/records?_limit=10", headers=LOGIN)

    def write(self) -> int:
        return self.put(f"{self.COLLECTION}/records/r{random.randrange(1000)}")


class Radicale(Site):
    def __init__(self, proxy: Proxy, namespace: str, name: str) -> None:
        super().__init__(proxy, Workload(programs.RADICALE, namespace, name, mounted_secret=f"{name}-users"))

    def store_users(self, digest: str) -> None:
        metadata = self.main.metadata | {"name": self.main.mounted_secret}
        self.kubernetes.apply([item("v1", "Secret", metadata, stringData={"users": f"team:{digest}\n"})])

    def prepare(self) -> None:
        self.store_users(run(["openssl", "passwd", "-apr1", "-stdin"], PASSWORD).strip())

    def put(self, number: int) -> int:
        event = f"BEGIN:VEVENT UID:e{number} DTSTAMP:20270101T090000Z DTSTART:20270201T090000Z SUMMARY:Sync END:VEVENT"
        body = "\r\n".join(f"BEGIN:VCALENDAR VERSION:2.0 PRODID:client {event} END:VCALENDAR ".split(" "))
        return self.send("PUT", f"/team/work/e{number}.ics", body.encode(), LOGIN | {"Content-Type": "text/calendar"})

    def seed(self) -> bool:
        self.send("MKCALENDAR", "/team/work/", headers=LOGIN)
        return is_right(self.put(0))

    def read(self) -> int:
        return self.send("GET", "/team/work/e0.ics", headers=LOGIN)

    def write(self) -> int:
        return self.put(random.randrange(1, 20))


class Registry(Site):
    BASE_LAYER = b"base" * 512

    def __init__(self, proxy: Proxy, namespace: str, name: str) -> None:
        super().__init__(proxy, Workload(programs.REGISTRY, namespace, name))

    def push(self, layer: bytes) -> int:
        status, location = self.exchange("POST", "/v2/team/app/blobs/uploads/")
        if not is_right(status):
            return status
        url = urllib.parse.urlsplit(location)
        path = f"{url.path}?{url.query}&digest=sha256:{hashlib.sha256(layer).hexdigest()}"
        return self.send("PUT", path, layer, {"Content-Type": "application/octet-stream"})

    def seed(self) -> bool:
        return is_right(self.push(self.BASE_LAYER))

    def read(self) -> int:
        return self.send("GET", f"/v2/team/app/blobs/sha256:{hashlib.sha256(self.BASE_LAYER).hexdigest()}")

    def write(self) -> int:
        return self.push(random.randbytes(2048))


class InfluxDB(Site):
    write_share = 0.6

    def __init__(self, proxy: Proxy, namespace: str, name: str, **settings: Any) -> None:
        super().__init__(proxy, Workload(programs.INFLUXDB, namespace, name, **settings))

    def seed(self) -> bool:
        return is_right(self.send("POST", "/query?q=CREATE+DATABASE+site")) and is_right(self.write())

    def read(self) -> int:
        return self.send("GET", "/query?db=site&q=SELECT+last(value)+FROM+temperature")

    def write(self) -> int:
        point = f"temperature,room=r{random.randrange(8)} value={random.uniform(18, 24):.1f}"
        return self.send("POST", "/write?db=site", point.encode())


class Datasette(Site):
    write_share = 0

    def __init__(self, proxy: Proxy, namespace: str, name: str, replicas: int = 1) -> None:
        main = Workload(programs.DATASETTE, namespace, name, replicas=replicas, variables={"DATASET": name})
        super().__init__(proxy, main)

    def read(self) -> int:
        return self.send(
            "GET", f"/{self.main.name}/items/{random.randrange(programs.ROWS)}{random.choice(('', '.json'))}"
        )

    def write(self) -> int:
        raise NotImplementedError


class PyPIServer(Site):
    def __init__(self, proxy: Proxy, namespace: str, name: str) -> None:
        super().__init__(proxy, Workload(programs.PYPISERVER, namespace, name))

    def seed(self) -> bool:
        return is_right(self.write())

    def read(self) -> int:
        return self.send("GET", "/simple/toolkit/")

    def write(self) -> int:
        file = f"toolkit-1.{random.randrange(10)}.0-py3-none-any.whl"
        start = "--part\r\nContent-Disposition: form-data; name="
        body = f'{start}":action"\r\n\r\nfile_upload\r\n{start}"content"; filename="{file}"\r\n\r\n'
        body += "w" * 150_000 + "\r\n--part--\r\n"
        return self.send("POST", "/", body.encode(), {"Content-Type": "multipart/form-data; boundary=part"})
