"""Finds the VMs that a rule selects, and keeps the table of these up to date."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from girginosvm.core.action import Command
from girginosvm.features.shared import selector
from girginosvm.features.vm.placement_rule.records import encode_list
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_VMS: Final = f"SELECT id, project, tags, {selector.PLAN} AS plan FROM vm"
_SELECTS: Final = "r.is_enabled AND " + selector.stored_condition(
    "r", matches_any="r.id IN (SELECT rule FROM placement_match_any)"
)
_ADD: Final = f"INSERT INTO placement_member SELECT r.id, vm.id FROM placement_rule r, ({_VMS}) vm WHERE {_SELECTS}"


class NewVm(NamedTuple):
    """What rules know of a VM that does not exist yet. Only one that returns from a backup has its ``id``."""

    project: str
    tags: Sequence[str] = ()
    plan: str = ""
    id: str = "new"


def rules_for(db: Database, vm: NewVm) -> list[str]:
    """Return the IDs of the rules that will select a new VM."""
    return db.column(
        "SELECT r.id FROM placement_rule r, (SELECT ? AS id, ? AS project, ? AS tags, ? AS plan) vm "
        f"WHERE {_SELECTS} ORDER BY r.id",
        (vm.id, vm.project, encode_list(vm.tags), vm.plan),
    )


def select_vms(tx: Tx, rule: str, *, limit: int) -> int:
    """Store the VMs of a new or changed rule, but no more than ``limit``. Returns their number."""
    tx.execute("DELETE FROM placement_member WHERE rule = ?", (rule,))
    return tx.execute(f"{_ADD} AND r.id = ? ORDER BY vm.id LIMIT ?", (rule, limit))


def select_changed_vms(tx: Tx, command: Command | None = None) -> None:
    """Store the rules of the VMs that are new, or whose tags, project or plan may have changed."""
    for vm in tx.column("SELECT id FROM placement_check ORDER BY id"):
        tx.execute("DELETE FROM placement_member WHERE vm = ?", (vm,))
        tx.execute(f"{_ADD} AND vm.id = ?", (vm,))
        tx.execute("DELETE FROM placement_check WHERE id = ?", (vm,))
