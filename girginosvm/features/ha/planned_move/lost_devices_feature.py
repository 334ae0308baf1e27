"""Moves a running VM to its standby node when its host has lost the VM's disk or the uplink of its network."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.ha.planned_move import lost_devices_commands, lost_devices_schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.planned_move.lost_devices_reconciler import (
        LostDeviceReconciler,  # only the agent needs it
    )

    return (LostDeviceReconciler(context),)


MANIFEST: Final = Feature(
    name="lost_devices",
    actions=(lost_devices_commands.ReportLostUplinks, lost_devices_commands.MoveAfterLostDevice),
    schema=lost_devices_schema.CHANGES,
    holdings=(Holding("lost_uplink", node=Delete()),),
    reconcilers=_reconcilers,
    starts_without_quorum=True,  # a node offers its VMs only while it has no leader
    event_messages={
        "node.uplink-lost": "the network card of bridge {bridge} of node {name} has no link",
        "node.uplink-back": "bridge {bridge} of node {name} no longer lacks its link",
        "vm.device-lost": "VM {name} leaves its node: {why}",
    },
)
