"""The manifest of the feature ``vm_export``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.transfer.vm_export import commands, queries, records, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.transfer.vm_export import downloads, handlers  # only the agent needs them

    return handlers.HANDLERS | downloads.HANDLERS


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.transfer.vm_export.reconciler import ExportReconciler  # only the agent needs it

    return (ExportReconciler(context),)


MANIFEST: Final = Feature(
    name="vm_export",
    resolvers={"export": records.resolve},
    object_names={"export": "SELECT id, id AS name FROM vm_export"},
    actions=(
        queries.ListExports,
        queries.ShowExport,
        queries.DownloadExport,
        queries.RelayExport,
        commands.CreateImage,
        commands.ExportVm,
        commands.RemoveExport,
        commands.ExpireExport,
        commands.RecordExportDownload,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_export",
            vm=Delete(),
            node=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    handlers=_handlers,
    reconcilers=_reconcilers,
    event_messages={
        "vm.image-asked": "an image of VM {name} was requested",
        "vm.image-created": "image {image} was created from VM {name}",
        "vm.export-asked": "an export of VM {name} was requested",
        "vm.exported": "VM {name} was exported as {file}",
        "vm.export-downloaded": "a download of the export {file} has begun",
        "vm.export-deleted": "the export {file} was deleted",
        "vm.export-expired": "the export {file} has expired",
    },
)
