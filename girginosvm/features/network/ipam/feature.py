"""Addresses over time and on the wire: their history, reservations, comparison with the hosts, and announcements."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.network.ipam import announcements, history, reservations, sync


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.network.ipam.reconciler import AnnouncementReconciler  # only the agent needs it

    return (AnnouncementReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.network.ipam.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="ipam",
    actions=(
        history.ListLeaseHistory,
        reservations.ListReservations,
        reservations.ReserveAddress,
        reservations.ReleaseAddress,
        sync.ListSeenAddresses,
        sync.SyncAddresses,
        sync.RepairAddresses,
        sync.CompareAddresses,
        announcements.AnnounceVm,
        announcements.ReportAnnouncement,
    ),
    schema=(SchemaChange(1, announcements.TABLE, level=2),),
    holdings=(
        Holding("announcement", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()),
    ),
    handlers=_handlers,
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "address.announce-asked": "an announcement of the addresses of VM {name} was requested",
        "network.reserved": "{address} was reserved in network {name}",
        "network.released": "{address} was released in network {name}",
        "network.restored": "the missing lease of {address} in network {name} was restored",
    },
)
