"""The load generator, which is the judge of every scenario."""

import asyncio
import random
import threading
import time
from dataclasses import dataclass

from scenarios import Traffic
from workloads import PORT

GOOD_LATENCY_S_MAX = 0.35
TIMEOUT_S = 4


@dataclass(frozen=True)
class Request:
    ended_at: float
    latency_s: float
    # 0 if no answer came.
    status: int

    @property
    def is_good(self) -> bool:
        return self.status == 200 and self.latency_s <= GOOD_LATENCY_S_MAX


class Load:
    """Sends requests to one address at a given rate, however slowly they are answered. Without one, they fail."""

    def __init__(self, address: str | None, requests_per_s: float, requests: list[Request]) -> None:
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
                under_way.create_task(self.send(traffic.query))
                await asyncio.sleep(random.uniform(0.8, 1.2) / (self.requests_per_s * traffic.factor))

    async def send(self, query: str) -> None:
        began = time.monotonic()
        try:
            if not self.address:
                raise ConnectionRefusedError
            async with asyncio.timeout(TIMEOUT_S):
                reader, writer = await asyncio.open_connection(self.address, PORT)
                try:
                    writer.write(f"GET /items?{query} HTTP/1.0\r\nHost: front\r\n\r\n".encode())
                    status = int((await reader.read()).split()[1])
                finally:
                    writer.close()
        except (OSError, IndexError, ValueError):
            status = 0
        self.requests.append(Request(time.time(), time.monotonic() - began, status))
