"""Announces the VMs that begin to run on this node, and sends router advertisements to its guests."""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import Announcement, RouterAdvertisement
from girginosvm.features.context import NodeContext
from girginosvm.features.ipam.announcements import ReportAnnouncement
from girginosvm.features.network import service as networks
from girginosvm.features.network.records import Interface, interfaces
from girginosvm.features.work_queue import WorkQueue
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_REPEATS: Final = 3  # a single frame may be lost
_REPEAT_MS: Final = 1000
_ADVERTISEMENT_MS: Final = 200_000
_RUNNING: Final = (
    "vm.node = ? AND vm.generation = (SELECT generation FROM vm_found WHERE vm = vm.id AND state = 'running')"
)
_REQUESTS: Final = """
SELECT a.*, node FROM announcement a JOIN vm ON vm.id = a.vm WHERE done < requested OR requested > ?
ORDER BY requested, vm"""


class _Request(Record, frozen=True, kw_only=True):
    """A user's request to announce a VM. ``requested`` and ``done`` are log indexes."""

    vm: str
    node: str
    requested: int
    done: int


class AnnouncementReconciler:
    """Announces each VM that appears in the running state on this node, as soon as its interfaces are open.

    The first round announces nothing: after a boot, the database may still have VMs here that run elsewhere.
    """

    name = "ipam"
    watched_tables = ("vm_found", "announcement")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._running: set[tuple[str, ...]] | None = None  # MAC address, bridge and addresses of each interface
        self._repeats: dict[str, int] = {}  # how many are left, by MAC address
        self._forgotten = 0  # the newest request for which neighbour entries were deleted
        self._advertisements: tuple[RouterAdvertisement, ...] = ()
        self._next_repeat_ms = self._next_advertisement_ms = 0

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until announcements are repeated."""
        active = queue.active()
        nics, requests = await self._context.read(self._load)
        leases = await self._context.host.leases.observe()
        closed = {vm for vm, lease in leases.items() if lease.spec and lease.spec.closed}
        reachable = [nic for nic in nics if nic.vm not in closed]
        now_ms = self._context.clock.monotonic_ms()
        running = {(nic.mac, nic.network.bridge, *nic.assigned) for nic in reachable}
        for request, addresses in requests.items():
            if request.requested > self._forgotten:
                with queue.isolate(f"VM {request.vm}"):  # the entries expire by themselves
                    await self._context.host.neighbours.forget(addresses)
                self._forgotten = request.requested
            if request.node == self._context.node and request.done < request.requested and request.vm not in active:
                queue.submit(
                    request.vm, partial(self._carry_out, request, [nic for nic in nics if nic.vm == request.vm])
                )
        new = set() if self._running is None else {mac for mac, *_ in running - self._running}
        self._running, self._repeats = running, self._repeats | dict.fromkeys(new, _REPEATS)
        if new or (self._repeats and now_ms >= self._next_repeat_ms):
            due = [nic for nic in nics if nic.mac in self._repeats]
            self._repeats = {mac: left - 1 for mac, left in self._repeats.items() if left > 1}
            self._next_repeat_ms = now_ms + _REPEAT_MS
            with queue.isolate("announcements"):
                await self._announce(due)
        await self._advertise(reachable, queue, now_ms)
        return _REPEAT_MS / 1000 if self._repeats else None

    def _load(self, reader: Reader) -> tuple[list[Interface], dict[_Request, tuple[str, ...]]]:
        """Return the interfaces of the VMs that run here, and the open requests with the addresses of their VM."""
        requests = {}
        for request in reader.load(_Request, _REQUESTS, (self._forgotten,)):
            own = interfaces(reader, "vm.id = ? AND kind <> 'vpc'", request.vm)
            requests[request] = tuple(address for nic in own for address in networks.guest_addresses(nic))
        return interfaces(reader, _RUNNING, self._context.node), requests

    async def _announce(self, nics: list[Interface]) -> None:
        """Announce these interfaces, except those of VMs that the standby node may have taken over."""
        leases, now_ms = await self._context.host.leases.observe(), self._context.clock.monotonic_ms()
        specs = tuple(
            Announcement(
                nic.tap, nic.mac, nic.network.bridge, networks.guest_addresses(nic), nic.network.kind == "routed"
            )
            for nic in nics
            if nic.vm not in leases or leases[nic.vm].may_announce(now_ms)
        )
        await self._context.host.neighbours.announce(specs, self._context.settings.uplink)

    async def _carry_out(self, request: _Request, nics: list[Interface]) -> None:
        problem = "" if nics else "the VM is not running"
        try:
            await self._announce(nics)
            self._repeats |= {nic.mac: _REPEATS - 1 for nic in nics}
        except HostError as error:
            problem = error.detail[:500]
        node = self._context.node
        await self._context.propose(
            ReportAnnouncement(vm=request.vm, node=node, requested=request.requested, problem=problem)
        )

    async def _advertise(self, nics: list[Interface], queue: WorkQueue, now_ms: int) -> None:
        """Send router advertisements, except on a bridge to a physical network, which has a router of its own."""
        specs = tuple(
            RouterAdvertisement(
                nic.tap,
                nic.mac,
                nic.network.bridge,
                nic.address6 if "/" in nic.address6 else nic.network.cidr6,
                nic.network.mtu,
                tuple(server for server in msgspec.json.decode(nic.network.dns) if ":" in server),
            )
            for nic in nics
            if nic.network.slaac and nic.network.kind != "bridge"
        )
        is_due = specs != self._advertisements or now_ms >= self._next_advertisement_ms
        self._advertisements = specs
        if specs and is_due:
            queue.keep_running("solicitations", self._answer_solicitations)
            self._next_advertisement_ms = now_ms + _ADVERTISEMENT_MS
            await self._context.host.neighbours.advertise(specs)

    async def _answer_solicitations(self) -> None:
        neighbours = self._context.host.neighbours
        async for bridge in neighbours.solicitations():
            await neighbours.advertise(tuple(spec for spec in self._advertisements if spec.bridge == bridge))
