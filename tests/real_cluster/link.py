"""The only connection between two sealed clusters: a veth pair that can lose or delay its packets."""

import collections
import contextlib
import fcntl
import os
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator

from node import Node, run

DEVICE = "link0"
DELAY_DEVICE = "delay0"
TUNSETIFF = 0x400454CA
# IFF_TUN and IFF_NO_PI: the file carries bare IP packets.
TUN_FLAGS = 0x1001
# Nothing listens on it, so the hub's kernel answers at once.
CLOSED_PORT = 9


def inside(node: Node, command: str) -> None:
    run(["ip", "netns", "exec", node.name, *command.split()])


class Link:
    """The joined cluster is behind a NAT, and the hub has no route to its pods."""

    def __init__(self, hub: Node, joined: Node) -> None:
        self.hub, self.joined = hub, joined
        self.hub_address, self.joined_address = f"10.{hub.number}.3.1", f"10.{hub.number}.3.2"

    @contextlib.contextmanager
    def connected(self) -> Iterator["Link"]:
        nat = f"POSTROUTING --destination {self.hub_address} --jump MASQUERADE"
        with contextlib.ExitStack() as undo:
            inside(self.hub, f"ip link add {DEVICE} type veth peer name {DEVICE} netns {self.joined.name}")
            undo.callback(inside, self.hub, f"ip link delete {DEVICE}")
            for node, address in ((self.hub, self.hub_address), (self.joined, self.joined_address)):
                inside(node, f"ip address add {address}/30 dev {DEVICE}")
                inside(node, f"ip link set {DEVICE} up")
            inside(self.joined, f"iptables --wait --table nat --append {nat}")
            undo.callback(inside, self.joined, f"iptables --wait --table nat --delete {nat}")
            yield self

    @contextlib.contextmanager
    def dropping(self) -> Iterator[None]:
        """Drops packets where they arrive, so that no sender learns of the loss."""
        rule = f"PREROUTING --in-interface {DEVICE} --jump DROP"
        with contextlib.ExitStack() as undo:
            for node in (self.hub, self.joined):
                inside(node, f"iptables --wait --table mangle --insert {rule}")
                undo.callback(inside, node, f"iptables --wait --table mangle --delete {rule}")
            yield

    @contextlib.contextmanager
    def delayed(self, round_trip_s: float) -> Iterator[None]:
        """Routes the packets through this process, because not every kernel has netem."""
        ends = ((self.hub, self.hub_address, self.joined_address), (self.joined, self.joined_address, self.hub_address))
        with contextlib.ExitStack() as undo:
            files = []
            for node, own, peer in ends:
                node.enter_network()
                files.append(os.open("/dev/net/tun", os.O_RDWR))
                # The device and its route end with the file.
                undo.callback(os.close, files[-1])
                fcntl.ioctl(files[-1], TUNSETIFF, struct.pack("16sH22x", DELAY_DEVICE.encode(), TUN_FLAGS))
                inside(node, f"ip link set {DELAY_DEVICE} txqueuelen 10000 up")
                inside(node, f"ip address add {own} peer {peer} dev {DELAY_DEVICE}")
            has_ended = threading.Event()
            relay = threading.Thread(target=pass_on, args=(files, round_trip_s / 2, has_ended), daemon=True)
            relay.start()
            undo.callback(relay.join)
            undo.callback(has_ended.set)
            yield

    def round_trip_s(self) -> float:
        self.joined.enter_network()
        began = time.monotonic()
        with contextlib.suppress(ConnectionRefusedError):
            socket.create_connection((self.hub_address, CLOSED_PORT), timeout=5).close()
        return time.monotonic() - began


def pass_on(files: list[int], delay_s: float, has_ended: threading.Event) -> None:
    """Writes each packet of one file to the other, after the delay."""
    under_way: collections.deque[tuple[float, int, bytes]] = collections.deque()
    while not has_ended.is_set():
        timeout_s = max(0, under_way[0][0] - time.monotonic()) if under_way else 0.1
        for file in select.select(files, [], [], timeout_s)[0]:
            under_way.append((time.monotonic() + delay_s, files[1 - files.index(file)], os.read(file, 65536)))
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(*under_way.popleft()[1:])
