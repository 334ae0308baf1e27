"""The dry run of a change of a backup policy."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.policy.change import changed_policy
from girginosvm.features.backup.policy.fields import PolicyFields
from girginosvm.features.backup.policy.forecast import Deletion, foresee_deletions, subjects_of
from girginosvm.features.backup.policy.records import Policy, count_backups, find_policy
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader

Read = Callable[[Callable[[Reader], Any]], Awaitable[Any]]
_VMS_IN_A_READ: Final = 50  # a read has a deadline, and a VM can have thousands of backups


class DeletionsAt(msgspec.Struct, frozen=True, kw_only=True):
    """The counts of a preview for one destination."""

    destination: str
    next_run: int
    later_runs: int
    caused_by_change: int
    inherited: int


class BackupPolicyPreview(msgspec.Struct, frozen=True, kw_only=True):
    """Each count includes backups of VMs, archives of the center, and copies of both. ``next_run``: how many the next
    run deletes if all its backups succeed. ``later_runs``: how many more the retention does not keep, since a run
    deletes only 20 of each VM and waits for a verification. ``caused_by_change``: how many of both would stay without
    the change. ``inherited``: how many the change takes out of the retention, because a destination had them before
    the policy got it. ``next_at`` is null for a disabled policy, whose counts hold for when it is enabled."""

    name: str
    next_at: str | None
    next_run: int
    later_runs: int
    caused_by_change: int
    inherited: int
    destinations: list[DeletionsAt]


@action(
    "POST /v1/backup-policy-previews",
    permission="backuppolicy.change",
    summary="Show how many backups a policy would delete after a change",
    response=BackupPolicyPreview,
)
class PreviewBackupPolicy(PolicyFields, AgentRequest, frozen=True, kw_only=True):
    """Takes the body of `POST /v1/backup-policies`, refuses what that refuses, and changes nothing."""


async def preview_change(read: Read, request: PolicyFields, now_ms: int) -> BackupPolicyPreview:
    """Return the answer to ``PreviewBackupPolicy``."""
    old, new, inherited = await read(lambda reader: _plan_change(reader, request, now_ms))
    deletions = await _foresee(read, new, now_ms) if old else []
    anyway = {each.id for each in await _without_change(read, old, new, now_ms)} if old and deletions else set()
    next_run = Counter(each.destination for each in deletions if not each.is_later)
    later_runs = Counter(each.destination for each in deletions if each.is_later)
    caused = Counter(each.destination for each in deletions if each.id not in anyway)
    names = await read(lambda reader: {place: get_destination(reader, place).name for place in inherited})
    return BackupPolicyPreview(
        name=new.name,
        next_at=rfc3339(max(new.next_ms, now_ms)) if new.settings.enabled else None,
        next_run=next_run.total(),
        later_runs=later_runs.total(),
        caused_by_change=caused.total(),
        inherited=sum(inherited.values()),
        destinations=[
            DeletionsAt(
                destination=name,
                next_run=next_run[place],
                later_runs=later_runs[place],
                caused_by_change=caused[place],
                inherited=inherited[place],
            )
            for place, name in names.items()
        ],
    )


def _plan_change(reader: Reader, request: PolicyFields, now_ms: int) -> tuple[Policy | None, Policy, dict[str, int]]:
    """Return the policy before and after the change, and how many backups it inherits at each of its destinations."""
    index = reader.applied_index + 1
    new = changed_policy(reader, request, now_ms, index)
    inherited = {
        each.destination: count_backups(reader, new.name, each.destination) if each.arrival_index == index else 0
        for each in (new, new.for_copies())
        if each
    }
    return find_policy(reader, request.name), new, inherited


async def _foresee(read: Read, policy: Policy, now_ms: int) -> list[Deletion]:
    subjects, found = await read(partial(subjects_of, policy=policy)), list[Deletion]()
    for start in range(0, len(subjects), _VMS_IN_A_READ):
        part = subjects[start : start + _VMS_IN_A_READ]
        found += await read(partial(foresee_deletions, policy=policy, now_ms=now_ms, subjects=part))
    return found


async def _without_change(read: Read, old: Policy, new: Policy, now_ms: int) -> list[Deletion]:
    """Return what the policy deletes as it is. The change that enables a policy causes all of its deletions."""
    if new.settings.enabled and not old.settings.enabled:
        return []
    # While a policy is disabled, the stored time of its next window grows old.
    same_time = old if old.settings.enabled else Policy(**{**msgspec.structs.asdict(old), "next_ms": new.next_ms})
    found = await _foresee(read, same_time, now_ms)
    # Backups that wait for a verification may stay for good, so the end of that waiting counts as a cause.
    return [each for each in found if not each.is_later] if old.settings.verify and not new.settings.verify else found
