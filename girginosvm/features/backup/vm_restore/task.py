"""What the tasks of both kinds of restore have in common.

A restore has two parts. The first writes the disks, which takes long and touches nothing that a VM uses. The log then
records that they are complete. The second is short: it gives the VM its UEFI variables and its TPM. After a crash only
the part that was interrupted is repeated.
"""

from __future__ import annotations

from typing import Self

import msgspec

from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import hold_places
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Disk, Vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class Fallback(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What limits the choice of an older backup. Destinations in ``avoided`` come last.

    ``project`` is the only one that the user may read. ``pool`` and ``disks`` are those of a restore in place.
    With ``is_strict`` none is taken while the newer one may be intact at a place that could not be read.
    """

    avoided: tuple[str, ...] = ()
    project: str = ""
    pool: str = ""
    disks: tuple[int, ...] = ()
    is_strict: bool = False


def _not_stored(*_: object) -> Fallback | msgspec.UnsetType:
    return msgspec.UNSET


@since(level=5, before=_not_stored)
def as_stored(tx: Tx, fallback: Fallback | None) -> Fallback | msgspec.UnsetType:
    """Return the value for ``RestoreTask.fallback``. Nodes of older releases do not store that field."""
    return fallback or msgspec.UNSET


class RestoreTask(tasks.Task, frozen=True, kw_only=True):
    """``generation`` is that of the VM at the request. ``has_disks``: the first part is done.

    With a ``fallback`` no user has named the backup, and an older one takes its place if it is damaged.
    """

    is_cancellable = True
    ends_with_power_off = False

    backup: str
    start: bool
    generation: int
    has_disks: bool = False
    fallback: Fallback | msgspec.UnsetType = msgspec.UNSET

    def new_disks(self, db: Database, vm: str) -> list[Disk]:
        """Return the disks that the restore writes."""
        raise NotImplementedError

    def receive_user_data(self, tx: Tx, vm: Vm, user_data: str) -> None:
        """Take the encrypted user-data of the backup, which comes with the report that ends the first part."""
        raise NotImplementedError

    def with_later_system(self, tx: Tx, vm: Vm, backup: StoredBackup) -> Self | None:
        """Return the task with the settings of another backup, if its VM gets these only at the point of no return."""
        return None

    def begin(self, tx: Tx, operation: str) -> None:
        hold_places(tx, self.backup, operation)

    def next_power(self, tx: Tx, vm: Vm) -> str:
        """A request to start or stop the VM during the restore is newer than ``start``."""
        return "on" if self.start and vm.generation == self.generation else super().next_power(tx, vm)
