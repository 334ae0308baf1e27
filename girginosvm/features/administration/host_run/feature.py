"""The manifest of the feature ``host_run``."""

from typing import Any, Final

from girginosvm.core.holdings import Call, Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.administration.host_run import commands, queries, reports, requests, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.administration.host_run.coordinator import RUN_STEPS  # only the agent needs them
    from girginosvm.features.administration.host_run.reconciler import HostStepReconciler
    from girginosvm.features.cluster.chore.leader_runner import LeaderChoreRunner

    return LeaderChoreRunner(RUN_STEPS, context), HostStepReconciler(context)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.host_run.handlers import HANDLERS

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="host_run",
    actions=(
        requests.UpgradeHosts,
        queries.ShowHostRun,
        requests.ShowUpgradeOutput,
        commands.PauseHostRun,
        commands.ResumeHostRun,
        commands.CancelHostRun,
        requests.RebootHost,
        requests.PowerOffHost,
        reports.StartHostRun,
        reports.AdvanceHostRun,
        reports.BeginHostRunTest,
        reports.ReportHostStep,
    ),
    schema=schema.CHANGES,
    admin_permissions=("host.manage",),
    holdings=(
        Holding("host_run", restore=Delete()),
        Holding("host_turn", node=Call(service.forget_node), restore=Delete()),
        Holding("host_left_in_maintenance", node=Delete(), restore=Delete()),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "host_run.upgrade-asked": "an upgrade of these hosts was requested: {names}",
        "host_run.reboot-asked": "a reboot of the host {names} was requested",
        "host_run.poweroff-asked": "a power-off of the host {names} was requested",
        "host_run.network-asked": "a change of the network of these hosts was requested: {names}",
        "host_run.turn-began": "node {node} has its turn in the run on the hosts",
        "host_run.turn-ended": "node {node} has ended its turn in the run on the hosts",
        "host_run.paused": "the run on the hosts was paused",
        "host_run.resumed": "the run on the hosts continues",
        "host_run.missing-accepted": "the run on the hosts continues, although node {node} lacks: {names}",
        "host_run.stopped": "the run on the hosts has stopped: {why}",
        "host_run.cancel-asked": "the run on the hosts ends after the present step",
        "host_run.cancelled": "the run on the hosts was cancelled",
        "host_run.done": "the run on the hosts is done",
    },
)
