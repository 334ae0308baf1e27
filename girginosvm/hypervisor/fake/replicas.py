"""The driver ``Replicas`` of the fake host. The other hosts are reached through ``ReplicaLink``."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ObservedDisk, ObservedPeer, ObservedReplica, ReplicaDisk, ReplicaSpec
from girginosvm.hypervisor.fake.backup_jobs import BackupJobs
from girginosvm.hypervisor.fake.replica_link import (
    INCONSISTENT,
    MISSING,
    UP_TO_DATE,
    FakeCopy,
    FakeResource,
    ReplicaLink,
)
from girginosvm.hypervisor.fake.state import FakeHostState

_POLL_S: Final = 0.05


class FakeReplicas:
    """Resources are in the section ``replicas``. Data of a resource that was taken down is in ``replica_data``, by the
    path of the first disk. ``problem`` returns what tests write to ``replication``, as ``problem``. The section
    ``replicas_connected`` has the VMs for which ``ObservedReplica.was_connected`` is true."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def problem(self) -> str:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.problem")
        return str(self._state.section("replication").get("problem", ""))

    async def version(self) -> int:
        """Return what tests write to ``replication``, as ``version``."""
        return int(self._state.section("replication").get("version", 0))

    async def observe(self) -> tuple[ObservedReplica, ...]:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.observe")
        replicas, known = self._observe(), self._state.section("replicas_connected")
        if new := {replica.vm: True for replica in replicas if replica.is_compared and replica.vm not in known}:
            with self._state.edit("replicas_connected") as connected:
                connected.update(new)
        return tuple(
            msgspec.structs.replace(each, was_connected=each.vm in known or each.vm in new) for each in replicas
        )

    async def ensure(self, spec: ReplicaSpec) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.ensure")
        self._require_backing(spec)
        if before := self._state.section("replicas").get(spec.vm):
            old, kept = msgspec.convert(before, ReplicaSpec), {disk.backing for disk in spec.disks}
            self._require_unused(
                msgspec.structs.replace(old, disks=tuple(d for d in old.disks if d.backing not in kept))
            )
        saved = self._state.section("replica_data").get(spec.disks[0].backing)
        with self._state.edit("replicas") as replicas:
            replicas[spec.vm] = msgspec.to_builtins(spec)
        with _link(spec).edit() as resource:
            if before and before["node"] != spec.node and before["node"] in resource.copies:
                resource.rename(before["node"], spec.node)
            copy = resource.copies.get(spec.node)
            if copy is None:
                copy = resource.copies[spec.node] = msgspec.convert(saved or {}, FakeCopy, str_keys=True)
            if not copy.up or copy.disk == MISSING:
                with self._state.edit("replicas_connected") as connected:
                    connected.pop(spec.vm, None)
            copy.endpoints = f"{spec.port} {sorted((node.id, node.address) for node in spec.nodes)}"
            link = f"{spec.secret} {copy.endpoints}"
            if not copy.up or copy.link != link:
                copy.up, copy.connects, copy.link = True, True, link
            if copy.disk == MISSING:
                resource.attach(spec.node)
                # drbdadm(8) of DRBD 9 connects last, and not at all after a refusal.
                copy.connects |= not (copy.is_refused and resource.is_version_9)
            _set_disks(copy, spec)
            for node in sorted(_peers(before) - {spec.node, *(each.id for each in spec.nodes)}):
                resource.settle()
                resource.forget_peer(spec.node, node)
        if copy.is_refused:
            raise HostError("replica-failed", "DRBD: Failure: (150) Can only attach to the data we lost last")

    async def make_room(self, vm: str, number: int, size_bytes: int) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.make_room")
        self._extend(self._require(vm), number, size_bytes)

    async def grow(self, vm: str, number: int, size_bytes: int) -> bool:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.grow")
        spec = self._require(vm)
        if (replica := _observe(spec)) and replica.primary and replica.is_in_sync:
            self._extend(spec, number, size_bytes)
            with _link(spec).edit() as resource:
                copies = [resource.copies[spec.node], *resource.peers(spec.node)]
                for copy in copies if all(copy.room.get(number, 0) >= size_bytes for copy in copies) else ():
                    copy.sizes[number] = max(copy.sizes[number], size_bytes)
        return _link(spec).read().copies[spec.node].sizes[_get_disk(spec, number).number] >= size_bytes

    async def compare(self, vm: str, number: int, start_bytes: int, end_bytes: int) -> int:
        """See ``Replicas``. The content of a copy counts as one block."""
        await self._state.apply_faults("replicas.compare")
        spec = self._require(vm)
        if not ((replica := _observe(spec)) and replica.is_in_sync):
            raise HostError("replica-not-ready", f"the copies of {vm} are not connected and up to date")
        if not spec.verifiable or replica.find_disk(number) is None:
            raise HostError("replica-refused", f"DRBD cannot verify volume {number} of {vm}")
        resource = _link(spec).read()
        return 4096 * any(peer.content != resource.copies[spec.node].content for peer in resource.peers(spec.node))

    async def erase_signature(self, path: str) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.erase_signature")
        if path not in self._state.section("volumes"):
            raise HostError("volume-failed", f"{path}: No such file or directory")

    async def activate_disk(self, vm: str, number: int) -> bool:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.activate_disk")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            copies = [resource.copies[spec.node], *resource.peers(spec.node)]
            if len(copies) < 2 or any(number not in copy.sizes for copy in copies):
                return False
            for copy in copies if _get_disk(spec, number).is_spare else ():
                copy.new_disks = [each for each in copy.new_disks if each != number]
            return all(number not in copy.new_disks for copy in copies)

    async def skip_first_sync(self, vm: str) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.skip_first_sync")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            copies = [resource.copies[spec.node], *resource.peers(spec.node)]
            if len(copies) == len(spec.nodes) and all(copy.disk == UP_TO_DATE for copy in copies):
                return
            if len(copies) < len(spec.nodes) or any(copy.history for copy in copies):
                raise HostError("replica-refused", f"the copies of {vm} are not all connected and new")
            for copy in copies:
                copy.disk = UP_TO_DATE
            resource.begin_generation(spec.node)

    async def promote(self, vm: str, *, force: bool = False) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.promote")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            copy, peers = resource.copies[spec.node], resource.peers(spec.node)
            if copy.primary:
                return
            if spec.node in resource.unaware or any(
                peer.primary and not (peer.two_primaries and copy.two_primaries) for peer in peers
            ):
                raise HostError("replica-refused", f"another host writes to the disks of {vm}")
            if copy.new_disks and not force:
                raise HostError("replica-refused", f"this host has no up-to-date copy of a new disk of {vm}")
            if copy.fencing and not peers and len(spec.nodes) > 1:  # DRBD 9 refuses that also with force
                raise HostError("replica-refused", f"nothing has fenced the other copy of the disks of {vm}")
            if copy.is_only_consistent and len(spec.nodes) > 1 and not force:
                raise HostError("replica-refused", f"another host may have taken the disks of {vm} over")
            copy.owes_generation = False
            if not any(each.disk == UP_TO_DATE for each in (copy, *peers)):
                if not force or copy.disk == MISSING:
                    raise HostError("replica-refused", f"this host has no up-to-date copy of the disks of {vm}")
                copy.disk = UP_TO_DATE
                resource.begin_generation(spec.node)
            elif not peers and resource.is_version_9 and not copy.is_only_consistent:
                copy.owes_generation = True
            elif not peers or len(peers) + 1 < len(spec.nodes):
                resource.begin_generation(spec.node)
            copy.primary, copy.flushed, copy.discards, copy.is_only_consistent = True, None, False, False
            copy.exposed = resource.current_copies(spec.node)[0].history[-1]

    async def demote(self, vm: str) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.demote")
        spec = self._require(vm)
        self._require_unused(spec)
        with _link(spec).edit() as resource:
            if resource.copies[spec.node].primary:
                for peer in resource.peers(spec.node):
                    peer.flushed = None  # DRBD 9 waits here until the other hosts have completed their flushes
            resource.copies[spec.node].primary = False

    async def allow_two_primaries(self, vm: str, *, allowed: bool) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.allow_two_primaries")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            copy = resource.copies[spec.node]
            if not allowed and copy.primary and any(peer.primary for peer in resource.peers(spec.node)):
                raise HostError("replica-refused", f"two hosts write to the disks of {vm}")
            copy.two_primaries = allowed

    async def set_fencing(self, vm: str, *, enabled: bool) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.set_fencing")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            resource.copies[spec.node].fencing = enabled

    async def resume_writes(self, vm: str) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.resume_writes")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            if resource.copies[spec.node].suspended:
                resource.copies[spec.node].suspended = False
                resource.begin_generation(spec.node)

    async def disconnect(self, vm: str) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.disconnect")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            resource.copies[spec.node].connects = False

    async def reconnect(self, vm: str, *, discard_own_data: bool = False) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.reconnect")
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            copy = resource.copies[spec.node]
            if discard_own_data and copy.primary:
                raise HostError("replica-refused", f"this host writes to the disks of {vm}")
            if not resource.peers(spec.node):
                copy.connects, copy.discards, copy.two_primaries = True, discard_own_data, False

    async def remove(self, vm: str) -> None:
        """See ``Replicas``."""
        await self._state.apply_faults("replicas.remove")
        record = self._state.section("replicas").get(vm)
        if record is None:
            return
        spec = msgspec.convert(record, ReplicaSpec)
        self._require_unused(spec)
        with _link(spec).edit() as resource:
            copy = resource.copies.get(spec.node)
            if copy is not None:
                self._give_up_room(spec, copy)
                with self._state.edit("replica_data") as data:
                    kept = FakeCopy(
                        disk=copy.disk,
                        history=copy.history,
                        content=copy.content,
                        sizes=copy.sizes,
                        room=copy.room,
                        has_lost_cache=copy.has_lost_cache,
                        is_marked=copy.is_marked,
                        has_crashed=copy.has_crashed,
                    )
                    data[spec.disks[0].backing] = msgspec.to_builtins(kept, str_keys=True)
                copy.up = False
                resource.settle()
                del resource.copies[spec.node]
        with self._state.edit("replicas") as replicas:
            replicas.pop(vm, None)

    async def events(self) -> AsyncIterator[str]:
        """See ``Replicas``. Also yields what other hosts and tests change."""
        known = {replica.vm: replica for replica in self._observe()}
        yield ""
        while True:
            await asyncio.sleep(_POLL_S)
            present = {replica.vm: replica for replica in self._observe()}
            changed = [vm for vm in sorted({*known, *present}) if known.get(vm) != present.get(vm)]
            known = present
            for vm in changed:
                yield vm

    # For the end of the host:

    def flush(self) -> None:
        """Write the caches of all copies to their disks, as an orderly shutdown does."""
        for copy in self._edit_copies():
            copy.flushed = None

    def lose_power(self) -> None:
        """Take all resources down without a word to the other hosts."""
        for copy in self._edit_copies():
            copy.up = False

    def _edit_copies(self) -> Iterator[FakeCopy]:
        for spec in msgspec.convert(list(self._state.section("replicas").values()), list[ReplicaSpec]):
            with _link(spec).edit() as resource:
                if spec.node in resource.copies:
                    yield resource.copies[spec.node]

    # For tests: what the guest does.

    def write(self, vm: str, content: str) -> None:
        """Write to the disks. Raises BlockingIOError instead of waiting, and OSError when this host is not primary or
        reaches no up-to-date copy."""
        spec = self._require(vm)
        with _link(spec).edit() as resource:
            copy, peers = resource.copies[spec.node], resource.peers(spec.node)
            if not copy.primary:
                raise OSError(f"{vm}: Read-only file system")
            if copy.suspended or spec.node in resource.unaware:
                raise BlockingIOError(f"{vm}: writes are suspended")
            is_written = resource.write(spec.node, content)
            if is_written and len(peers) + 1 < len(spec.nodes):
                copy.unsent_bytes += len(content)
        if not is_written:
            raise OSError(errno.EIO, f"{vm}: Input/output error")

    def read(self, vm: str) -> str:
        """Read the disks. Raises OSError when this host is not primary or reaches no up-to-date copy."""
        spec = self._require(vm)
        resource = _link(spec).read()
        if not resource.copies[spec.node].primary:
            raise OSError(f"{vm}: Wrong medium type")
        if not (current := resource.current_copies(spec.node)):
            raise OSError(errno.EIO, f"{vm}: Input/output error")
        return current[0].content

    def _observe(self) -> tuple[ObservedReplica, ...]:
        records = self._state.section("replicas")
        observed = (_observe(msgspec.convert(records[vm], ReplicaSpec)) for vm in sorted(records))
        return tuple(replica for replica in observed if replica is not None)

    def _require(self, vm: str) -> ReplicaSpec:
        """Return the resource, or raise HostError when it is not up."""
        record = self._state.section("replicas").get(vm)
        spec = msgspec.convert(record, ReplicaSpec) if record else None
        copy = _link(spec).read().copies.get(spec.node) if spec else None
        if spec is None or copy is None or not copy.up:
            raise HostError("replica-missing", f"DRBD on this host has no resource {vm}")
        return spec

    def _require_unused(self, spec: ReplicaSpec) -> None:
        """Raise HostError while a domain, or the server of an export, has one of the disks open."""
        devices = {f"drbd{disk.minor}" for disk in spec.disks}
        if devices & {Path(path).name for path in BackupJobs(self._state).served_paths()}:
            raise HostError("replica-in-use", f"a program has the disks of {spec.vm} open")
        for domain in self._state.section("domains").values():
            live = domain.get("live") or {}
            if devices & {Path(disk["path"]).name for disk in live.get("disks", ())}:
                raise HostError("replica-in-use", f"a program has the disks of {spec.vm} open")

    def _require_backing(self, spec: ReplicaSpec) -> None:
        for disk in spec.disks:
            if disk.backing not in self._state.section("volumes"):
                raise HostError("volume-lost", f"{disk.backing}: No such file or directory")

    def _give_up_room(self, spec: ReplicaSpec, copy: FakeCopy) -> None:
        with self._state.edit("volumes") as volumes:
            for disk in spec.disks:
                size_bytes = copy.sizes.get(disk.number, 0)
                if copy.room.get(disk.number, 0) > size_bytes and disk.backing in volumes:
                    volumes[disk.backing], copy.room[disk.number] = backing_bytes(size_bytes), size_bytes

    def _extend(self, spec: ReplicaSpec, number: int, size_bytes: int) -> None:
        backing = _get_disk(spec, number).backing
        if backing not in self._state.section("volumes"):
            return
        with self._state.edit("volumes") as volumes:
            volumes[backing] = max(volumes[backing], backing_bytes(size_bytes))
        with _link(spec).edit() as resource:
            room = resource.copies[spec.node].room
            room[number] = max(room[number], size_bytes)


