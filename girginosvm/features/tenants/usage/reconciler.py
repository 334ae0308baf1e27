"""Reports the traffic of this node's VMs, and asks to slow down those that have exceeded their plan's volume."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final

from girginosvm.core.errors import Conflict, NoQuorum, Unavailable
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.large_inputs import compute
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.tenants.usage.commands import MAX_VMS_IN_REPORT, AdjustThrottle, ReportTraffic
from girginosvm.features.tenants.usage.interfaces import Metering, load_metering, with_gateways
from girginosvm.features.tenants.usage.meter import TrafficMeter
from girginosvm.features.tenants.usage.traffic import due_speed_mbit_s
from girginosvm.features.vm.vm.options import decode_options
from girginosvm.state.reader import Reader

REPORT_INTERVAL_MS: Final = 15 * 60_000
# The idle VMs of a node whose plan has a volume, or that are slowed down.
_METERED_VMS: Final = f"""SELECT id, options FROM vm CROSS JOIN vm_option ON vm_option.vm = vm.id
  WHERE node = ? AND doomed = '' AND id NOT IN ({activity.vms_with(activity.TASK)})
  AND (options ->> 'throttled_mbit_s' OR options ->> 'plan' IN (SELECT plan FROM traffic_volume))"""


class TrafficReconciler:
    """Reads the counters twice a minute, since they are lost when a VM stops or moves, and reports every 15 minutes."""

    name = "usage"
    watched_tables = ("traffic_volume", "vm_extra")
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._meter = TrafficMeter()
        self._reported_ms = context.clock.monotonic_ms()
        self._asked_ms: dict[tuple[str, int], int] = {}  # by VM and speed

    async def reconcile(self, queue: WorkQueue) -> None:
        """Read the counters, report if it is time, and adjust the speeds."""
        metering = await self._context.read(self._metering)
        if metering is None:
            return
        now_ms, at_gateways = self._context.clock.monotonic_ms(), {}
        with queue.isolate("gateways"):
            at_gateways = await self._context.host.filter.meter(metering.spec)
        with queue.isolate("counters"):
            counters = with_gateways(await self._context.host.usage.read(), metering.vpc_taps, at_gateways)
            observe = partial(self._meter.observe, counters, metering.vpc_taps, now_ms, metering.accounts)
            await compute(len(counters), observe)
        if now_ms - self._reported_ms >= REPORT_INTERVAL_MS:
            await self._report()
            self._reported_ms = now_ms
        await self._adjust_speeds(now_ms)

    async def _adjust_speeds(self, now_ms: int) -> None:
        """Ask for the speed that each VM is due. A change that has failed is not asked for again at once."""
        self._asked_ms = {key: at_ms for key, at_ms in self._asked_ms.items() if now_ms - at_ms < REPORT_INTERVAL_MS}
        for vm, speed in await self._context.read(self._wrong_speeds):
            if (vm, speed) not in self._asked_ms:
                with contextlib.suppress(Conflict, Unavailable):  # the VM is being moved or changed
                    await self._context.propose(AdjustThrottle(vm=vm, node=self._context.node))
                    self._asked_ms = {key: at_ms for key, at_ms in self._asked_ms.items() if key[0] != vm}
                    self._asked_ms[vm, speed] = now_ms

    async def _report(self) -> None:
        """Send the bytes in batches. One whose outcome is unknown is not sent again."""
        while sums := self._meter.take(MAX_VMS_IN_REPORT):
            vms, accounts = tuple(each[:3] for each in sums), tuple(each.account for each in sums)
            try:
                await self._context.propose(ReportTraffic(node=self._context.node, vms=vms, accounts=accounts))
            except NoQuorum, Unavailable:  # it is certain that the log does not have it
                for each in sums:
                    self._meter.add(each)
                raise

    def _metering(self, reader: Reader) -> Metering | None:
        """Return None if the cluster records no traffic yet."""
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        return load_metering(reader, self._context.node, now_ms) if reader.has_table("traffic") else None

    def _wrong_speeds(self, reader: Reader) -> list[tuple[str, int]]:
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        vms = {vm: decode_options(text) for vm, text in reader.mapping(_METERED_VMS, (self._context.node,)).items()}
        return [
            (vm, speed)
            for vm, options in vms.items()
            if (speed := due_speed_mbit_s(reader, vm, options.plan, now_ms)) != options.throttled_mbit_s
        ]
