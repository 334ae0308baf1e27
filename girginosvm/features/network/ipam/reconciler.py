"""Announces the VMs that begin to run on this node, and sends router advertisements to its guests."""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import Announcement, RouterAdvertisement
from girginosvm.features.network.firewall.links import connected
from girginosvm.features.network.ipam.announcements import ReportAnnouncement
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import Interface, interfaces
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.large_inputs import compute
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_REPEATS: Final = 3  # a single frame may be lost
_REPEAT_MS: Final = 1000
_ADVERTISEMENT_MS: Final = 200_000
_RUNNING: Final = (
    "vm.node = ? AND vm.generation = (SELECT generation FROM vm_found WHERE vm = vm.id AND state = 'running')"
)
# The plus keeps SQLite from beginning with all VMs of the node.
_SOME_RUNNING: Final = f"vm.id IN (SELECT value FROM json_each(?)) AND +{_RUNNING}"
_REQUESTS: Final = """
SELECT a.*, node FROM announcement a CROSS JOIN vm ON vm.id = a.vm WHERE done < requested OR requested > ?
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
    watched_tables = ("announcement", *own_vms("vm_found"))
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._running: dict[str, set[tuple[str, ...]]] | None = None  # by VM: MAC address, bridge and addresses
        self._repeats: dict[tuple[str, str], int] = {}  # how many are left, by VM and MAC address
        self._forgotten = 0  # the newest request for which neighbour entries were deleted
        self._advertisements: dict[RouterAdvertisement, str] = {}  # with the ID of the VM
        self._next_repeat_ms = self._next_advertisement_ms = 0

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until announcements are repeated."""
        active = queue.active()
        changed = queue.changes.vms
        only = None if changed is None else changed.union(vm for vm, _ in self._repeats)
        nics, requests, only = await self._context.read(partial(self._load, only=only))
        leases = await self._context.host.leases.observe()
        closed = {vm for vm, lease in leases.items() if lease.spec and lease.spec.closed}
        reachable = [nic for nic in nics if nic.vm not in closed]
        now_ms = self._context.clock.monotonic_ms()
        for request, addresses in requests.items():
            if request.requested > self._forgotten:
                with queue.isolate(f"VM {request.vm}"):  # the entries expire by themselves
                    await self._context.host.neighbours.forget(addresses)
                self._forgotten = request.requested
            if request.node == self._context.node and request.done < request.requested and request.vm not in active:
                queue.submit(
                    request.vm, partial(self._carry_out, request, [nic for nic in nics if nic.vm == request.vm])
                )
        new = await compute(len(reachable), partial(self._find_new, reachable, only))
        self._repeats |= dict.fromkeys(new, _REPEATS)
        if new or (self._repeats and now_ms >= self._next_repeat_ms):
            due = [nic for nic in nics if (nic.vm, nic.mac) in self._repeats]
            self._repeats = {key: left - 1 for key, left in self._repeats.items() if left > 1}
            self._next_repeat_ms = now_ms + _REPEAT_MS
            with queue.isolate("announcements"):
                await self._announce(due)
        await self._advertise(reachable, only, queue, now_ms)
        return _REPEAT_MS / 1000 if self._repeats else None

    def _find_new(self, nics: list[Interface], only: frozenset[str] | None) -> list[tuple[str, str]]:
        """Remember the open interfaces of these VMs. Returns VM and MAC address of those that are new or changed."""
        running: dict[str, set[tuple[str, ...]]] = {}
        for nic in nics:
            running.setdefault(nic.vm, set()).add((nic.mac, nic.network.bridge, *nic.assigned))
        known = running if self._running is None else self._running
        new = [(vm, mac) for vm, present in running.items() for mac, *_ in present.difference(known.get(vm, ()))]
        if only is None:
            self._running = running
        else:
            for vm in only - running.keys():
                known.pop(vm, None)
            known.update(running)
        return new

    def _load(
        self, reader: Reader, only: frozenset[str] | None
    ) -> tuple[list[Interface], dict[_Request, tuple[str, ...]], frozenset[str] | None]:
        """Return the interfaces of the VMs that run here, the open requests with the addresses of their VM, and the IDs
        of the VMs that were read: ``only`` these and those of the requests, or None for all."""
        requests = {}
        for request in reader.load(_Request, _REQUESTS, (self._forgotten,)):
            own = interfaces(reader, "vm.id = ? AND kind <> 'vpc'", request.vm)
            requests[request] = tuple(address for nic in own for address in networks.guest_addresses(nic))
        if only is None:
            return connected(reader, interfaces(reader, _RUNNING, self._context.node)), requests, None
        only = only.union(request.vm for request in requests)
        nics = interfaces(reader, _SOME_RUNNING, msgspec.json.encode(only).decode(), self._context.node)
        return connected(reader, nics), requests, only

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
        problem = "" if nics else "the VM is not running, or has no connected interface"
        try:
            await self._announce(nics)
            self._repeats |= {(nic.vm, nic.mac): _REPEATS - 1 for nic in nics}
        except HostError as error:
            problem = error.detail[:500]
        node = self._context.node
        await self._context.propose(
            ReportAnnouncement(vm=request.vm, node=node, requested=request.requested, problem=problem)
        )

    async def _advertise(
        self, nics: list[Interface], only: frozenset[str] | None, queue: WorkQueue, now_ms: int
    ) -> None:
        """Send router advertisements, except on a bridge to a physical network, which has a router of its own."""
        kept = {} if only is None else {spec: vm for spec, vm in self._advertisements.items() if vm not in only}
        specs = kept | {
            RouterAdvertisement(
                nic.tap,
                nic.mac,
                nic.network.bridge,
                nic.address6 if "/" in nic.address6 else nic.network.cidr6,
                nic.network.mtu,
                tuple(server for server in msgspec.json.decode(nic.network.dns) if ":" in server),
            ): nic.vm
            for nic in nics
            if nic.network.slaac and nic.network.kind != "bridge"
        }
        is_due = specs != self._advertisements or now_ms >= self._next_advertisement_ms
        self._advertisements = specs
        if specs and is_due:
            queue.keep_running("solicitations", self._answer_solicitations)
            self._next_advertisement_ms = now_ms + _ADVERTISEMENT_MS
            await self._context.host.neighbours.advertise(tuple(specs))

    async def _answer_solicitations(self) -> None:
        neighbours = self._context.host.neighbours
        async for bridge in neighbours.solicitations():
            await neighbours.advertise(tuple(spec for spec in self._advertisements if spec.bridge == bridge))
