"""Checks the name of a project. A project exists as long as a VM or a network names it."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_CONTROL_CHARACTER: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029]")


@since(level=3)
def check_project(tx: Tx, project: str) -> None:
    """Raise Invalid ``body-invalid`` if a new project has a control character, which terminals and logs would obey.

    A node that joins brings its projects along as they are.
    """
    if _CONTROL_CHARACTER.search(project) and tx.actor.kind != "node" and not _exists(tx, project):
        detail = phrase("the name of a project must not contain a line break, a tab or another control character")
        raise Invalid("body-invalid", detail, errors=(field_error("/project", detail),))


def _exists(tx: Tx, project: str) -> bool:
    return bool(
        tx.one("SELECT 1 FROM vm WHERE project = ?", (project,))
        or tx.one("SELECT 1 FROM network WHERE project = ?", (project,))
    )
