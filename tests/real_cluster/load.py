"""The load generator, which is the judge of every scenario."""

import asyncio
import contextlib
import random
import socket
import threading
import time
from dataclasses import dataclass

from scenarios import Traffic
from workloads import PORT

GOOD_LATENCY_S_MAX = 0.35
TIMEOUT_S = 4
# Users expect to wait for an export, and for a task in a queue.
SLOW_ROUTE = "/export"
QUEUED = 202
# Nobody has this page, so 404 is the right answer.
UNKNOWN_ROUTE = "/wp-login.php"


@dataclass(frozen=True)
class Request:
    ended_at: float
    latency_s: float
    # 0 if no answer came.
    status: int
    route: str = "/items"
    # Set by the users of programs that have other routes and statuses.
    verdict: bool | None = None

    @property
    def is_good(self) -> bool:
        if self.verdict is not None:
            return self.verdict
        is_in_time = self.latency_s <= GOOD_LATENCY_S_MAX or self.route == SLOW_ROUTE
        return self.status == QUEUED or (self.status == (404 if self.route == UNKNOWN_ROUTE else 200) and is_in_time)


class Load:
    """Sends requests to one address at a given rate, however slowly they are answered. Without one, they fail."""

    def __init__(
        self,
        address: str | None,
        requests_per_s: float,
        requests: list[Request],
        routes: dict[str, float] | None = None,
    ) -> None:
        """With `routes` and their weights, requests arrive at random."""
        self.routes = routes
        self.address, self.requests_per_s, self.requests = address, requests_per_s, requests
        self.changed = (Traffic(), 0.0)
        self.has_ended = False
        threading.Thread(target=lambda: asyncio.run(self.send_until_ended()), daemon=True).start()

    def change(self, traffic: Traffic) -> None:
        self.changed = (traffic, time.time() + traffic.lasts_s)

    async def send_until_ended(self) -> None:
        async with asyncio.TaskGroup() as under_way:
            while not self.has_ended:
                traffic, until = self.changed
                if time.time() > until:
                    traffic = Traffic()
                routes = self.routes or {"/items": 1}
                under_way.create_task(self.send(random.choices(list(routes), list(routes.values()))[0], traffic.query))
                pause = random.expovariate(1) if self.routes else random.uniform(0.8, 1.2)
                await asyncio.sleep(pause / (self.requests_per_s * traffic.factor))

    async def send(self, route: str, query: str) -> None:
        began = time.monotonic()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                status = await self.ask(route, query)
        except (OSError, IndexError, ValueError):
            status = 0
        self.requests.append(Request(time.time(), time.monotonic() - began, status, route))

    async def ask(self, route: str, query: str) -> int:
        """An order that was queued has an answer only once a worker has sent its receipt."""
        if not self.address:
            raise ConnectionRefusedError
        reader, writer = await asyncio.open_connection(self.address, PORT)
        with contextlib.closing(writer), socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as receipts:
            head = f"GET {route}?{query}".removesuffix("?") + " HTTP/1.0\r\nHost: front\r\n"
            if route == "/orders":
                receipts.bind((writer.get_extra_info("sockname")[0], 0))
                head += "Receipt: {}:{}\r\n".format(*receipts.getsockname())
            writer.write(f"{head}\r\n".encode())
            status = int((await reader.read()).split()[1])
            if status == QUEUED:
                await asyncio.get_running_loop().sock_recv(receipts, 16)
            return status
