"""Reserves the names and addresses of the VMs that a restored cluster waits for, and records their return."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import expected_leases
from girginosvm.features.shared import activity
from girginosvm.features.shared.restore_pause import is_paused, restored_at_ms
from girginosvm.features.vm.expected_vm.records import ExpectedVm, find_expected
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def expect_all(tx: Tx) -> None:
    """Note all VMs as missing, before their rows are deleted. Those that an unconfirmed restore has missed stay so."""
    tx.execute("DELETE FROM expected_vm WHERE state <> 'missing' OR NOT ?", (is_paused(tx),))
    tx.execute(
        "INSERT OR REPLACE INTO expected_vm (vm, name, project, node_name, generation, vcpu, memory_bytes, "
        "was_deleted, tags, notes, external_id, firewall) SELECT vm.id, vm.name, project, ifnull(node.name, ''), "
        "generation, vcpu, vm.memory_bytes, doomed <> '', tags, notes, external_id, "
        "ifnull(iif(f.expires_at_ms, f.previous, f.policy), '') "
        "FROM vm LEFT JOIN node ON node.id = vm.node LEFT JOIN firewall f ON f.vm = vm.id "
        f"WHERE vm.id NOT IN ({activity.vms_with(activity.RESTORE_TEST)}) "
        "AND vm.id NOT IN (SELECT id FROM selftest_object) ORDER BY vm.id"
    )


def require_name_not_reserved(db: Database, project: str, name: str) -> None:
    """Raise Conflict ``name-taken`` if a missing VM has the name, until the restore is confirmed."""
    sql = "SELECT 1 FROM expected_vm WHERE name = ? AND project = ? AND state = 'missing' LIMIT 1"
    if is_paused(db) and db.one(sql, (name, project)):
        raise Conflict(
            "name-taken",
            phrase(
                "the name {name} in project {project} is reserved for a VM that is missing since the restore",
                name=name,
                project=project,
            ),
            hint=expected_leases.RESERVED_HINT,
        )


def require_no_other_guest(db: Database, vm: str, node: str = "") -> None:
    """Raise Conflict ``foreign-twice`` if an expected VM runs, unmanaged, on another node than ``node``."""
    if other := node_with_other_guest(db, vm, node):
        raise runs_elsewhere(other)


def runs_elsewhere(node_name: str) -> Conflict:
    """Return the error for a VM of which another node has an unmanaged guest."""
    return Conflict(
        "foreign-twice",
        phrase("this VM already runs on node {node}, as an unmanaged VM", node=node_name),
        hint=phrase("shut it down there first; girginosvm vm list --foreign shows it"),
    )


def node_with_other_guest(db: Database, vm: str, node: str) -> str:
    """Return the name of a node besides ``node`` on which an expected VM runs unmanaged, or an empty text."""
    sql = (
        "SELECT node.name FROM expected_vm e JOIN node ON node.id <> ?2 JOIN vm_foreign f ON f.node = node.id "
        "AND f.id = e.vm WHERE e.vm = ?1 AND f.state IN ('running', 'paused') ORDER BY node.name"
    )
    return db.value(sql, (vm, node)) or ""


def take_over(tx: Tx, vm: str) -> ExpectedVm | None:
    """Free the name and the addresses of a missing VM, which the caller then restores from a backup under its old ID.

    Returns its row, or None if the VM is not missing. Raises Conflict if a host still runs it. If the restored VM is
    deleted again, the original counts as missing as before.
    """
    row = find_expected(tx, vm)
    if row is None and restored_at_ms(tx):  # it may be newer than the backup of the center, and its host may return
        sizes = {"generation": 0, "vcpu": 0, "memory_bytes": 0}
        tx.insert("expected_vm", vm=vm, name="", project="", node_name="", state="restored", is_new=1, **sizes)
        require_no_other_guest(tx, vm)
    if row is None or row.state != "missing":
        return None
    require_no_other_guest(tx, vm)
    expected_leases.release(tx, vm)
    tx.execute("UPDATE expected_vm SET state = 'restored', brought_generation = 0, is_used = 0 WHERE vm = ?", (vm,))
    return row


def end_reservations(tx: Tx, vm: str) -> None:
    """Free the name and the addresses of a VM that is about to return, if it is missing."""
    if tx.execute("UPDATE expected_vm SET state = 'returned' WHERE vm = ? AND state = 'missing'", (vm,)):
        expected_leases.release(tx, vm)


def record_return(tx: Tx, vm: str, generation: int, *, is_held: bool, resumes: bool) -> None:
    """Record that a VM of the cluster from before the restore has its row again, with this generation from its host."""
    tx.execute(
        "INSERT INTO expected_vm (vm, name, project, node_name, generation, vcpu, memory_bytes, is_new) "
        "SELECT id, name, project, '', 0, vcpu, memory_bytes, 1 FROM vm WHERE id = ? ON CONFLICT DO NOTHING",
        (vm,),
    )
    tx.execute(
        "UPDATE expected_vm SET state = 'returned', brought_generation = ?2, is_held = ?3, resumes = ?4, is_used = 0, "
        "brought_to = (SELECT node FROM vm WHERE id = ?1) WHERE vm = ?1",
        (vm, generation, is_held, resumes),
    )


def record_rival(tx: Tx, vm: str, node_name: str) -> None:
    """Record that another node had the VM, too, and has lost it."""
    tx.execute("UPDATE expected_vm SET rival = ? WHERE vm = ?", (node_name, vm))


def put_back(tx: Tx, row: ExpectedVm) -> None:
    """Store a row again that went with a VM which another host's one replaces."""
    columns = ExpectedVm.__struct_fields__
    tx.execute(
        f"INSERT OR REPLACE INTO expected_vm ({', '.join(columns)}) VALUES ({', '.join('?' * len(columns))})",
        (getattr(row, name) for name in columns),
    )


def accept(tx: Tx, except_for: list[str]) -> None:
    """End all reservations, and release the VMs that have returned without a guest, but for those with these IDs."""
    expected_leases.release_all(tx)
    tx.execute(
        "UPDATE expected_vm SET is_used = is_used OR NOT is_held, is_held = 0, resumes = 0 WHERE state = 'returned'"
    )
    for vm in except_for:
        tx.execute("UPDATE expected_vm SET is_held = 1 WHERE vm = ?", (vm,))


def forget(tx: Tx, vm: str) -> None:
    """Delete the row of a VM that is deleted. If that was restored from a backup, its original is missing again."""
    sql = "UPDATE expected_vm SET state = 'missing' WHERE vm = ? AND state = 'restored' AND NOT is_new"
    if not tx.execute(sql, (vm,)):
        tx.execute("DELETE FROM expected_vm WHERE vm = ?", (vm,))


def forget_missing(tx: Tx, project: str) -> None:
    """Stop waiting for the missing VMs of a project that is deleted. The restore has to be confirmed."""
    tx.execute("DELETE FROM expected_vm WHERE project = ? AND state = 'missing'", (project,))


def forget_node_name(tx: Tx, name: str, lost: str) -> None:
    """Name a lost node by its ID from now on. Another host has its name, and may bring older disks of its VMs."""
    tx.execute("UPDATE expected_vm SET node_name = ? WHERE node_name = ? AND state = 'missing'", (lost, name))
