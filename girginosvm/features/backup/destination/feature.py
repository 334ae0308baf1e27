"""The manifest of the feature ``backup_destination``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.backup.destination import commands, key_commands, queries, reports, requests, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.destination import handlers, key_handlers  # only the agent needs them

    return handlers.HANDLERS | key_handlers.HANDLERS


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.destination.contacts import ContactReconciler  # only the agent needs them
    from girginosvm.features.backup.destination.reconciler import SpaceReconciler

    return SpaceReconciler(context), ContactReconciler(context)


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
        key_commands.SetKeyRotation,
        reports.ReportDestination,
        reports.ReportContact,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("destination_space", destination=Delete(), node=Delete()),
        Holding("destination_contact", destination=Delete(), node=Delete()),
        Holding("destination_deletion", destination=Delete()),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
    admin_permissions=("destination.change", "destination.delete", "destination.test", "recoverykey"),
    event_messages={
        "destination.added": "destination {name} was added at {location}",
        "destination.changed": "destination {name} at {location} was changed",
        "destination.removed": "destination {name} was removed",
        "destination.failing": "a node cannot use destination {name}",
        "destination.working": "destination {name} works again",
        "destination.normal": "the cluster may write and delete at destination {name} again",
        "destination.append-only": "destination {name} is append-only now",
        "destination.read-only": "destination {name} is read-only now",
        "destination.deletion-refused": "the server of destination {name} has refused to delete a test file",
        "destination.deletion-locked": "the key of destination {name} can delete all files whose object lock has ended",
        "destination.deletion-allowed": "destination {name} is append-only, but its server has deleted a test file",
        "recovery-key.waiting": "recovery key {key} was created; new backups use it once it is confirmed",
        "recovery-key.confirm-first": "a rotated recovery key is now used only after its confirmation",
        "recovery-key.use-at-once": "a rotated recovery key is now used at once",
        "recovery-key.created": "recovery key {key} was created",
        "recovery-key.shown": "recovery key {key} was shown",
        "recovery-key.confirmed": "a copy of recovery key {key} was confirmed",
        "recovery-key.removed": "recovery key {key} was removed",
        "recovery-key.rotated": "new backups use the new recovery key {key}",
        "recovery-key.added": "recovery key {key} was added, to read older backups",
        "recovery-key.joined": "recovery key {key} came with a node that joined",
    },
)
