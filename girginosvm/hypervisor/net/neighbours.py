"""The driver ``Neighbours``: sends and receives frames of ARP and neighbour discovery (packet(7))."""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
import struct
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import Announcement, DhcpEvent, DhcpSettings, RouterAdvertisement
from girginosvm.hypervisor.dhcp.server import serve
from girginosvm.hypervisor.net import frames
from girginosvm.hypervisor.net.host_devices import find_routed_uplink
from girginosvm.hypervisor.net.iproute import run_batch, show

_ATTEMPTS: Final = 2
_ANSWER_WAIT_S: Final = 0.4
_PROBE_INTERVAL_S: Final = 0.002
_MAX_ANSWERS: Final = 4  # for one address
_ICMPV6_FILTER: Final = 1
_ONLY_SOLICITATIONS: Final = ((1 << 256) - 1 - (1 << 133)).to_bytes(32, "little")
_SOLICITATION_INTERVAL_S: Final = 1.0
_MAX_SOLICITATIONS: Final = 1000  # in one interval; the kernel drops the others


class HostNeighbours:
    """The interface ``Neighbours``. Closing a packet socket waits for the kernel, so they are used in threads."""

    async def announce(self, specs: tuple[Announcement, ...], uplink: str) -> None:
        """See ``Neighbours``."""
        present = {name for _, name in socket.if_nameindex()}
        running = [spec for spec in specs if spec.tap in present and spec.bridge in present]
        # The bridge itself does not learn from frames that the host sends.
        await run_batch([f"fdb replace {spec.mac} dev {spec.tap} master dynamic" for spec in running], "bridge")
        uplink = await find_routed_uplink(uplink) if any(spec.is_routed for spec in running) else ""
        await asyncio.to_thread(_announce, running, uplink)

    async def forget(self, addresses: tuple[str, ...]) -> None:
        """See ``Neighbours``."""
        learned = [
            row for row in await show("neighbour") if row["dst"] in addresses and "PERMANENT" not in row["state"]
        ]
        await run_batch([f"neighbour delete {row['dst']} dev {row['dev']}" for row in learned])

    async def probe(self, bridge: str, addresses: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
        """See ``Neighbours``."""
        answers = await asyncio.to_thread(_probe, bridge, addresses) if addresses else {}
        for link in await show("address", "show", "dev", bridge):
            answers |= {own["local"]: (link["address"],) for own in link["addr_info"] if own["local"] in addresses}
        return answers

    async def advertise(self, specs: tuple[RouterAdvertisement, ...]) -> None:
        """See ``Neighbours``."""
        await asyncio.to_thread(_advertise, specs)

    def serve_dhcp(self, guests: Mapping[str, DhcpSettings]) -> AsyncIterator[DhcpEvent]:
        """See ``Neighbours``."""
        return serve(guests)

    async def solicitations(self) -> AsyncIterator[str]:
        """See ``Neighbours``."""
        with socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6) as listener:
            listener.setsockopt(socket.IPPROTO_ICMPV6, _ICMPV6_FILTER, _ONLY_SOLICITATIONS)
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            while True:
                await asyncio.sleep(_SOLICITATION_INTERVAL_S)
                bridges = set()
                with contextlib.suppress(OSError):  # none is left
                    for _ in range(_MAX_SOLICITATIONS):
                        info = listener.recvmsg(8, 64)[1][0][2]
                        bridges.add(socket.if_indextoname(struct.unpack("16xI", info)[0]))
                for bridge in bridges:
                    yield bridge


@contextlib.contextmanager
def _packet_socket() -> Iterator[socket.socket]:
    try:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as packets:
            packets.settimeout(1)
            yield packets
    except OSError as error:
        raise HostError("netlink", f"cannot send to the neighbours: {error}") from error


def _bind(packets: socket.socket, device: str, protocol: int = 0) -> str:
    """Use a device, and return its MAC address."""
    packets.bind((device, protocol))
    return str(packets.getsockname()[4].hex(":"))


def _announce(specs: list[Announcement], uplink: str) -> None:
    with _packet_socket() as packets:
        for spec in specs:
            own_mac = _bind(packets, uplink if spec.is_routed else spec.bridge)
            for address in spec.addresses or ("",):
                packets.send(frames.announcement(own_mac if spec.is_routed else spec.mac, address))


def _advertise(specs: tuple[RouterAdvertisement, ...]) -> None:
    with _packet_socket() as packets:
        packets.setblocking(False)
        for spec in specs:
            with contextlib.suppress(OSError):  # the VM is off or paused
                packets.sendto(frames.router_advertisement(_bind(packets, spec.bridge), spec), (spec.tap, frames.IPV6))


def _probe(bridge: str, addresses: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
    answers: dict[str, set[str]] = {address: set() for address in addresses}

    def collect(seconds: float) -> None:
        end_s = time.monotonic() + seconds
        while (left_s := end_s - time.monotonic()) > 0 and select.select([packets], [], [], left_s)[0]:
            address, mac = frames.read_answer(packets.recv(128)) or ("", "")
            if address in answers and len(answers[address]) < _MAX_ANSWERS:
                answers[address].add(mac)

    with _packet_socket() as packets:
        own_mac = _bind(packets, bridge, frames.IPV6 if ":" in addresses[0] else frames.ARP)
        for _ in range(_ATTEMPTS):
            for address in [address for address, macs in answers.items() if not macs]:
                packets.send(frames.probe(own_mac, address))
                collect(_PROBE_INTERVAL_S)
            collect(_ANSWER_WAIT_S)
    return {address: tuple(sorted(macs)) for address, macs in answers.items() if macs}
