"""The manifest of the feature ``lun_access``."""

from typing import Any, Final

from girginosvm.core.holdings import Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.replication.lun_access import (
    admission_commands,
    fence_commands,
    schema,
    service,
    volume_commands,
)


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.replication.lun_access.reconciler import LunReconciler  # only the agent needs it

    return (LunReconciler(context),)


MANIFEST: Final = Feature(
    name="lun_access",
    actions=(
        fence_commands.FenceNode,
        fence_commands.BeginLunFence,
        fence_commands.ReportLunFence,
        admission_commands.BeginLunClaim,
        admission_commands.ReportLunClaimed,
        admission_commands.BeginAdmission,
        admission_commands.ConfirmAdmission,
        volume_commands.RecordVolumes,
        volume_commands.ReportVolumesEnded,
        volume_commands.TakeTurn,
        volume_commands.EndTurn,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("lun_state", pool=Delete(), restore=Delete()),
        # Volumes and the turn outlive their node until it is fenced.
        Holding(
            "lun_volume",
            pool=Delete(),
            node=Call(service.forget_if_fenced),
            host_return=service.return_to_host,
            restore=Delete(),
        ),
        Holding("lun_turn", pool=Delete(), node=Keep(), restore=Delete()),
    ),
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "pool.fence-asked": "the fence of node {node} in storage pool {name} was requested",
        "pool.node-fenced": "node {node} can no longer write to storage pool {name}, until it is admitted again",
        "pool.disk-kept": "node {node} has not given up the disk {path}, so it is fenced in storage pool {name}",
        "pool.reservation-lost": "node {node} has found the LUN of storage pool {name} without its reservation",
    },
)
