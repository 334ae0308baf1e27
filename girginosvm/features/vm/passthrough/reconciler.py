"""Reports the devices of this node when they differ from those in the database."""

from __future__ import annotations

from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.passthrough.commands import ReportHostDevices
from girginosvm.features.vm.passthrough.own_host import mark_held, scan
from girginosvm.features.vm.passthrough.records import MAX_DEVICES_OF_NODE, reported_devices
from girginosvm.state.reader import Reader

# While the cluster does not know this node, the database is read this often.
_WAIT_S: Final = 0.5


class HostDeviceReconciler:
    """Looks at the host once a minute."""

    name = "passthrough"
    watched_tables = ("device_mapping", "safeguard", *own_vms("device_booking"))
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Compare the host's devices with the stored ones, and report them if they differ."""
        context, node = self._context, self._context.node
        if not await context.read(lambda reader: reader.has_table("host_device")):
            return None
        if (booked := await context.read(self._booked_addresses)) is None:
            return _WAIT_S
        found = await mark_held(context, [each.device for each in await scan(context, booked)])
        # A host with too many leaves out virtual functions first, and never what is booked.
        found.sort(key=lambda device: (device.address not in booked, device.kind == "vf"))
        devices = tuple(sorted(found[:MAX_DEVICES_OF_NODE], key=lambda device: device.address))
        if devices != await context.read(lambda reader: reported_devices(reader, node)):
            await context.propose(ReportHostDevices(node=node, devices=devices))
        return None

    def _booked_addresses(self, reader: Reader) -> frozenset[str] | None:
        """Return None while the cluster does not know this node."""
        node = (self._context.node,)
        if not reader.one("SELECT 1 FROM node WHERE id = ?", node):
            return None
        return frozenset(reader.column("SELECT address FROM device_booking WHERE node = ? ORDER BY address", node))
