"""The one function that guards every confined user, whether tenant or team (``Actor.is_confined``).

It runs before each command, and before each part of a batch. Whose objects these are was checked before, by
``self_service/allowed_commands.py`` for a tenant and by ``access/grant/decision.py`` for a team. A rule that holds for
both belongs here. ``tests/support/confined_actions.py`` has the reason for each difference that is left.
"""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.features.tenants.confinement import records, stored_limits, suspended
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=5)
def check(tx: Tx, command: Command) -> None:
    """Raise the reason for which a confined user may not run this command. Commands of other actors pass."""
    if tx.actor.is_confined:
        suspended.require_untouched(tx, command)
        stored_limits.require_room(tx, command)
    records.note_author(tx, command)
