"""Gives a lost VM the firewall, the tags and the notes that it had last, which may be after its backup."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import VmSpec
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.rules import FirewallPolicy, named_groups
from girginosvm.features.vm.expected_vm import lost_rows
from girginosvm.features.vm.expected_vm.records import find_expected
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_PART: Final = "last_settings"


class _LastSettings(msgspec.Struct, frozen=True, kw_only=True):
    project: str
    tags: tuple[str, ...]
    notes: str
    firewall: FirewallPolicy | None


@since(level=5)
def keep_last_settings(tx: Tx, vm: Vm) -> None:
    """Keep them for a VM that is lost with its node. After a restore of the center, ``expected_vm`` has them."""
    stored, tags = find_firewall(tx, vm.id), tuple(msgspec.json.decode(vm.tags))
    last = _LastSettings(
        project=vm.project, tags=tags, notes=vm.notes, firewall=stored.confirmed_policy if stored else None
    )
    lost_rows.keep(tx, lost_rows.to_rows(vm.id, _PART, [last]))


def _find(db: Database, vm: str) -> _LastSettings | None:
    if (row := find_expected(db, vm)) is not None and row.state == "missing":
        firewall = msgspec.json.decode(row.firewall, type=FirewallPolicy) if row.firewall else None
        tags = tuple(msgspec.json.decode(row.tags))
        return _LastSettings(project=row.project, tags=tags, notes=row.notes, firewall=firewall)
    return next((msgspec.convert(row, _LastSettings) for row in lost_rows.kept(db, vm, _PART)), None)


@since(level=5, before=lambda db, spec, taken_at_ms: (spec, list[Message]()))
def with_last_settings(db: Reader | Tx, spec: VmSpec, taken_at_ms: int) -> tuple[VmSpec, list[Message]]:
    """Return the settings of a backup of this time with the newer ones that the cluster has kept, and remarks.

    Settings from another project are not taken: they may be those of another customer.
    """
    is_newer = db.one("SELECT 1 FROM lost_settings WHERE vm = ? AND at_ms >= ?", (spec.id, taken_at_ms))
    last = _find(db, spec.id) if is_newer else None
    if last is None or last.project != spec.project:
        return spec, []
    spec = replace(spec, tags=last.tags, notes=last.notes)
    groups = sorted({*last.firewall.groups, *named_groups(last.firewall.rules)}) if last.firewall else []
    missing = [name for name in groups if not db.one("SELECT 1 FROM security_group WHERE name = ?", (name,))]
    if last.firewall == spec.firewall:
        return spec, []
    if missing:
        text = phrase(
            "it has the firewall of its backup, since its newer one needs the missing security group {name}",
            name=", ".join(missing),
        )
        return spec, [text]
    return replace(spec, firewall=last.firewall, plain_firewall=None), []
