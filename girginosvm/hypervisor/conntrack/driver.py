"""The driver ``Connections``. A file says which interfaces the table of connections has entries of, so a new process
notices what has changed while no agent ran."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.connection_types import TrackingSpec
from girginosvm.hypervisor.conntrack import entries, rules, table_sizes
from girginosvm.hypervisor.conntrack.owners import Cleanup, Record, addresses_of, record_of
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.iproute import run_batch
from girginosvm.hypervisor.net.nftables import Tables
from girginosvm.hypervisor.process import run

_BRIDGE_PROBE = b'table bridge girginosvm_probe { chain probe { meta ibrname "probe" ct state new; }; }\n'


class KernelConnections:
    """The interface ``Connections``. ``runtime_dir`` is empty after a boot, as the table of connections is."""

    def __init__(self, runtime_dir: Path) -> None:
        self._tables = Tables(rules.TABLE)
        self._file = runtime_dir / "tracked-interfaces.json"
        self._tracks_on_bridges: bool | None = None
        self._applied: TrackingSpec | None = None

    async def apply(self, spec: TrackingSpec) -> None:
        """See ``Connections``. Entries are deleted also if the kernel refuses the rules."""
        await asyncio.to_thread(table_sizes.enlarge, len(spec.interfaces), spec.max_connections)
        if spec == self._applied and not self._tables.are_changed():
            return
        self._applied = None
        try:
            await self._write_rules(spec)
        finally:
            await self._clean_up(spec)
        self._applied = spec

    async def _write_rules(self, spec: TrackingSpec) -> None:
        if self._tracks_on_bridges is None and spec.interfaces:
            self._tracks_on_bridges = not (await run("nft", "--check", "-f", "-", stdin=_BRIDGE_PROBE)).code
        await self._tables.ensure(rules.definitions(spec, tracks_on_bridges=bool(self._tracks_on_bridges)))

    async def _clean_up(self, spec: TrackingSpec) -> None:
        """Without a record nothing is deleted: the VMs of a release that kept none must keep their connections."""
        before = self._read_record()
        try:
            if before is not None:
                cleanup = await asyncio.to_thread(Cleanup, before, spec)
                await asyncio.to_thread(_end_connections, cleanup)
                await _forget_neighbours(cleanup)
            if (after := record_of(spec, before)) != before:
                self._write_record(after)
        except OSError as error:
            raise HostError("netlink", f"cannot delete the tracked connections of former VMs: {error}") from error

    def _read_record(self) -> Record | None:
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=Record)
        except OSError, msgspec.DecodeError:
            return None

    def _write_record(self, record: Record) -> None:
        new = self._file.with_suffix(".new")
        new.write_bytes(msgspec.json.encode(record))
        new.replace(self._file)


def _end_connections(cleanup: Cleanup) -> None:
    if prefixes := cleanup.prefixes():
        fates = [(cleanup.fate(entry), entry) for entry in entries.find(prefixes)]
        entries.delete([entry for fate, entry in fates if fate == "delete"])
        entries.add_mark([entry for fate, entry in fates if fate == "block"], marks.ENDED)


async def _forget_neighbours(cleanup: Cleanup) -> None:
    """The host would send the packets of a new owner to the MAC address of the last one."""
    devices = {name for _, name in socket.if_nameindex()}
    owners = [owner for owner in cleanup.changed_owners if owner.bridge in devices]
    targets = {(text, owner.bridge) for owner in owners for text in addresses_of(owner)}
    await run_batch([f"neighbour flush to {text} dev {bridge}" for text, bridge in sorted(targets)])
