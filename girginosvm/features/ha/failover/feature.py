"""High availability: VMs whose disks another node has too, so that they can start there."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Copy, Delete, Holding, Keep, Save
from girginosvm.core.registry import Feature
from girginosvm.features.ha.failover import commands, failed_starts, failover, policy_commands, queries, schema
from girginosvm.features.ha.failover.policy import SavedFailover, name_saved_settings, store_brought_settings
from girginosvm.features.replication.protection.failover_policy import Policy


def _reconcilers(context: Any) -> tuple[Any, ...]:
    # only the agent needs them
    from girginosvm.features.ha.failover.failed_start_reconciler import FailedStartReconciler
    from girginosvm.features.ha.failover.reconciler import FailoverReconciler

    return (FailoverReconciler(context), FailedStartReconciler(context))


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.ha.failover.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="ha",
    actions=(
        commands.PrepareVm,
        commands.CreateReplicas,
        commands.UnprepareVm,
        commands.PromoteReplica,
        commands.RecoverReplicas,
        policy_commands.ArmHa,
        policy_commands.DisarmHa,
        policy_commands.PauseFailover,
        policy_commands.ResumeFailover,
        policy_commands.EndHold,
        policy_commands.ReportHaSettings,
        queries.ListProtections,
        queries.SummarizeHa,
        queries.DrillFailover,
        queries.ExplainFailover,
        queries.ListDecisions,
        queries.ListFlaps,
        queries.CheckCopies,
        failover.DecideFailover,
        failover.ReportNetworkOpen,
        failed_starts.MoveAfterFailedStart,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("ha_node_policy", node=Delete()),
        Holding(
            "ha_vm",
            vm=Keep(),
            join=Copy(store=store_brought_settings, level=3),
            backup=Save(SavedFailover, name_saved_settings, where="paused OR priority > 0"),
            customer_change=Keep(),
        ),  # goes with the replicated disks
        Holding("ha_decision", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
    ),
    schema_names={Policy: "HaPolicy"},
    admin_permissions=("ha.arm",),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "vm.unreplicate-asked": "the end of the replication of VM {name} was requested",
        "vm.reconnect-asked": "a new connection between the copies of the disks of VM {name} was requested",
        "cluster.reconnect-asked": "new connections between the copies of all replicated disks were requested",
        "cluster.ha-armed": "automatic failover was switched on",
        "cluster.ha-disarmed": "automatic failover was switched off",
        "vm.ha-paused": "failover was paused for VM {name}",
        "vm.ha-resumed": "failover was resumed for VM {name}",
        "vm.priority-set": "VM {name} has the priority {priority} for failover",
        "vm.failed-over": "node {old} has failed; VM {name} starts on {node} with all its data",
        "vm.failover-held": "node {node} is unreachable, and VM {name} is not started elsewhere: {why}",
        "vm.start-failed": "VM {name} fails over: {why}",
        "vm.flapping": "VM {name} has failed over {count} times within an hour; further failovers are on hold",
        "vm.hold-ended": "the hold on failovers of VM {name} was ended",
        "vm.replicas-asked": "replication of the disks of VM {name} on {nodes} was requested",
        "vm.copy-discarded": "the copy of the disks of VM {name} on {node} is overwritten by the other one",
        "vm.copy-forced": "VM {name} may use its copy on {node}, although that may lack writes",
        "vm.promoted": "VM {name} was taken over by {node}, because {old} has failed",
    },
)
