"""An expected VM as a record. ``schema.py`` explains its columns."""

from __future__ import annotations

from typing import Literal

from girginosvm.state.records import Database, Record


class ExpectedVm(Record, frozen=True, kw_only=True):
    """A VM that the backup of the center had, or that a host has brought since."""

    vm: str
    name: str
    project: str
    node_name: str
    generation: int
    vcpu: int
    memory_bytes: int
    was_deleted: bool
    tags: str
    notes: str
    external_id: str
    firewall: str
    state: Literal["missing", "returned", "restored"]
    is_new: bool
    brought_generation: int
    brought_to: str
    rival: str
    is_held: bool
    resumes: bool
    is_used: bool


def find_expected(db: Database, vm: str) -> ExpectedVm | None:
    """Return the row of the VM with this ID, or None."""
    return db.load_one(ExpectedVm, "SELECT * FROM expected_vm WHERE vm = ?", (vm,))
