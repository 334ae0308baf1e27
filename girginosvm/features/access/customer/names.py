"""Checks the name of a new project."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import project_named
from girginosvm.features.access.customer.service import DEFAULT_PROJECT
from girginosvm.state.records import Database


def require_free_project_name(db: Database, name: str, hint: Message | str = "") -> None:
    """Raise Conflict ``project-exists`` if a project has this name. That of the default project is never free."""
    if name == DEFAULT_PROJECT or project_named(db, name):
        raise Conflict("project-exists", phrase("there is already a project named {name}", name=name), hint=hint)
