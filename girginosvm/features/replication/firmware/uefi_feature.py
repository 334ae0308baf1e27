"""UEFI variables in the log, for VMs that may have to start on another node without their present one."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Delete, Holding, Keep, WithDisks
from girginosvm.core.registry import Feature
from girginosvm.features.replication.firmware import uefi_commands, uefi_schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.replication.firmware.uefi_reconciler import UefiReconciler  # only the agent needs it

    return (UefiReconciler(context),)


MANIFEST: Final = Feature(
    name="uefi",
    actions=(uefi_commands.ReportUefiVariables,),
    schema=uefi_schema.CHANGES,
    # A clone, and a VM that joins, have the file on their host.
    holdings=(
        Holding(
            "vm_uefi",
            vm=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=BY_COMMAND,
            with_disks=WithDisks.ANY,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
)
