"""Keeps the pins in force on this node, and reports who violates them."""

from __future__ import annotations

from functools import partial

import msgspec

from girginosvm.core.host.network_types import GatewayPin, PinViolation
from girginosvm.features.network.arpguard.commands import MAX_VIOLATIONS, ReportViolations
from girginosvm.features.network.arpguard.records import all_pins, reported_violations
from girginosvm.features.network.network.load_desired import expected_interfaces
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader


class ArpGuardReconciler:
    """Writes the pins into the kernel, for the ports that their bridges have and for those that VMs will get."""

    name = "arpguard"
    watched_tables = ("pin", "network", "vm_foreign", *own_vms("vm_nic", "vm_migration"))
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        host = self._context.host
        pins, reported = await self._context.read(self._load)
        ports = {bridge.name: bridge.ports for bridge in await host.bridges.observe()} if pins else {}
        specs = (
            msgspec.structs.replace(pin, ports=tuple(sorted({*pin.ports, *ports.get(pin.bridge, ())}))) for pin in pins
        )
        violations = (await host.filter.pin_gateways(tuple(specs)))[:MAX_VIOLATIONS]
        if set(violations) != reported:
            queue.keep_running("report", partial(self._report, violations))
        return None

    async def _report(self, violations: tuple[PinViolation, ...]) -> None:
        await self._context.propose(ReportViolations(node=self._context.node, violations=violations))

    def _load(self, reader: Reader) -> tuple[list[GatewayPin], set[PinViolation]]:
        stored = all_pins(reader)
        if not stored:
            return [], set()
        nics = expected_interfaces(reader, self._context.node)
        pins = [
            GatewayPin(
                pin.id,
                pin.bridge,
                pin.address,
                tuple(pin.macs.split()),
                tuple(nic.tap for nic in nics if nic.network.bridge == pin.bridge),
            )
            for pin in stored
        ]
        return pins, reported_violations(reader, self._context.node)
