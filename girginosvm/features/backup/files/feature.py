"""The manifest of the feature ``backup_files``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.backup.files import reports, requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.files.handlers import HANDLERS  # only the agent needs them

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="backup_files",
    actions=(
        requests.ListBackupFiles,
        requests.DownloadBackupFile,
        requests.RelayBackupFiles,
        reports.RecordFileDownload,
    ),
    handlers=_handlers,
    event_messages={"vm.backup-file-downloaded": "a download of {path} from backup {backup} of VM {name} has begun"},
)
