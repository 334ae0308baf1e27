"""Talks to the guest of the acceptance test, over its serial port and over the network.

A request is a line with a letter and eight digits: ``w`` writes these as the marker, ``s`` writes the marker's sector
64 times, and ``r`` only reads. The guest repeats the request at once. When it is done, it adds the marker, the
sectors of its disk and the BIOS's error code. It has not told QEMU that it flushes, so QEMU flushes each write.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import re
import secrets
import select
import socket
import time
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.consoles import Channel
from girginosvm.hypervisor.net import frames
from girginosvm.hypervisor.trial.interface import FrameProbe, GuestAnswer

_ECHO_TIMEOUT_S: Final = 3
_ANSWER_TIMEOUT_S: Final = 30
_TIMED_WRITES: Final = 64
_KEPT_BYTES: Final = 4096
_REVERSE_ARP: Final = 0x8035
_ALL_PROTOCOLS: Final = 3
_FRAME_ATTEMPTS: Final = 10
_FRAME_WAIT_S: Final = 0.5


async def ask(serial: Channel, letter: str, digits: str = "") -> GuestAnswer:
    """Send a request and return the answer. Raises HostError."""
    request, output = f"{letter}{digits or secrets.token_hex(4)}".encode(), b""

    async def wait_for(pattern: bytes, timeout_s: float) -> re.Match[bytes]:
        nonlocal output
        with contextlib.suppress(OSError):  # also a timeout
            async with asyncio.timeout(timeout_s):
                while not (match := re.search(pattern, output, re.DOTALL)):
                    if not (data := await serial.receive()):
                        raise ConnectionResetError
                    output = output[-_KEPT_BYTES:] + data
                return match
        raise HostError("console-missing", "the guest does not answer on its serial port")

    with contextlib.suppress(OSError):  # the wait then fails
        await serial.send(b"\n" + request + b"\n")
    await wait_for(request, _ECHO_TIMEOUT_S)
    began_s = time.monotonic()
    answer = await wait_for(request + rb" (.{8}) ([0-9a-f]{8}) ([0-9a-f]{8})\r\n", _ANSWER_TIMEOUT_S)
    flush_us = round((time.monotonic() - began_s) * 1e6 / _TIMED_WRITES) if letter == "s" else 0
    if status := int(answer[3], 16):
        raise HostError("volume-failed", f"the guest's disk has failed with the BIOS error {status:#x}")
    return GuestAnswer(re.sub(rb"[^!-~]", b"?", answer[1]).decode(), int(answer[2], 16) * 512, flush_us)


def is_echoed(probe: FrameProbe) -> bool:
    """Send the guest a reverse ARP request about itself, which its filter lets it return without any IP address."""
    guest, number = bytes.fromhex(probe.mac.replace(":", "")), secrets.token_bytes(8)
    try:
        with _packet_socket(probe.bridge, 0) as sender, _listener(probe) as listener:
            own = bytes.fromhex(probe.own_mac.replace(":", "")) or sender.getsockname()[4]
            request = frames.announcement(probe.mac, "")[12:] + number
            request = request.ljust(probe.size_bytes + 2, b"\0")
            for _ in range(_FRAME_ATTEMPTS):
                sender.send(guest + own + request)
                if _arrives(listener, own + guest + request):
                    return True
    except OSError as error:
        if error.errno not in (errno.EMSGSIZE, errno.ENOBUFS):  # too large for the bridge, or for its port
            raise HostError("netlink", f"cannot send through bridge {probe.bridge}: {error.strerror}") from error
    return False


def _listener(probe: FrameProbe) -> socket.socket:
    """Only a socket for all protocols sees the frames that leave through a tap."""
    if probe.own_tap:
        return _packet_socket(probe.own_tap, _ALL_PROTOCOLS)
    return _packet_socket(probe.bridge, _REVERSE_ARP)


def _packet_socket(device: str, protocol: int) -> socket.socket:
    packets = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    try:
        packets.settimeout(1)
        packets.bind((device, protocol))
    except OSError:
        packets.close()
        raise
    return packets


def _arrives(listener: socket.socket, frame: bytes) -> bool:
    end_s = time.monotonic() + _FRAME_WAIT_S
    while (left_s := end_s - time.monotonic()) > 0 and select.select([listener], [], [], left_s)[0]:
        if listener.recv(len(frame)) == frame:
            return True
    return False
