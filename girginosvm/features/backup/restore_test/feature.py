"""The manifest of the feature ``restore_test``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.backup.restore_test import queries, schema, task  # noqa: F401 - the import registers the task


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.restore_test.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.restore_test.screenshots import ScreenshotReconciler  # only the agent needs it

    return (ScreenshotReconciler(context),)


MANIFEST: Final = Feature(
    name="restore_test",
    actions=(queries.ShowRestoreTestScreenshot,),
    schema=schema.CHANGES,
    holdings=(
        Holding("restore_test", node=Keep()),
        Holding("restore_test_status", vm=Keep(), destination=Delete(), backup=LEFT_OUT, customer_change=Keep()),
    ),
    handlers=_handlers,
    reconcilers=_reconcilers,
    event_messages={
        "vm.restore-test-asked": "a restore test of VM {name} with backup {backup} was requested",
        "vm.restore-test-passed": "backup {backup} of VM {name} has passed its restore test",
        "vm.restore-test-unconfirmed": "backup {backup} of VM {name} was restored and started, but has no guest agent "
        "that confirms the boot",
        "vm.restore-test-failed": "the restore test of VM {name} with backup {backup} has failed: {why}",
        "vm.restore-test-postponed": "the restore test of VM {name} was postponed: {why}",
    },
)
