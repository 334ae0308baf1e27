"""Compares the restored cluster with the backup that it was restored from."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import field
from girginosvm.features.backup.cluster_restore.doubts import find_doubts, vms_to_resume
from girginosvm.features.backup.cluster_restore.lines import Lines, line_name
from girginosvm.features.backup.cluster_restore.responses import (
    ChangedVm,
    DifferingSetting,
    MissingVm,
    RestoreStatus,
    StoppedVm,
    WorkingGrant,
    WorkingLogin,
)
from girginosvm.features.backup.vm_restore.intact_disks import find_intact_disks
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.shared_pool.records import shared_pools
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record

_CHANGED: Final = """SELECT * FROM (
  SELECT vm.name, vm.project, ifnull(node.name, vm.node) AS node, e.rival AS other_node, vm.id, trim(CASE
    WHEN e.state = 'restored' THEN 'restored' WHEN e.is_new THEN 'new' ELSE
      iif(node.name <> e.node_name, ' moved', '') || iif(vm.name <> e.name OR vm.project <> e.project, ' renamed', '')
      || iif(vm.vcpu <> e.vcpu OR vm.memory_bytes <> e.memory_bytes, ' resized', '')
      || iif(e.brought_generation <> e.generation, ' modified', '')
    END || iif(e.rival <> '', ' twice', '')) AS changes
  FROM expected_vm e JOIN vm ON vm.id = e.vm LEFT JOIN node ON node.id = vm.node
) WHERE changes <> ''"""
_STOPPED: Final = """SELECT vm.name, vm.project, ifnull(node.name, vm.node) AS node, vm.id, e.resumes
  FROM expected_vm e JOIN vm ON vm.id = e.vm LEFT JOIN node ON node.id = vm.node WHERE e.is_held
  ORDER BY vm.name, vm.id"""
_MISSING: Final = """SELECT e.name, e.project, e.node_name AS node, e.vm AS id, e.was_deleted,
  (SELECT min(node.name) FROM node JOIN vm_foreign f ON f.node = node.id AND f.id = e.vm) AS domain_on,
  (SELECT min(node.name) FROM waiting_copy c JOIN node ON node.id = c.node WHERE c.vm = e.vm) AS copy_on
  FROM expected_vm e WHERE e.state = 'missing' ORDER BY e.name, e.project, e.vm LIMIT ?"""
_USERS: Final = "SELECT email AS name, role FROM user WHERE NOT disabled AND created_index < ? ORDER BY email"
_TOKENS: Final = """SELECT name, role FROM token WHERE created_index < ? AND revoked_at_ms IS NULL
  AND ifnull(expires_at_ms > ?, 1) ORDER BY name"""
_GRANTS: Final = """SELECT coalesce(user.email, 'token:' || token.name, 'group:' || holder) AS who, project, g.role
  FROM access_grant g LEFT JOIN user ON user.id = holder LEFT JOIN token ON token.id = holder
  WHERE g.created_index < ? AND NOT ifnull(user.disabled, 0) AND token.revoked_at_ms IS NULL
  AND ifnull(token.expires_at_ms > ?, 1) ORDER BY who, project"""
# The users of customers, and their API tokens. The parameters are as above.
TENANTS: Final = """SELECT c.name || '/' || u.email AS name, u.role FROM tenant_user u
  JOIN customer c ON c.id = u.customer WHERE NOT u.is_locked AND u.created_index < ? ORDER BY 1"""
TENANT_TOKENS: Final = """SELECT c.name || '/' || u.email || '/' || t.name AS name, t.role FROM tenant_token t
  JOIN tenant_user u ON u.id = t.user JOIN customer c ON c.id = u.customer
  WHERE NOT u.is_locked AND t.created_index < ? AND ifnull(t.expires_at_ms > ?, 1) ORDER BY 1"""


class _Restore(Record, frozen=True, kw_only=True):
    created_index: int
    backup: str
    backup_at_ms: int
    restored_at_ms: int
    confirmed_at_ms: int


class _MissingRow(Record, frozen=True, kw_only=True):
    name: str
    project: str
    node: str
    id: str
    was_deleted: bool
    domain_on: str | None
    copy_on: str | None


def count_missing(db: Database) -> int:
    """Return the number of VMs of the backup that no host has brought."""
    return db.value("SELECT count(*) FROM expected_vm WHERE state = 'missing'") or 0


def absent_nodes(db: Database) -> tuple[str, ...]:
    """Return the names of the lost nodes whose hosts have not joined again."""
    return tuple(db.column("SELECT node.name FROM node JOIN member_gone USING (id) ORDER BY node.name"))


@action(
    "GET /v1/cluster/restored",
    permission="restore.read",
    summary="Show what has returned since the center was restored",
    response=RestoreStatus,
)
class ShowRestore(Query, frozen=True, kw_only=True):
    """The VMs that are missing, new or changed since the backup, and the users, tokens and grants that work again."""

    computes_long = True
    etag_rows = (("cluster_restore", "one"),)
    limit: Annotated[int, field("Maximum number of VMs in each list.", ge=1, le=100_000)] = 1000

    def fetch(self, reader: Reader) -> RestoreStatus:
        restore = reader.load_one(_Restore, "SELECT * FROM cluster_restore")
        if restore is None:
            return RestoreStatus(state="never-restored")
        changed = reader.all(f"{_CHANGED} ORDER BY name, id LIMIT ?", (self.limit,))
        notes = reader.all("SELECT kind, name, node_name AS node FROM restore_note ORDER BY kind, name, node_name")
        logins, stopped = tuple[WorkingLogin, ...], _stopped_vms(reader)
        lines, index = Lines(reader), restore.created_index
        return RestoreStatus(
            state="confirmed" if restore.confirmed_at_ms else "unconfirmed",
            backup=restore.backup,
            backup_at=rfc3339(restore.backup_at_ms),
            restored_at=rfc3339(restore.restored_at_ms),
            confirmed_at=rfc3339(restore.confirmed_at_ms) if restore.confirmed_at_ms else None,
            absent_nodes=absent_nodes(reader),
            unclaimed_pools=tuple(pool.name for pool in shared_pools(reader) if not pool.is_claimed),
            vms_returned=reader.value("SELECT count(*) FROM expected_vm WHERE state <> 'missing'"),
            vms_missing=count_missing(reader),
            vms_changed=reader.value(f"SELECT count(*) FROM ({_CHANGED})"),
            vms_stopped=len(stopped),
            missing=tuple(_missing_vm(reader, row, lines) for row in reader.load(_MissingRow, _MISSING, (self.limit,))),
            changed=msgspec.convert(changed, tuple[ChangedVm, ...]),
            stopped=tuple(stopped[: self.limit]),
            settings=msgspec.convert(notes, tuple[DifferingSetting, ...]),
            users=msgspec.convert(reader.all(_USERS, (restore.created_index,)), logins),
            tokens=msgspec.convert(reader.all(_TOKENS, (restore.created_index, reader.log_time_ms)), logins),
            grants=msgspec.convert(reader.all(_GRANTS, (index, reader.log_time_ms)), tuple[WorkingGrant, ...]),
            tenants=msgspec.convert(reader.all(TENANTS, (index,)), logins),
            tenant_tokens=msgspec.convert(reader.all(TENANT_TOKENS, (index, reader.log_time_ms)), logins),
            rehearsal=is_rehearsal(reader),
        )


def _missing_vm(db: Database, row: _MissingRow, lines: Lines) -> MissingVm:
    backup, other = lines.newest(row.id)
    found = "unmanaged" if row.domain_on else "copy" if row.copy_on else "was-being-deleted" if row.was_deleted else ""
    found = found or ("disks" if find_intact_disks(db, row.id) else "")
    return MissingVm(
        name=row.name,
        project=row.project,
        node=row.node,
        found=found,
        found_on=row.domain_on or row.copy_on or "",
        backup=backup.id if backup else "",
        backup_at=rfc3339(backup.taken_at_ms) if backup else None,
        other_line=line_name(other.line_s) if other else "",
        id=row.id,
    )


def _stopped_vms(reader: Reader) -> list[StoppedVm]:
    """VMs that were off on purpose are left out, unless it is unsafe to start them."""
    doubts = find_doubts(reader)
    reasons = {**doubts, **dict.fromkeys(vms_to_resume(reader)[1], "rule-forbids")}
    return [
        msgspec.convert(row | {"at_confirmation": reasons.get(row["id"], "starts")}, StoppedVm)
        for row in reader.all(_STOPPED)
        if row["resumes"] or row["id"] in doubts
    ]
