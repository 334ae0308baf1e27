"""Probes guests on interfaces that are in no network, through the Unix sockets of their QEMU (ADR 0145).

The frames of a guest are not trusted. They are read at fixed offsets, within limits, and are never passed on. The guest
gets no answer to its own requests, so it finds no DHCP server, no gateway and no other owner of its addresses.
"""

from __future__ import annotations

import contextlib
import secrets
import socket
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from girginosvm.core.host.networks import IpAddress
from girginosvm.core.host.probe_types import IsolatedNic, NicAnswers
from girginosvm.hypervisor.guest_probe import probe_frames
from girginosvm.hypervisor.net import frames

OWN_MAC: Final = "02:67:76:74:72:79"
MAX_UNEXPECTED: Final = 8  # addresses of one interface
_SSH_PORT: Final = 22
_READ_BYTES: Final = 128 * 1024  # in one round; a guest that sends more waits
_MAX_FRAMES: Final = 1024  # looked at in one round
_MAX_FRAME_BYTES: Final = 128 * 1024  # more than QEMU sends
_DHCP_PORTS: Final = b"\0\x44\0\x43"
_FIRMWARE_CLIENTS: Final = (b"PXEClient", b"HTTPClient")


class GuestDialogue:
    """The requests for one interface, and what its guest has answered. It does no I/O."""

    def __init__(self, nic: IsolatedNic) -> None:
        self._nic = nic
        self._asked: list[IpAddress] = [ip_address(text) for text in nic.addresses]
        self._answered: set[IpAddress] = set()
        self._sequence = secrets.randbelow(1 << 31)
        self._has_ssh = self._asks_dhcp = False

    @property
    def answers(self) -> NicAnswers:
        """All that the guest has shown so far."""
        addresses = tuple(str(address) for address in self._asked if address in self._answered)
        return NicAnswers(addresses=addresses, has_ssh=self._has_ssh, asks_dhcp=self._asks_dhcp)

    def receive(self, frame: bytes) -> None:
        """Take note of a frame of the guest. An address that the guest mentions is asked for from now on."""
        if (answer := frames.read_answer(frame)) and (address := ip_address(answer[0])) in self._asked:
            self._answered.add(address)
        own = probe_frames.sender_address(frame) or _claimed_address(frame)
        has_room = len(self._asked) < len(self._nic.addresses) + MAX_UNEXPECTED
        if own and has_room and own not in self._asked and not (own.is_link_local or own.is_loopback):
            self._asked.append(own)
        self._has_ssh |= probe_frames.is_answer(frame, self._sequence, must_accept=True)
        self._asks_dhcp |= _is_dhcp_request(frame)

    def requests(self) -> list[bytes]:
        """Return the frames of one round. Asking for an address also tells the guest where to send its answers."""
        found, mac = [], self._nic.mac
        for address in self._asked:
            source4 = self._nic.gateway or self._neighbour(address)
            found.append(probe_frames.neighbour_request(OWN_MAC, mac, address, source4=source4))
            if address in self._answered and not self._has_ssh:
                found += probe_frames.connection_attempt(
                    OWN_MAC, mac, address, source4=source4, port=_SSH_PORT, sequence=self._sequence
                )
        return found

    def _neighbour(self, address: IpAddress) -> str:
        """Return the closest IPv4 address that is not the guest's, and cannot be the first or last of a subnet."""
        if address.version == 6:
            return ""
        nearby = (IPv4Address(int(address) ^ distance) for distance in range(1, 256))
        return next((str(each) for each in nearby if int(each) % 4 in (1, 2) and each not in self._asked), "")


def _claimed_address(frame: bytes) -> IpAddress | None:
    """Return the address that a guest tests for duplicates before it uses it (RFC 5227, 4862)."""
    kind = int.from_bytes(frame[12:14])
    address: IpAddress
    if kind == frames.ARP and len(frame) >= 42 and not any(frame[28:32]):
        address = IPv4Address(frame[38:42])
    elif kind == frames.IPV6 and len(frame) >= 78 and (frame[20], frame[54]) == (58, 135) and not any(frame[22:38]):
        address = IPv6Address(frame[62:78])
    else:
        return None
    return None if address.is_unspecified or address.is_multicast else address


def _is_dhcp_request(frame: bytes) -> bool:
    """A firmware that tries to boot from the network says nothing about the guest."""
    is_request = frame[12:14] == b"\x08\0" and frame[23:24] == b"\x11" and frame[34:38] == _DHCP_PORTS
    return is_request and not any(name in frame for name in _FIRMWARE_CLIENTS)


class _Link:
    """The connection to one interface. Each frame follows its length, which has four bytes. Raises OSError."""

    def __init__(self, path: str) -> None:
        self._received = self._unsent = b""
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._socket.connect(path)
        except OSError:
            self.close()
            raise

    def read(self) -> list[bytes]:
        """Return frames that have arrived."""
        with contextlib.suppress(BlockingIOError):
            if len(self._received) <= _MAX_FRAME_BYTES + 4:
                if not (data := self._socket.recv(_READ_BYTES)):
                    raise ConnectionResetError
                self._received += data
        found: list[bytes] = []
        start = 0
        while len(found) < _MAX_FRAMES and len(self._received) >= start + 4:
            if (length := int.from_bytes(self._received[start : start + 4])) > _MAX_FRAME_BYTES:
                raise ConnectionAbortedError
            if (end := start + 4 + length) > len(self._received):
                break
            found.append(self._received[start + 4 : end])
            start = end
        self._received = self._received[start:]
        return found

    def write(self, requests: list[bytes]) -> None:
        """Send frames, unless earlier ones still wait for the guest. Emulated cards drop frames below 60 bytes."""
        padded = (frame.ljust(60, b"\0") for frame in requests)
        self._unsent = self._unsent or b"".join(len(frame).to_bytes(4) + frame for frame in padded)
        with contextlib.suppress(BlockingIOError):
            self._unsent = self._unsent[self._socket.send(self._unsent, socket.MSG_NOSIGNAL) :]

    def close(self) -> None:
        """Close the socket. QEMU then drops the frames of the guest."""
        self._socket.close()


class IsolatedProbes:
    """The isolated interfaces of all VMs. No method waits."""

    def __init__(self) -> None:
        self._probed: dict[str, dict[IsolatedNic, tuple[_Link, GuestDialogue]]] = {}

    def exchange(self, vm: str, nics: tuple[IsolatedNic, ...]) -> dict[str, NicAnswers]:
        """See ``GuestProbes.probe_isolated``."""
        probed, answers = self._probed.pop(vm, {}), {}
        for ended in probed.keys() - set(nics):
            probed.pop(ended)[0].close()
        for nic in nics:
            try:
                link, dialogue = probed[nic] = probed.get(nic) or (_Link(nic.socket), GuestDialogue(nic))
                for frame in link.read():
                    dialogue.receive(frame)
                link.write(dialogue.requests())
                answers[nic.mac] = dialogue.answers
            except OSError:
                if nic in probed:
                    probed.pop(nic)[0].close()
        if probed:
            self._probed[vm] = probed
        return answers
