"""Tests a tunnel with echo requests, which the kernels of the other hosts answer through the same tunnel."""

from __future__ import annotations

import contextlib
import secrets
import select
import socket
import struct
import time
from typing import Final

from girginosvm.hypervisor.encryption.devices import DEVICES
from girginosvm.hypervisor.encryption.interface import LinkState, Tunnel
from girginosvm.hypervisor.encryption.rules import PING_PREFIX
from girginosvm.hypervisor.encryption.sizes import ip_header_bytes
from girginosvm.hypervisor.net import marks

_ATTEMPTS: Final = 4
_WAIT_S: Final = 0.5
_SMALL_BYTES: Final = 64
_TOKEN: Final = slice(16, 24)  # behind the ICMP header and our prefix
_SO_RCVBUFFORCE: Final = 33
_QUEUE_BYTES: Final = 8 << 20  # all peers answer at once


def ping_peers(tunnel: Tunnel, full_bytes: int) -> dict[str, LinkState]:
    """Return the state of the link to each peer that has a key, by node. It takes 2 s if one does not answer."""
    peers = {peer.node: peer.addresses[0] for peer in tunnel.peers if peer.key}
    waiting = {secrets.token_bytes(8): (node, size) for node in peers for size in (_SMALL_BYTES, full_bytes)}
    family, protocol = (socket.AF_INET6, 58) if ":" in tunnel.address else (socket.AF_INET, 1)
    # Without its device or its address, the tunnel reaches no peer.
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol) as pings:
        pings.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, DEVICES[tunnel.network].encode())
        pings.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, marks.TUNNEL)
        pings.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _QUEUE_BYTES)
        pings.bind((tunnel.address, 0))
        for _ in range(_ATTEMPTS):
            for token, (node, size) in waiting.items():
                with contextlib.suppress(OSError):
                    pings.sendto(_request(peers[node], token, size), (peers[node], 0))
            _receive(pings, waiting)
    lost = set(waiting.values())
    return {
        node: "works" if (node, full_bytes) not in lost else "silent" if (node, _SMALL_BYTES) in lost else "small-only"
        for node in peers
    }


def _request(address: str, token: bytes, size_bytes: int) -> bytes:
    kind, rest = 128 if ":" in address else 8, token[:4] + PING_PREFIX + token
    # The sum of 16-bit words with end-around carry is the remainder by 0xFFFF. For IPv6 the kernel computes it.
    checksum = -(int.from_bytes(rest) + (kind << 8)) % 0xFFFF
    return (struct.pack(">BxH", kind, checksum) + rest).ljust(size_bytes - ip_header_bytes(address), b"\0")


def _receive(pings: socket.socket, waiting: dict[bytes, tuple[str, int]]) -> None:
    """Delete the requests that are answered in time."""
    end_s, poll = time.monotonic() + _WAIT_S, select.poll()
    poll.register(pings, select.POLLIN)
    while waiting and (left_s := end_s - time.monotonic()) > 0 and poll.poll(left_s * 1000):
        with contextlib.suppress(OSError):
            packet = pings.recv(128)
            message = packet if pings.family == socket.AF_INET6 else packet[(packet[0] & 15) * 4 :]
            waiting.pop(message[_TOKEN], None)
