"""The manifest of the feature ``update``."""

from typing import Any, Final

from girginosvm.core.holdings import Call, Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.administration.update import commands, queries, reports, requests, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.administration.update.catch_up import CatchUpReconciler  # only the agent needs them
    from girginosvm.features.administration.update.coordinator import UPDATE_STEPS
    from girginosvm.features.administration.update.reconciler import NodeUpdateReconciler
    from girginosvm.features.cluster.chore.leader_runner import LeaderChoreRunner

    return LeaderChoreRunner(UPDATE_STEPS, context), NodeUpdateReconciler(context), CatchUpReconciler(context)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.update.handlers import HANDLERS

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="update",
    actions=(
        queries.ShowUpdate,
        requests.CheckForUpdate,
        requests.ApplyUpdate,
        requests.UploadBundle,
        requests.SendBundle,
        commands.RollBackUpdate,
        commands.ConfirmUpdate,
        commands.ResumeUpdate,
        commands.AbandonUpdate,
        commands.SetUpdateMirror,
        commands.RemoveUpdateMirror,
        reports.StartUpdate,
        reports.AdvanceUpdate,
        reports.ReportNodeUpdate,
    ),
    schema=schema.CHANGES,
    admin_permissions=("update.apply", "update.configure"),
    # The backup that precedes an update has that update in it. A restored center must not continue it.
    holdings=(
        Holding("update_run", restore=Delete()),
        Holding("update_node", node=Call(service.forget_node), restore=Delete()),
    ),
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    handlers=_handlers,
    event_messages={
        "update.started": "the update from {old} to {new} has begun",
        "update.turn-began": "node {node} has its turn in the update",
        "update.turn-ended": "node {node} has ended its turn, and runs release {release}",
        "update.node-failed": "node {node} has failed in the update: {why}",
        "update.stopped": "the update to {new} has stopped: {why}",
        "update.resumed": "the update to {new} continues",
        "update.abandoned": "the update to {new} was abandoned",
        "update.installed": "release {new} is installed; a rollback to {old} is possible until the update is confirmed",
        "update.confirmed": "the update to {new} was confirmed",
        "update.hold-ended": "the update to {new} counts as confirmed after 24 hours",
        "update.rollback-started": "the rollback from {new} to {old} has begun",
        "update.rolled-back": "the update to {new} was rolled back",
        "update.mirror-set": "the mirror of releases is now {url}",
        "update.mirror-removed": "the mirror of releases was removed",
    },
)
