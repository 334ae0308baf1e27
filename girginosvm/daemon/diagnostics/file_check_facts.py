"""Reads the result that worker-artifact-healthcheck.sh has left for `doctor`."""

from __future__ import annotations

import msgspec

from girginosvm import __version__
from girginosvm.core.settings import Settings
from girginosvm.features.monitoring.diagnostics.facts import FileCheck


def file_check_facts(config: Settings, now_ms: int) -> FileCheck | None:
    """Return the last result; None if there is none since the boot, or since this release was installed."""
    path = config.runtime_path("file-check.json")
    try:
        result = msgspec.json.decode(path.read_bytes(), type=FileCheck)
        age_minutes = int(now_ms / 1000 - path.stat().st_mtime) // 60
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        return FileCheck("files", f"{path}: {error}")
    return msgspec.structs.replace(result, age_minutes=age_minutes) if result.release in ("", __version__) else None
