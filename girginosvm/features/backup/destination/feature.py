"""The manifest of the feature ``backup_destination``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.backup.destination import commands, key_commands, queries, requests, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.destination import handlers, key_handlers  # only the agent needs them

    return handlers.HANDLERS | key_handlers.HANDLERS


MANIFEST: Final = Feature(
    name="backup_destination",
    resolvers={"destination": queries.find_id},
    object_names={"destination": "SELECT id, name FROM destination"},
    actions=(
        queries.ListDestinations,
        queries.ShowDestination,
        requests.AddDestination,
        requests.SetDestination,
        requests.CheckDestination,
        requests.CheckAccess,
        commands.StoreDestination,
        commands.RemoveDestination,
        queries.ListRecoveryKeys,
        queries.DescribeRecoveryKey,
        requests.ShowRecoveryKey,
        requests.ConfirmRecoveryKey,
        requests.AddRecoveryKey,
        requests.RotateRecoveryKey,
        key_commands.StoreRecoveryKey,
        key_commands.RecordKeyDisplay,
        key_commands.RecordKeyConfirmation,
        key_commands.RemoveRecoveryKey,
    ),
    schema=schema.CHANGES,
    handlers=_handlers,
    admin_permissions=("destination.change", "destination.delete", "destination.test", "recoverykey"),
    event_messages={
        "destination.added": "destination {name} was added at {location}",
        "destination.changed": "destination {name} at {location} was changed",
        "destination.removed": "destination {name} was removed",
        "destination.normal": "the cluster may write and delete at destination {name} again",
        "destination.append-only": "destination {name} is append-only now",
        "destination.read-only": "destination {name} is read-only now",
        "recovery-key.created": "recovery key {key} was created",
        "recovery-key.shown": "recovery key {key} was shown",
        "recovery-key.confirmed": "a copy of recovery key {key} was confirmed",
        "recovery-key.removed": "recovery key {key} was removed",
        "recovery-key.rotated": "new backups use the new recovery key {key}",
        "recovery-key.added": "recovery key {key} was added, to read older backups",
        "recovery-key.joined": "recovery key {key} came with a node that joined",
    },
)
