"""Reverse DNS names of the public addresses of VMs."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Copy, Delete, Holding, Save
from girginosvm.core.registry import Feature
from girginosvm.features.network.ipam import reverse_dns_commands, reverse_dns_queries, reverse_dns_schema
from girginosvm.features.network.ipam.reverse_dns_service import IS_CURRENT, SavedName, store_saved


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.network.ipam.reverse_dns_handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="reverse_dns",
    actions=(
        reverse_dns_queries.ListReverseNames,
        reverse_dns_queries.ShowReverseZone,
        reverse_dns_commands.SetReverseName,
    ),
    schema=reverse_dns_schema.CHANGES,
    holdings=(
        Holding(
            "reverse_name",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(),
            backup=Save(SavedName, store_saved, where=IS_CURRENT),
            customer_change=Delete(),
        ),
    ),
    handlers=_handlers,
    event_messages={
        "vm.reverse-name-set": "the address {address} of VM {name} got the reverse DNS name {host}",
        "vm.reverse-name-set.deleted": "the reverse DNS name of the address {address} of VM {name} was deleted",
    },
)
