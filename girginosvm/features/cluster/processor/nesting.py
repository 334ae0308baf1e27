"""Decides which VMs get nested virtualization, with which a guest can run VMs of its own.

The choice is the option ``nested`` of a VM. A VM without a choice follows the safeguard ``nested-vms``.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.host.processor_types import NESTING_FEATURES, GuestProcessor, has_nesting
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.state.records import Database

_OF_VMS: Final = """SELECT vm.id, o.options ->> 'nested' AS choice, ifnull(p.cpu_model, '') AS model
  FROM json_each(?) chosen CROSS JOIN vm ON vm.id = chosen.value
  LEFT JOIN vm_option o ON o.vm = vm.id LEFT JOIN vm_processor p ON p.vm = vm.id
  WHERE NOT vm.adopted ORDER BY chosen.rowid"""


def default_nesting(db: Database) -> bool | None:
    """Return what a VM without a choice gets. None means as its CPU model has it."""
    return False if is_safeguard_on(db, "nested-vms") else None


def nesting_of(db: Database, vm: str) -> bool | None:
    """Return what a VM gets at its next start. None means as its CPU model has it."""
    choice = db.value("SELECT options ->> 'nested' FROM vm_option WHERE vm = ?", (vm,))
    return default_nesting(db) if choice is None else bool(choice)


def nesting_among(db: Database, vms: Sequence[str]) -> dict[str, bool]:
    """Return whether each of these VMs has it from its next start on. Adopted VMs are left out: they keep their own."""
    default, rows = default_nesting(db), db.all(_OF_VMS, (msgspec.json.encode(sorted(vms)).decode(),))
    return {
        row["id"]: has_nesting(row["model"], default if row["choice"] is None else bool(row["choice"])) for row in rows
    }


def has_withdrawn_nesting(db: Database, vm: str, guest: GuestProcessor) -> bool:
    """Whether a guest of a VM was started with nested virtualization, which the VM may no longer have."""
    return nesting_of(db, vm) is False and not set(guest.features.split()).isdisjoint(NESTING_FEATURES)
