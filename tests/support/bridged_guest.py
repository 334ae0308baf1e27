"""A guest on a bridge, and a listener that says which of its frames pass."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.spoofed_frames import IP, MAC, OTHER_IP, ethernet_frame, udp_packet

SENTINEL = ethernet_frame(MAC, 0x800, udp_packet(IP, OTHER_IP, 7, 7))


class BridgedGuest:
    """A guest at one port of a bridge and a listener at another."""

    def __init__(self) -> None:
        self.socket = self._open("guest1")
        self.listener = self._open("guest2")
        self.sentinel = SENTINEL

    @staticmethod
    def _open(device: str) -> socket.socket:
        raw = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
        raw.bind((device, 0))
        raw.settimeout(5)
        return raw

    def passes(self, frame: bytes) -> bool:
        """Send ``frame`` and then the sentinel; return whether the frame arrived before it."""
        self.socket.send(frame)
        self.socket.send(self.sentinel)
        arrived = False
        while True:
            received = self.listener.recv(2048)
            if received.startswith(self.sentinel):
                return arrived
            arrived = (
                arrived or received[: len(frame)] == frame or (received[6:12] == frame[6:12] and frame[22:] in received)
            )

    def receives(self, frame: bytes) -> bool:
        """Return whether ``frame`` arrives before the timeout of the listener."""
        try:
            while not self.listener.recv(2048).startswith(frame):
                pass
        except TimeoutError:
            return False
        return True


@contextmanager
def bridged_guest() -> Iterator[BridgedGuest]:
    """Create the bridge br0 with the ports gvm1 and gvm2 in the present network namespace."""
    lines = ["add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0", "set br0 up"]
    for n in (1, 2):
        lines += [f"add gvm{n} type veth peer name guest{n}", f"set gvm{n} master br0", f"set gvm{n} up"]
        lines += [f"set guest{n} up"]
    for line in lines:
        subprocess.run(["ip", "link", *line.split()], check=True)
    for n in (1, 2):
        deadline = time.monotonic() + 5
        while "state forwarding" not in _show_port(n) and time.monotonic() < deadline:
            continue
    bridged = BridgedGuest()
    yield bridged
    bridged.socket.close()
    bridged.listener.close()


def _show_port(n: int) -> str:
    return subprocess.run(
        ["bridge", "link", "show", "dev", f"gvm{n}"], check=True, capture_output=True, text=True
    ).stdout
