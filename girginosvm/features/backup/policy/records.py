"""The rows of backup policies as records, and the functions that load them."""

from __future__ import annotations

from functools import cached_property
from typing import Final

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.policy.retention import Retention
from girginosvm.features.shared.selector import Match, Selector
from girginosvm.features.shared.time_zone import TimeZone, parse_zone
from girginosvm.features.vm.schedule.cron import Cron, parse_cron
from girginosvm.state.records import Database, Record

RESOURCE: Final = "backup-policy"
# Stands for the center where the ID of a VM is expected.
CENTER: Final = ""


class Selection(msgspec.Struct, frozen=True, kw_only=True):
    """What a policy backs up. ``vms`` has IDs.

    A selection from below feature level 5 has no ``match``: one condition is enough, and the case of tags matters.
    """

    all: bool = False
    projects: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    vms: tuple[str, ...] = ()
    center: bool = False
    plans: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET  # not stored if there are none
    match: Match | msgspec.UnsetType = msgspec.UNSET

    @property
    def selector(self) -> Selector:
        """The VMs of the selection."""
        return Selector(
            everything=self.all,
            vms=self.vms,
            tags=self.tags,
            projects=self.projects,
            plans=self.plans or (),
            match=self.match or "any",
            has_exact_tags=not self.match,
        )


class CopySettings(msgspec.Struct, frozen=True):
    """Where a policy copies its backups. A ``retention`` replaces the policy's counts, but not its ``within_ms``."""

    destination: str
    retention: Retention | None = None
    arrival_index: int | msgspec.UnsetType = msgspec.UNSET  # as in ``Settings``, for the second destination


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """What an administrator has chosen for a policy, apart from its destination."""

    selection: Selection
    cron: str
    window_ms: int
    bandwidth_mib_s: int
    retention: Retention
    enabled: bool
    restore_test_ms: int = 30 * 86_400_000  # between two restore tests of a VM; 0: none
    keep_deleted_ms: int = 0  # how long backups outlive the deletion of their VM; 0: for ever
    # Retention also counts each backup for the day on which it was made. Not stored below feature level 4, where that
    # is the only rule; so it is true unless it is False.
    keep_utc_days: bool | msgspec.UnsetType = msgspec.UNSET
    time_zone: str | msgspec.UnsetType = msgspec.UNSET  # of the retention, as ``parse_zone`` takes it; unset: UTC
    verify: bool | msgspec.UnsetType = msgspec.UNSET  # each new backup of a VM is read back; not stored if false
    copy: CopySettings | msgspec.UnsetType = msgspec.UNSET
    # The log index at which the policy got its destination, as long as the backups that were there before are kept.
    arrival_index: int | msgspec.UnsetType = msgspec.UNSET
    schedule_zone: str | msgspec.UnsetType = msgspec.UNSET  # of ``cron``, in the form of ``time_zone``

    @property
    def times(self) -> Cron:
        """When the window opens."""
        return parse_cron(self.cron, self.schedule_zone or "")

    @property
    def zone(self) -> TimeZone:
        """The time zone of the retention."""
        return parse_zone(self.time_zone or "")

    def deleted_before_ms(self, opened_ms: int) -> int:
        """Return the time before which a VM has to be deleted, for its backups to expire in a window; 0: never."""
        return opened_ms - self.keep_deleted_ms if self.keep_deleted_ms else 0


class Policy(Record, frozen=True, kw_only=True, dict=True, rename={"settings_json": "settings"}):
    """A policy. Backups name it by ``name``. All times are log time."""

    name: str
    created_index: int
    destination: str
    settings_json: str
    next_ms: int  # when the next window is due
    opened_ms: int  # when the present or last window was opened
    ends_ms: int  # when the present window ends; 0 if none is open
    expected_ms: int  # when the last window began that has ended or was missed
    result: str  # of that window
    deleted_before_ms: int  # the backups of VMs that were deleted before this have expired; set when a window opens
    inherited_index: int  # log index of a restore of the center, as long as the backups from before it are kept

    @cached_property
    def settings(self) -> Settings:
        """The decoded settings."""
        return msgspec.json.decode(self.settings_json, type=Settings)

    @property
    def spared_index(self) -> int:
        """The log index up to which it deletes no backup: those are of a former policy, or are inherited."""
        return max(self.created_index, self.inherited_index)

    @property
    def arrival_index(self) -> int:
        """The log index up to which it deletes nothing that was listed at its destination."""
        return self.settings.arrival_index or 0

    @property
    def keeps_inherited(self) -> bool:
        """Whether it spares backups from before a restore of the center, or from before it got a destination."""
        copy = self.settings.copy
        return bool(self.inherited_index or self.arrival_index or (copy and copy.arrival_index))

    def for_copies(self) -> Policy | None:
        """Return the policy as its retention sees the second destination, or None if it has none."""
        if not (copy := self.settings.copy):
            return None
        own = self.settings.retention
        retention = msgspec.structs.replace(copy.retention or own, within_ms=own.within_ms)
        settings = msgspec.structs.replace(
            self.settings, retention=retention, verify=msgspec.UNSET, arrival_index=copy.arrival_index
        )
        encoded = msgspec.json.encode(settings).decode()
        return Policy(**{**msgspec.structs.asdict(self), "destination": copy.destination, "settings_json": encoded})

    def is_open(self, now_ms: int) -> bool:
        """Whether backups may be requested."""
        return now_ms < self.ends_ms


def all_policies(db: Database) -> list[Policy]:
    """Return the policies by name."""
    return db.load(Policy, "SELECT * FROM backup_policy ORDER BY name")


def find_policy(db: Database, name: str) -> Policy | None:
    """Return the policy with this name, or None."""
    return db.load_one(Policy, "SELECT * FROM backup_policy WHERE name = ?", (name,))


def get_policy(db: Database, name: str) -> Policy:
    """Return a policy. Raises NotFound."""
    policy = find_policy(db, name)
    if policy is None:
        detail = phrase("there is no backup policy named {name}", name=name)
        raise NotFound("backup-policy-missing", detail, hint="girginosvm backup policy list")
    return policy


def count_backups(db: Database, policy: str, destination: str) -> int:
    """Return how many backups of VMs and archives of the center a policy has at a destination."""
    rows = "SELECT count(*) FROM {} WHERE policy = ?1 AND destination = ?2"
    return int(
        db.value(f"SELECT ({rows.format('vm_backup')}) + ({rows.format('center_backup')})", (policy, destination))
    )


def resolve(db: Database, text: str) -> str | None:
    """Return the name if a policy has it. Policies have no other ID."""
    return text if find_policy(db, text) else None
