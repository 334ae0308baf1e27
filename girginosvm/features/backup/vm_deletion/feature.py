"""The manifest of the feature ``vm_deletion``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.backup.vm_deletion import reports, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.vm_deletion.reconciler import RecordReconciler  # only the agent needs it

    return (RecordReconciler(context),)


MANIFEST: Final = Feature(
    name="vm_deletion",
    actions=(reports.ReportVmRecords,),
    schema=schema.CHANGES,
    reconcilers=_reconcilers,
    holdings=(
        Holding("vm_fate", vm=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        *(
            Holding(
                table,
                vm=Keep(),
                node=Keep(),
                destination=Delete(),  # the files stay, and a scan finds them again
                backup_key=Delete(where="key = ?1"),
                backup=LEFT_OUT,
                customer_change=Keep(),
            )
            for table in ("vm_record", "vm_record_due")
        ),
    ),
)
