"""The planned reboot or power-off of a host: its VMs with high availability move away before, and return afterwards."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.ha.planned_move import host_shutdown_commands


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.planned_move.host_shutdown_reconciler import (
        HostShutdownReconciler,  # only the agent needs it
    )

    return (HostShutdownReconciler(context),)


MANIFEST: Final = Feature(
    name="host_shutdown",
    actions=(
        host_shutdown_commands.BeginHostShutdown,
        host_shutdown_commands.MoveBeforeShutdown,
        host_shutdown_commands.EndHostShutdown,
    ),
    reconcilers=_reconcilers,
    event_messages={
        "node.shutdown-begun": "the host of node {name} shuts down; its VMs with high availability move away",
        "node.shutdown-ended": "the host of node {name} is back after its shutdown; its VMs return",
    },
)
