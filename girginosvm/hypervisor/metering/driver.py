"""The part of the driver ``PacketFilter`` that keeps the meters in force, and reads them."""

from __future__ import annotations

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import MeterSpec
from girginosvm.hypervisor.metering import rules
from girginosvm.hypervisor.net.nftables import Tables, delete_table, list_objects, replace_rules


class Meters:
    """Deletes its table only if that cannot be repaired, since the counters go with it. On a busy host, reports of
    nftables get lost between two readings, and the table then counts as changed every time."""

    def __init__(self) -> None:
        self._tables = Tables(rules.TABLE)
        self._written: MeterSpec | None = None

    async def read(self, spec: MeterSpec) -> dict[str, tuple[int, int]]:
        """See ``PacketFilter.meter``."""
        if self._tables.are_changed() or spec != self._written:
            await self._write(spec)
        if not spec.gateway_taps:
            return {}
        received, sent = [
            rules.counted_bytes(await list_objects("set", "bridge", rules.TABLE, name)) for name in rules.SETS
        ]
        return {tap: (received.get(tap, 0), sent.get(tap, 0)) for tap in spec.gateway_taps}

    async def _write(self, spec: MeterSpec) -> None:
        self._written, table = None, f"bridge {rules.TABLE}"
        script = replace_rules(table, rules.definitions(spec))
        try:
            await self._tables.write(script, is_complete=True)
        except HostError:  # another program has left something that conflicts with our definitions
            await self._tables.write(delete_table(table) + script, is_complete=True)
        self._written = spec
