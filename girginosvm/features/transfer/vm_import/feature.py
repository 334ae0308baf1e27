"""The manifest of the feature ``converter``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.transfer.vm_import import commands, queries, reports, requests, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.transfer.vm_import import copying, handlers  # only the agent needs them

    return handlers.HANDLERS | copying.HANDLERS


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.transfer.vm_import import reconciler, waves  # only the agent needs them

    return reconciler.ImportReconciler(context), waves.import_turns(context)


MANIFEST: Final = Feature(
    name="converter",
    resolvers={"import": queries.resolve},
    object_names={"import": queries.NAMES},
    actions=(
        queries.ListImports,
        queries.ShowImport,
        requests.PreviewImport,
        requests.UploadImportFile,
        requests.LinkImportFile,
        requests.ShowImportScreenshot,
        requests.RemoveImportUpload,
        requests.RelayImportFile,
        requests.RelayImportCredentials,
        commands.StartImport,
        commands.FinishImport,
        commands.ResumeImport,
        commands.TryImport,
        commands.CancelImport,
        reports.CreateImport,
        reports.ContinueImport,
        reports.ReportImport,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "ended_import", project=Delete(where="project_name = (SELECT name FROM project WHERE id = ?1)", level=4)
        ),
    ),
    handlers=_handlers,
    reconcilers=_reconcilers,
    event_messages={
        "vm.import-asked": "an import of VM {name} from {source} was requested",
        "vm.import-waiting": "the import of VM {name} waits until its source is shut down",
        "vm.import-paused": "the import of VM {name} is paused: {why}",
        "vm.import-resumed": "the import of VM {name} was resumed",
        "vm.import-resumed.last": "the last pass of the import of VM {name} was requested",
        "vm.import-trial-asked": "a trial boot of the copy of VM {name} was requested",
        "vm.import-tried.passed": "the copy of VM {name} has booted, and its guest agent has answered",
        "vm.import-tried.unconfirmed": "the copy of VM {name} has run, but no guest agent has confirmed its boot",
        "vm.import-tried.failed": "the trial boot of the copy of VM {name} has failed: {why}",
        "vm.import-cancelled": "the import of VM {name} was cancelled",
        "vm.import-done": "VM {name} was imported from {source}",
    },
)
