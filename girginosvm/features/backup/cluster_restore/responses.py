"""The answers of `cluster restored`."""

from __future__ import annotations

from typing import Literal

import msgspec


class MissingVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM of the backup that no host has brought. ``node`` had it then.

    ``found``: `unmanaged` if a node has its libvirt domain, `copy` if a node has a copy of its replicated disks,
    `was-being-deleted`, `disks` if a claimed shared pool has its disks, or empty.
    ``backup`` is its newest backup without damage that the cluster knows, and that is of
    its own line. ``other_line`` names a line that has a newer one: a rehearsal, or a later recovery.
    """

    name: str
    project: str
    node: str
    found: str
    found_on: str
    backup: str
    backup_at: str | None
    other_line: str = ""
    id: str


class ChangedVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM that is not as in the backup.

    ``changes``: `new`, `restored` from its own backup, `moved`, `renamed`, `resized`, `modified` in another way, or
    `twice` if ``other_node`` had it, too.
    """

    name: str
    project: str
    node: str
    changes: str
    other_node: str
    id: str


class StoppedVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM that has returned without a guest. ``at_confirmation``: `starts`, or why it stays off: `runs-elsewhere`,
    `older-than-backup`, `copy-absent`, `moving` or `rule-forbids`."""

    name: str
    project: str
    node: str
    at_confirmation: str
    id: str


class WorkingLogin(msgspec.Struct, frozen=True, kw_only=True):
    """A user or an API token of the backup that can be used now, even if it was locked or revoked after the backup."""

    name: str
    role: str


class WorkingGrant(msgspec.Struct, frozen=True, kw_only=True):
    """A role in one project that the backup has, even if it was revoked after the backup. ``who`` is the e-mail address
    of a user, `token:NAME` or `group:PROVIDER/GROUP`, as `access revoke` takes it."""

    who: str
    project: str
    role: str


class DifferingSetting(msgspec.Struct, frozen=True, kw_only=True):
    """A security group whose rules on ``node`` differed from the backup's, which apply; or a network or pool of the
    backup that was replaced by the one that the VMs of ``node`` use."""

    kind: str
    name: str
    node: str


class RestoreStatus(msgspec.Struct, frozen=True, kw_only=True):
    """What the cluster has got back since the last restore of its center. The lists of VMs end at the limit; the
    numbers are complete. ``absent_nodes`` have neither joined nor been removed. ``tenants`` are the users of
    customers. ``rehearsal``: the cluster was restored for practice. ``unclaimed_pools`` wait for `storage pool claim`.
    """

    state: Literal["never-restored", "unconfirmed", "confirmed"]
    rehearsal: bool = False
    backup: str = ""
    backup_at: str | None = None
    restored_at: str | None = None
    confirmed_at: str | None = None
    absent_nodes: tuple[str, ...] = ()
    unclaimed_pools: tuple[str, ...] = ()
    vms_returned: int = 0
    vms_missing: int = 0
    vms_changed: int = 0
    vms_stopped: int = 0
    missing: tuple[MissingVm, ...] = ()
    changed: tuple[ChangedVm, ...] = ()
    stopped: tuple[StoppedVm, ...] = ()
    settings: tuple[DifferingSetting, ...] = ()
    users: tuple[WorkingLogin, ...] = ()
    tokens: tuple[WorkingLogin, ...] = ()
    grants: tuple[WorkingGrant, ...] = ()
    tenants: tuple[WorkingLogin, ...] = ()
    tenant_tokens: tuple[WorkingLogin, ...] = ()


class Confirmation(msgspec.Struct, frozen=True, kw_only=True):
    """The numbers of the VMs that are started, that stay off, and that are still missing."""

    vms_started: int
    vms_left_off: int
    vms_missing: int
