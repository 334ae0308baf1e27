"""Adapts an error to a user of single projects: its hint is one that this user can follow."""

from __future__ import annotations

from functools import cache

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Request
from girginosvm.core.errors import Forbidden, Problem, problem_from_body
from girginosvm.core.fields import field_metadata
from girginosvm.core.texts.advice import advice_for
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.project_rights.admission import authorize_action
from girginosvm.features.access.grant.open_actions import open_fields
from girginosvm.features.cluster.node.messages import without_cordon_notes
from girginosvm.features.registry import REGISTRY


def closed_options(actor: Actor) -> dict[str, list[str] | None]:
    """Return for each command the options that the actor may give in no project, or None if it may run it in none."""
    return _closed_options(actor.role, actor.project_role or Role.NONE)


def for_team(problem: Problem, actor: Actor, kind: type[Request]) -> Problem:
    """Return the error of a request as a confined actor gets it. The original stays as it is: others may share it."""
    shown = problem_from_body(problem.body())
    if problem.code == "disk-elsewhere" and kind.action.name == "AttachDisk":
        shown.set_hint(phrase("attach the disk to a VM on that node; to create a VM there, use --node"))
    elif (hint := advice_for(problem.hint, closed_options(actor), kind.action.cli)) != problem.hint:
        # A translation cannot be cut into clauses.
        shown.hint, shown.hint_message = hint, phrase("ask an administrator")
    if actor.role is Role.NONE:
        shown.detail, shown.detail_message = without_cordon_notes(problem.detail, problem.detail_message)
    return shown


@cache
def _closed_options(role: Role, project_role: Role) -> dict[str, list[str] | None]:
    actor = Actor("token", "", "", role, project_role=project_role)
    return {kind.action.cli: _closed_options_of(actor, kind) for kind in REGISTRY.actions if kind.action.cli}


def _closed_options_of(actor: Actor, kind: type[Request]) -> list[str] | None:
    if kind.action.public:
        return []
    try:
        authorize_action(actor, kind)
    except Forbidden:
        return None
    if not access.needs_grant(actor, kind.action.permission):
        return []
    metadata = field_metadata(kind)
    return [
        metadata[each.name].get("flag") or metadata[each.name].get("file") or each.encode_name.replace("_", "-")
        for each in msgspec.structs.fields(kind)
        if each.name not in open_fields(kind)
    ]
