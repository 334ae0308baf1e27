"""The operations that tenants see: the listed kinds, from the time when the VM belonged to their customer."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.tenants import actor_id
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation import timelines
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.self_service.errors import failure_for_tenant
from girginosvm.features.tenants.self_service.responses import ActorKind, Operation
from girginosvm.state.records import Database, Record
from girginosvm.state.visibility.timeline import all_entries

_TITLES: Final = {
    "firewall.set": phrase("set the firewall of {name}", name=""),
    "vm.backup": phrase("back up {name}", name=""),
    "vm.backup-delete": phrase("delete a backup of {name}", name=""),
    "vm.create": phrase("create {name}", name=""),
    "vm.destroy": phrase("delete {name}", name=""),
    "vm.disk-resize": phrase("enlarge a disk of {name}", name=""),
    "vm.hibernate": phrase("hibernate {name}", name=""),
    "vm.nic-add": phrase("connect {name} to a network", name=""),
    "vm.nic-remove": phrase("disconnect {name} from a network", name=""),
    "vm.nic-set": phrase("change an interface of {name}", name=""),
    "vm.password": phrase("set a password in {name}", name=""),
    "vm.pause": phrase("pause {name}", name=""),
    "vm.reboot": phrase("reboot {name}", name=""),
    "vm.rebuild": phrase("rebuild {name}", name=""),
    "vm.restore": phrase("restore {name}", name=""),
    "vm.resume": phrase("resume {name}", name=""),
    "vm.revert": phrase("revert {name} to a snapshot", name=""),
    "vm.set": phrase("change {name}", name=""),
    "vm.snapshot": phrase("create a snapshot of {name}", name=""),
    "vm.snapshot-delete": phrase("delete a snapshot of {name}", name=""),
    "vm.ssh-key": phrase("add SSH keys to {name}", name=""),
    "vm.start": phrase("start {name}", name=""),
    "vm.stop": phrase("stop {name}", name=""),
}
_IS_SHOWN: Final = f"o.kind IN ({', '.join(map(repr, _TITLES))})"
# The subject of an operation is the ID of its VM, or that ID with a slash and a part. A slash sorts before a zero.
OF_OWNED_VMS: Final = f"""SELECT o.*, w.vm FROM vm_owner w CROSS JOIN operation o INDEXED BY operation_subject
  ON o.subject_id >= w.vm AND o.subject_id < w.vm || '0' WHERE o.created_index >= w.since_index AND {_IS_SHOWN}"""
# The same rows, for reading along a timeline.
BY_ENTRY: Final = f"""SELECT o.*, w.vm FROM operation o CROSS JOIN vm_owner w ON w.vm = substr(o.subject_id, 1, 36)
  WHERE +o.created_index >= w.since_index AND {_IS_SHOWN}"""
# The deletion of a backup has no VM as its subject. It is found by the tenant who has requested it.
_BY_ID: Final = f"""SELECT o.*, ifnull(w.vm, '') AS vm FROM operation o LEFT JOIN vm_owner w
  ON w.vm = substr(o.subject_id, 1, 36) AND w.customer = ?2 AND o.created_index >= w.since_index
  WHERE o.id = ?1 AND {_IS_SHOWN} AND (w.vm IS NOT NULL OR o.noun = 'vm-backup' AND instr(o.actor_id, ?3) = 1)"""


class OperationRow(Record, frozen=True, kw_only=True):
    """The columns of an operation that a tenant's answer is made from."""

    id: str
    kind: str
    vm: str
    subject_name: str
    state: Literal["running", "done", "failed"]
    problem_code: str
    actor: str
    actor_id: str
    created_at_ms: int
    finished_at_ms: int | None


def find_operation(db: Database, customer: str, operation: str) -> Operation | None:
    """Return the operation with this ID, or None if the tenants of this customer may not see it."""
    row = db.load_one(OperationRow, _BY_ID, (operation, customer, actor_id(customer, "")))
    return None if row is None else to_operation(row, customer)


def running_operations(db: Database, customer: str, vms_json: str) -> dict[str, Operation]:
    """Return the newest running operation of each VM in a JSON list of IDs, if it has one."""
    running = timelines.of_running(db)
    sql = f"{BY_ENTRY} AND o.created_index IN ({all_entries(running)})" if running else OF_OWNED_VMS
    sql += f" AND {'+' if running else ''}w.vm IN (SELECT value FROM json_each(?)) AND o.state = 'running'"
    rows = db.load(OperationRow, f"{sql} ORDER BY o.created_index, o.id", (vms_json,))
    return {row.vm: to_operation(row, customer) for row in rows}


def describe_actor(customer: str, actor: str, name: str, *, is_system: bool) -> tuple[ActorKind, str]:
    """Return the kind and the name of an actor, given its ID. Only the customer's own tenants have a name."""
    if actor.startswith(actor_id(customer, "")):
        return "tenant", name
    return "system" if is_system else "provider", ""


def to_operation(row: OperationRow, customer: str) -> Operation:
    """Convert a row to the answer for a tenant of this customer."""
    title = msgspec.structs.replace(_TITLES[row.kind], values={"name": row.subject_name})
    actor_kind, actor = describe_actor(customer, row.actor_id, row.actor, is_system=not row.actor_id)
    return Operation(
        id=row.id,
        kind=row.kind,
        title=title.text,
        title_said=title,
        vm=row.vm,
        vm_name=row.subject_name,
        state=row.state,
        progress=None,
        problem=failure_for_tenant(row.problem_code) if row.state == "failed" else None,
        actor_kind=actor_kind,
        actor=actor,
        created_at=rfc3339(row.created_at_ms),
        finished_at=None if row.finished_at_ms is None else rfc3339(row.finished_at_ms),
    )
