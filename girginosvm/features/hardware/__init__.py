"""Changes of existing VMs: size, name, limits, disks, interfaces and ISO image."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.hardware import commands, disks, interfaces


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.hardware.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="hardware",
    actions=(
        commands.ChangeVm,
        disks.AddDisk,
        disks.GrowDisk,
        disks.DetachDisk,
        interfaces.AddInterface,
        interfaces.RemoveInterface,
    ),
    handlers=_handlers,
    event_messages={
        "vm.changed": "settings of VM {name} were changed: {what}",
        "vm.disk-added": "VM {name} got disk {number} with {size}",
        "vm.disk-enlarged": "disk {number} of VM {name} was enlarged to {size}",
        "vm.disk-removed": "disk {number} was removed from VM {name}",
        "vm.interface-added": "VM {name} got the interface {mac}",
        "vm.interface-removed": "the interface {mac} was removed from VM {name}",
    },
)
