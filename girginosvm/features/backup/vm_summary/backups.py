"""Finds the backup policies that select a VM, even if the VM does not exist yet."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, get_args

import msgspec

from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.policy.records import Policy, all_policies
from girginosvm.features.backup.policy.selection import selected
from girginosvm.features.shared.vm_summary import BackupSchedule
from girginosvm.features.vm.schedule.cron import parse_cron
from girginosvm.state.records import Database

# These rows stand in for the tables, so that the condition of a policy decides as it will for the real VM.
_AS_ROWS: Final = """WITH
  vm AS (SELECT ? AS id, ? AS project, ? AS tags, '' AS name, '' AS node, '' AS doomed, 0 AS adopted),
  vm_option AS (SELECT id AS vm, json_object('plan', ?) AS options FROM vm)"""
_NIGHT_HOURS: Final = (22, 23, 0, 1, 2, 3, 4, 5)


class BackupSubject(NamedTuple):
    """What a policy can select a VM by. Without an ID, no policy names the VM itself."""

    project: str
    tags: tuple[str, ...] = ()
    plan: str = ""
    id: str = "new"


class BackupChoice(msgspec.Struct, frozen=True):
    """A policy that does not select the new VM yet. It does if the VM gets ``tag``. If that is empty, add the VM to the
    policy after its creation. ``own_disk``: the policy keeps its backups on the host of the VM."""

    policy: str
    schedule: BackupSchedule
    tag: str
    own_disk: bool


def selecting_policies(db: Database, subject: BackupSubject) -> list[Policy]:
    """Return the enabled policies that select a VM."""
    return [policy for policy in all_policies(db) if policy.settings.enabled and _selects(db, policy, subject)]


def backup_choices(db: Database, subject: BackupSubject) -> list[BackupChoice]:
    """Return the enabled policies that do not select a VM, each with a tag that would change that."""
    choices = []
    for policy in all_policies(db):
        if policy.settings.enabled and not _selects(db, policy, subject):
            tags = policy.settings.selection.tags
            helpful = (tag for tag in tags if _selects(db, policy, subject._replace(tags=(*subject.tags, tag))))
            own_disk = stay_on_host(db, [policy])
            choices.append(BackupChoice(policy.name, schedule_of([policy]), next(helpful, ""), own_disk))
    return choices


def stay_on_host(db: Database, policies: Sequence[Policy]) -> bool:
    """Return whether these policies make backups, and neither write nor copy any beyond the disk of the VM's node."""
    copies = [copy.destination for policy in policies if (copy := policy.settings.copy)]
    destinations = [*(policy.destination for policy in policies), *copies]
    return bool(destinations) and all(get_destination(db, each).is_on_own_disk for each in destinations)


def schedule_of(policies: Sequence[Policy]) -> BackupSchedule:
    """Return how often the most frequent of these policies runs, or an empty text if there is none."""
    schedules = [_schedule(policy.settings.cron) for policy in policies]
    return min(schedules, key=get_args(BackupSchedule).index, default="")


def _schedule(text: str) -> BackupSchedule:
    cron = parse_cron(text)
    if len(cron.days) < 31 or len(cron.months) < 12 or len(cron.minutes) > 1:
        return "other"
    if len(cron.weekdays) < 7:
        return "weekly" if len(cron.weekdays) == len(cron.hours) == 1 else "other"
    if len(cron.hours) == 1:
        return "nightly" if cron.hours[0] in _NIGHT_HOURS else "daily"
    return "hourly" if len(cron.hours) == 24 else "other"


def _selects(db: Database, policy: Policy, subject: BackupSubject) -> bool:
    condition = selected(policy.settings.selection, with_unfinished=True)
    row = (subject.id, subject.project, msgspec.json.encode(subject.tags).decode(), subject.plan)
    return bool(db.one(f"SELECT 1 FROM ({_AS_ROWS} SELECT 1 FROM vm WHERE {condition.sql})", (*row, *condition.values)))
