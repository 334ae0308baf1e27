"""The one function that guards every confined user, whether tenant or team (``Actor.is_confined``).

It runs before each command, and before each part of a batch. Whose objects these are was checked before, by
``self_service/allowed_commands.py`` for a tenant and by ``access/grant/decision.py`` for a team. A rule that holds for
both belongs here. ``tests/support/confined_actions.py`` has the reason for each difference that is left.
"""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.network.firewall.commands import ConfirmFirewall, SetFirewall, SetPreset
from girginosvm.features.tenants.confinement import decisions, firewall, protection, records, stored_limits, suspended
from girginosvm.features.tenants.self_service import offer_checks
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.schedule.commands import RemoveSchedule
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=5)
def check(tx: Tx, command: Command) -> None:
    """Raise the reason for which a confined user may not run this command. Commands of other actors pass."""
    if tx.actor.is_confined:
        suspended.require_untouched(tx, command)
        stored_limits.require_room(tx, command)
        offer_checks.require_offers(tx, command)
        protection.require_allowed(tx, command)
        if is_safeguard_on(tx, "operator-decisions"):
            _require_decisions_kept(tx, command)
    records.note_author(tx, command)


def _require_decisions_kept(tx: Tx, command: Command) -> None:
    match command:
        case StartVm():
            decisions.require_work_kept(tx, command.vm, is_forced=False)
        case StopVm() | DestroyVm():
            decisions.require_work_kept(tx, command.vm, is_forced=command.force)
        case ChangeVm():
            decisions.require_settings_kept(tx, command)
        case RemoveSchedule():
            decisions.require_drill_kept(tx, command.schedule)
        case SetFirewall() | SetPreset() | ConfirmFirewall():
            firewall.require_groups_kept(tx, command)