def _get_disk(spec: ReplicaSpec, number: int) -> ReplicaDisk:
    disk = next((disk for disk in spec.disks if disk.number == number), None)
    if disk is None:
        raise HostError("replica-missing", f"the DRBD resource {spec.vm} has no volume {number} on this host")
    return disk


def _peers(record: dict[str, Any] | None) -> set[str]:
    return {node["id"] for node in record["nodes"]} - {record["node"]} if record else set()


def _set_disks(copy: FakeCopy, spec: ReplicaSpec) -> None:
    """Add and remove disks. Those that a copy has already keep their size."""
    numbers = {disk.number for disk in spec.disks}
    added = [disk.number for disk in spec.disks if disk.is_spare and disk.number not in copy.sizes]
    copy.new_disks = [number for number in (*copy.new_disks, *added) if number in numbers]
    copy.sizes = {disk.number: copy.sizes.get(disk.number, disk.size_bytes) for disk in spec.disks}
    copy.room = {disk.number: copy.room.get(disk.number, disk.size_bytes) for disk in spec.disks}


def require_primary(state: FakeHostState, vm: str, paths: Iterable[str]) -> None:
    """Raise HostError if one of these disks is replicated, and this host is its secondary: QEMU cannot open it."""
    if record := state.section("replicas").get(vm):
        spec = msgspec.convert(record, ReplicaSpec)
        copy, devices = _link(spec).read().copies.get(spec.node), {f"drbd{disk.minor}" for disk in spec.disks}
        for path in paths:
            if Path(path).name in devices and copy is not None and not copy.primary:
                raise HostError("libvirt-refused", f"Could not open '{path}': Wrong medium type")


