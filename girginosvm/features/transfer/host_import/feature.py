"""The manifest of the feature ``host_import``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.transfer.host_import import commands, requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.transfer.host_import.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="host_import",
    actions=(
        requests.ScanImportHost,
        requests.StartHostImport,
        commands.FinishHostImport,
        commands.ResumeHostImport,
        commands.CancelHostImport,
        commands.ContinueHostImport,
    ),
    handlers=_handlers,
    event_messages={"vm.import-signed-in": "the credentials for the imports from {source} were replaced"},
)
