"""Backups of VMs: making, listing and deleting them."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Call, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.vm_backup import records, runs, schema

MANIFEST: Final = Feature(
    name="vm_backup",
    resolvers={"vm_backup": lambda reader, text: text if records.find_backup(reader, text) else None},
    object_names={"vm_backup": "SELECT id, vm_name AS name FROM vm_backup"},
    schema=schema.CHANGES,
    holdings=(
        Holding("vm_backup", vm=Keep(), node=Keep()),
        Holding(
            "backup_run",
            vm=Call(runs.cancel_for_deletion),
            node=Keep(),  # goes with its VM
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Call(runs.cancel_for_move),
        ),
        Holding("backup_scan", node=Keep()),
    ),
    event_messages={
        "vm.backup-failed": "the backup of VM {name} has failed: {why}",
        "vm.backup-damaged": "backup {backup} of VM {name} is damaged: {why}",
    },
)
