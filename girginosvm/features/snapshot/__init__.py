"""Snapshots of VMs, and clones."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.snapshot import clone, commands, queries, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.snapshot.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="snapshot",
    actions=(
        queries.ListSnapshots,
        queries.ShowSnapshot,
        commands.CreateSnapshot,
        commands.RevertSnapshot,
        commands.DeleteSnapshot,
        clone.CloneVm,
    ),
    schema=schema.CHANGES,
    handlers=_handlers,
    event_messages={
        "vm.snapshot-created": "snapshot {snapshot} of VM {name} was created",
        "vm.snapshot-reverted": "VM {name} was reverted to snapshot {snapshot}",
        "vm.snapshot-deleted": "snapshot {snapshot} of VM {name} was deleted",
        "vm.cloned": "VM {name} was created as a clone of VM {source}",
    },
)
