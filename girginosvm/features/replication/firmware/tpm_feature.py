"""The state of the TPM of each replicated VM, encrypted in the log, so that its standby node can start it."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Delete, Holding, Keep, WithDisks
from girginosvm.core.registry import Feature
from girginosvm.features.replication.firmware import tpm_commands, tpm_schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.replication.firmware.tpm_reconciler import TpmReconciler  # only the agent needs it

    return (TpmReconciler(context),)


MANIFEST: Final = Feature(
    name="tpm",
    actions=(tpm_commands.ReportTpm,),
    schema=tpm_schema.CHANGES,
    # A clone, and a VM that joins, have the file on their host.
    holdings=(
        Holding(
            "vm_tpm",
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
