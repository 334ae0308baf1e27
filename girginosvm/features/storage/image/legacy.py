"""What version 1 of the image commands does differently. Old log entries must give the same rows."""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.features.storage.image.records import Image
from girginosvm.state.tx import Tx


def never_resume(command: Command, tx: Tx, failed: Image) -> str:
    """Return no ID, so that a failed download starts again. The part that has arrived is not marked for deletion."""
    return ""
