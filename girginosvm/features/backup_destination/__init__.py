"""Where backups go, and the recovery key that they are encrypted with."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.backup_destination import commands, key_commands, queries, schema

MANIFEST: Final = Feature(
    name="backup_destination",
    resolvers={"destination": queries.find_id},
    object_names={"destination": "SELECT id, name FROM destination"},
    actions=(commands.StoreDestination, commands.RemoveDestination, key_commands.StoreRecoveryKey),
    schema=schema.CHANGES,
    admin_permissions=("destination.delete",),
    event_messages={
        "destination.added": "destination {name} was added at {location}",
        "destination.changed": "destination {name} at {location} was changed",
        "destination.removed": "destination {name} was removed",
        "recovery-key.created": "recovery key {key} was created",
        "recovery-key.rotated": "new backups use the new recovery key {key}",
        "recovery-key.added": "recovery key {key} was added, to read older backups",
        "recovery-key.joined": "recovery key {key} came with a node that joined",
    },
)
