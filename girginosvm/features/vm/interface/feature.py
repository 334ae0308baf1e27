"""The manifest of the feature ``interface``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.interface import commands, queries


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.interface.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="interface",
    actions=(
        commands.ChangeInterface,
        commands.AddVmAddress,
        commands.RemoveVmAddress,
        commands.CommitInterfaceChange,
        queries.ListVmAddresses,
    ),
    handlers=_handlers,
    event_messages={
        "vm.nic-set-asked": "a change of an interface of VM {name} was requested",
        "vm.interface-changed": "interface {number} of VM {name} was changed: {what}",
        "vm.address-added": "VM {name} got the address {address}",
        "vm.address-removed": "the address {address} was removed from VM {name}",
    },
)
