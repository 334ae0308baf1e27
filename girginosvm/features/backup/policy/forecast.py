"""Foresees which of the listed backups a policy deletes, if all backups and copies of its next run succeed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from girginosvm.features.backup.destination.service import may_write
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.deleted_vms import find_expired
from girginosvm.features.backup.policy.records import CENTER, Policy
from girginosvm.features.backup.policy.retention import Candidate, Dating
from girginosvm.features.backup.policy.superfluous import (
    COPY_DATINGS,
    MAX_DELETIONS,
    as_candidates,
    counted_from,
    datings_of,
    own_archives,
    own_copied_archives,
    own_vm_backups,
    superfluous,
)
from girginosvm.features.shared.selector import count_vms
from girginosvm.state.reader import Reader

_NEW: Final = "new"  # the ID of the backup that the next run makes
_DELETED_VMS: Final = "deleted VMs"


class Deletion(NamedTuple):
    """A backup of a VM or an archive of the center that the policy deletes.

    ``is_later``: the retention does not keep it, but the next run leaves it to a later one. A run deletes only 20
    backups of a VM, waits for the verification of the new one, and leaves out a read-only destination.
    """

    id: str
    destination: str
    is_later: bool


def subjects_of(reader: Reader, policy: Policy) -> list[str]:
    """Return the parts of a forecast: the IDs of the selected VMs, the center, and all deleted VMs together."""
    chosen = policy.settings.selection
    condition = selection.selected(chosen)
    vms = reader.column(f"SELECT id FROM vm WHERE {condition.sql} ORDER BY id", condition.values)
    return [*vms, *([CENTER] if chosen.center else []), _DELETED_VMS]


def foresee_deletions(reader: Reader, policy: Policy, now_ms: int, subjects: Iterable[str]) -> list[Deletion]:
    """Return what the next scheduled run makes superfluous for these subjects, as if the policy were enabled."""
    run = _NextRun(reader, policy, max(policy.next_ms, now_ms))
    parts = (run.of_deleted_vms() if subject == _DELETED_VMS else run.deletions_of(subject) for subject in subjects)
    return [deletion for part in parts for deletion in part]


class _NextRun:
    """Plays the steps of one window on lists of backups."""

    def __init__(self, reader: Reader, policy: Policy, at_ms: int) -> None:
        self._reader, self._policy, self._copies, self._at_ms = reader, policy, policy.for_copies(), at_ms
        self._datings = datings_of(reader, policy.settings)
        self._writable = {
            each.destination for each in (policy, self._copies) if each and may_write(reader, each.destination)
        }

    def deletions_of(self, subject: str) -> Iterator[Deletion]:
        """Yield the deletions of one VM or of the center, at both destinations."""
        reader, policy, copies, is_center = self._reader, self._policy, self._copies, subject == CENTER
        if is_center:
            own, arrivals = (
                as_candidates(own_archives(reader, policy))[::-1],
                [Candidate(_NEW, self._at_ms, is_verified=True)],
            )
            if count_vms(reader, selection.selected(policy.settings.selection)):
                arrivals *= 2  # the archive is written when the window opens, and is replaced when its VMs are done
        else:
            own, arrivals = own_vm_backups(reader, policy, subject), [Candidate(_NEW, self._at_ms)]
        deletions = self._after(policy, own, arrivals, self._datings)
        yield from deletions
        if copies is None:
            return
        if is_center:
            copied = as_candidates(own_copied_archives(reader, copies, policy.destination, self._at_ms))
        else:
            copied = own_vm_backups(reader, copies, subject)
        # The copies that earlier runs owe arrive first, and take places in the retention.
        gone = {each.id for each in deletions if not each.is_later}
        past = (each.taken_at_ms for each in copied if each.taken_at_ms <= self._at_ms and not each.is_damaged)
        newest_ms = max(past, default=0)
        owed = [each for each in own if newest_ms < each.taken_at_ms < self._at_ms and not each.is_damaged]
        yield from self._after(
            copies, copied, [*(each for each in owed if each.id not in gone), *arrivals], COPY_DATINGS
        )

    def of_deleted_vms(self) -> Iterator[Deletion]:
        """Yield the backups of deleted VMs that expire when the window opens."""
        window = {"opened_ms": self._at_ms, "deleted_before_ms": self._policy.settings.deleted_before_ms(self._at_ms)}
        opened = Policy(**{**msgspec.structs.asdict(self._policy), **window})
        for backup, destination in find_expired(self._reader, opened, lambda _: True).items():
            yield Deletion(backup, destination, is_later=destination not in self._writable)

    def _after(
        self, policy: Policy, listed: list[Candidate], arrivals: list[Candidate], datings: Sequence[Dating]
    ) -> list[Deletion]:
        """Return the listed backups that go when these new ones arrive at the policy's destination, one by one."""
        if not listed:
            return []
        left, later = {each.id: each for each in listed}, set[str]()
        can_run = {self._policy.destination, policy.destination} <= self._writable
        for arrival in arrivals:
            left[arrival.id] = arrival
            own = sorted(left.values(), key=lambda each: (each.taken_at_ms, each.id))
            new = counted_from(policy, own, arrival.taken_at_ms, self._at_ms)
            found = superfluous(policy, own, new, datings, self._at_ms)
            later = set(found if new == arrival.id else superfluous(policy, own, arrival.id, datings, self._at_ms))
            for backup in found[:MAX_DELETIONS] if can_run else ():
                del left[backup]
        return [
            Deletion(each.id, policy.destination, is_later=each.id in left)
            for each in listed
            if each.id not in left or each.id in later
        ]
