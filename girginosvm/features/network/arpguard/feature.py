"""The manifest of the feature ``arpguard``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.network.arpguard import commands, queries, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.network.arpguard.reconciler import ArpGuardReconciler  # only the agent needs it

    return (ArpGuardReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.network.arpguard.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="arpguard",
    actions=(queries.ListPins, commands.PinGateway, commands.UnpinGateway, commands.ReportViolations),
    schema=schema.CHANGES,
    holdings=(
        Holding("pin", network=Delete()),
        Holding("pin_violation", node=Delete()),
    ),
    # A wrong pin disconnects all VMs of a bridge, and its hosts if they use the same gateway.
    admin_permissions=("arpguard.change",),
    handlers=_handlers,
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "network.pinned": "{address} on bridge {bridge} was pinned to {mac}",
        "network.unpinned": "the pin of {address} on bridge {bridge} was removed",
        "network.pin-violated": "{mac} has claimed the gateway {address} on port {port} of {node}; it was blocked",
    },
)
