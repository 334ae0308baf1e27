"""The rows of paused and hibernated VMs as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record

# An SQL condition on ``vm`` and its row ``f`` in ``vm_found``: the guest runs, or is paused only because a user asked.
RUNS_OR_RESTS: Final = """(f.state = 'running'
  OR f.state = 'paused' AND f.reason = 'user' AND EXISTS (SELECT 1 FROM vm_pause WHERE vm_pause.vm = vm.id))"""


class Pause(Record, frozen=True, kw_only=True):
    """A user wants the guest of a VM paused for as long as the VM has this row."""

    vm: str
    by_operator: bool
    reboots: int  # the number of reboot requests when the pause began
    moved_generation: int  # the generation with which its last migration has ended, or 0


class Hibernation(Record, frozen=True, kw_only=True):
    """The file with the saved memory of a VM. ``size_bytes`` are booked in ``pool`` on ``node``."""

    vm: str
    by_operator: bool
    node: str
    pool: str
    path: str
    size_bytes: int
    generation: int  # the first one in which the VM is hibernated; 0 while the memory is being saved
    fingerprint: str  # of the disks and the hardware that the memory fits
    processor: str  # what the guest was started with, in JSON


def find_pause(db: Database, vm: str) -> Pause | None:
    """Return the pause that a user has requested for a VM, or None."""
    return db.load_one(Pause, "SELECT * FROM vm_pause WHERE vm = ?", (vm,))


def find_hibernation(db: Database, vm: str) -> Hibernation | None:
    """Return the saved memory of a VM, even if it is still being written, or None."""
    return db.load_one(Hibernation, "SELECT * FROM vm_hibernation WHERE vm = ?", (vm,))


def is_hibernated(db: Database, vm: str) -> bool:
    """Return whether the next start of a VM continues from saved memory."""
    return db.one("SELECT 1 FROM vm_hibernation WHERE vm = ? AND generation > 0", (vm,)) is not None


def runs_or_rests(db: Database, vm: str) -> bool:
    """Return whether the guest of a VM runs, or is paused only because of `vm pause`."""
    sql = f"SELECT 1 FROM vm JOIN vm_found f ON f.vm = vm.id WHERE vm.id = ? AND {RUNS_OR_RESTS}"
    return db.one(sql, (vm,)) is not None


def shown_consistency(db: Database, vm: str, consistency: str) -> str:
    """Return the consistency of a copy of a VM's disks. The guest of a hibernated VM has not closed its files."""
    return "crash" if consistency == "stopped" and is_hibernated(db, vm) else consistency


def hibernated_error(name: str) -> Conflict:
    """Return the refusal of a request after which the saved memory of the VM with this name would not fit."""
    return Conflict(
        "vm-hibernated",
        phrase("VM {name} is hibernated, and its saved memory could not be used after this change", name=name),
        hint=phrase(
            "start the VM first; or discard the memory, which is like a power failure for the guest: "
            "girginosvm vm hibernate {name} --discard-memory",
            name=name,
        ),
    )
