"""The last result of worker-artifact-healthcheck.sh. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_MAX_AGE_MINUTES: Final = 120
_MAX_NAMES: Final = 3


def check_files(facts: Facts) -> list[Check]:
    """The installed files are those of the release, and the timer still compares them."""
    result = facts.file_check
    if result is None:
        return []
    files = (*result.changed, *result.missing)
    count, names = len(files), ", ".join(files[:_MAX_NAMES])
    if files and result.stage == "files":
        return [check_result("files", "fail", "files.differ", "files.sync", count=count, names=names)]
    if result.age_minutes > _MAX_AGE_MINUTES:
        return [check_result("files", "warn", "files.old", "files.timer", minutes=result.age_minutes)]
    if result.stage != "cluster":  # the cluster's release has a check of its own, which is never 15 minutes old
        return [check_result("files", "warn", "files.other", "files.sync", why=result.message)]
    if files:
        return [check_result("files", "warn", "files.repaired", "files.explain", count=count, names=names)]
    return [check_result("files", "ok", "files.ok")]
