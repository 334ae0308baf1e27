"""The manifest of the feature ``vm``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.vm.vm import (
    adopted_disks,
    adoption,
    commands,
    desired_state,
    holdings,
    power,
    queries,
    reports,
    responses,
    schema,
    tasks,
)

_STATES: Final = {
    "running": "VM {name} is now running",
    "paused": "VM {name} is now paused",
    "stopped": "VM {name} is now stopped",
    "crashed": "VM {name} crashed",
    "gone": "VM {name} was removed from its host",
    "unknown": "the state of VM {name} is now unknown",
}


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler  # only the agent needs it

    return (VmReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.vm.user_data import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="vm",
    resolvers={"vm": queries.find_id},
    object_names={"vm": "SELECT id, name FROM vm"},
    actions=(
        queries.ListVms,
        queries.ShowVm,
        queries.SerialOutput,
        commands.CreateVm,
        power.StartVm,
        power.StopVm,
        power.RebootVm,
        commands.DestroyVm,
        adoption.AdoptVm,
        reports.ReportVm,
        reports.ReportUnmanagedVms,
        reports.ExpireRequest,
        reports.ReportDiskSizes,
        adopted_disks.ReportAdoptedVm,
        tasks.ReportTask,
    ),
    schema=schema.CHANGES,
    holdings=holdings.HOLDINGS,
    schema_names={
        desired_state.ImportedDisk: "BroughtDisk",
        desired_state.ImportedNic: "BroughtNic",
        responses.PlacementReason: "Reason",
        OperationStarted: "Accepted",
    },
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    handlers=_handlers,
    event_messages={
        "vm.created": "VM {name} was created from image {image}",
        "vm.destroying.purge": "deletion of VM {name} and its disks was requested",
        "vm.destroying.keep": "deletion of VM {name} was requested; its disks are kept",
        "vm.deletion-withdrawn": "VM {name} is not deleted, since a user may have taken that back before the recovery",
        "vm.recognized": "VM {name} was created by girginosvm, and is an ordinary VM again",
        "vm.adopted": "the libvirt VM {domain} was adopted as VM {name}",
        "vm.start-asked": "start of VM {name} was requested",
        "vm.stop-asked.guest": "shutdown of VM {name} was requested",
        "vm.stop-asked.cut": "power-off of VM {name} was requested",
        "vm.reboot-asked": "reboot of VM {name} was requested",
        "vm.reboot-asked.reset": "reset of VM {name} was requested",
        "vm.request-expired": "the request to {what} VM {name} expired and was cancelled",
        "vm.problem": "VM {name} has a problem: {why}",
        "vm.task-failed": "{what} of VM {name} failed: {why}",
        "vm.external-id-dropped": "VM {name} has lost its external ID {id}, which another VM has",
        "vm.lost.kept": "VM {name} was lost with its host; its disks in shared pools are retained",
        "vm.lost": "VM {name} was lost with its host; only a backup can bring it back",
        "vm.destroyed": "VM {name} was deleted",
        "vm.stray.unknown": "VM {domain} ({power}) was found on {node}, but is not part of the cluster",
        "vm.stray.elsewhere": "the libvirt VM {domain} on {node} ({power}) is a second copy of VM {name} on {other}",
    }
    | {f"vm.{state}": f"{text} ({{reason}})" for state, text in _STATES.items()}
    | {f"vm.{state}.bare": text for state, text in _STATES.items()},
)