def _link(spec: ReplicaSpec) -> ReplicaLink:
    return ReplicaLink(spec.vm)


def _observe(spec: ReplicaSpec) -> ObservedReplica | None:
    resource = _link(spec).read()
    copy = resource.copies.get(spec.node)
    if copy is None or not copy.up:
        return None
    peers = tuple(_observe_peer(spec, resource, copy, node.id) for node in spec.nodes if node.id != spec.node)
    return ObservedReplica(
        vm=spec.vm,
        primary=copy.primary,
        disk="consistent" if copy.is_only_consistent and peers and copy.disk == UP_TO_DATE else copy.disk,
        disks=tuple(
            ObservedDisk(
                number=disk.number,
                size_bytes=copy.sizes.get(disk.number, 0),
                is_attached=disk.number in copy.sizes and copy.disk != MISSING,
                is_spare=disk.is_spare,
            )
            for disk in spec.disks
        ),
        peers=peers,
        fencing=copy.fencing,
        suspended=copy.suspended,
        discards=copy.discards,
        has_failed=copy.disk == MISSING and not copy.is_refused,
    )


def _observe_peer(spec: ReplicaSpec, resource: FakeResource, copy: FakeCopy, node: str) -> ObservedPeer:
    if last := resource.unaware.get(spec.node):
        return ObservedPeer(node=node, connection="connected", primary=last.primary, disk=last.disk)
    if not resource.is_connected(spec.node, node):
        connection = "connecting" if copy.connects else "off"
        return ObservedPeer(node=node, connection=connection, out_of_sync_bytes=copy.unsent_bytes)
    peer = resource.copies[node]
    is_syncing = (copy.disk == INCONSISTENT) != (peer.disk == INCONSISTENT)
    percent = resource.sync_percent if is_syncing else 100
    total_bytes = sum(disk.size_bytes for disk in spec.disks)
    return ObservedPeer(
        node=node,
        connection="connected",
        primary=peer.primary,
        disk=MISSING if any(not d.is_spare and d.number not in peer.sizes for d in spec.disks) else peer.disk,
        synced_percent=percent,
        out_of_sync_bytes=total_bytes * (100 - percent) // 100,
    )
