"""Changes the cluster's settings for failover, and those of single VMs."""

from __future__ import annotations

import msgspec

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.failover_policy import Policy, load_policy
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def load_node_policy(db: Reader | Tx, node: str) -> Policy:
    """Return the settings for failover that a node has last reported, or the defaults."""
    row = db.one("SELECT policy FROM ha_node_policy WHERE node = ?", (node,))
    return msgspec.json.decode(row["policy"], type=Policy) if row else Policy()


def change_policy(tx: Tx, **changes: int) -> Policy:
    """Change fields of the cluster's policy, and return all of it."""
    before = load_policy(tx)
    policy = msgspec.structs.replace(before, **changes)
    tx.execute("UPDATE ha_policy SET policy = ?", (msgspec.json.encode(policy).decode(),))
    if policy.armed != before.armed:
        tx.execute("UPDATE ha_policy SET switched_by = ?, switched_at_ms = ?", (tx.actor.name, tx.log_time_ms))
        kind = "cluster.ha-armed" if policy.armed else "cluster.ha-disarmed"
        tx.event(kind, "cluster", "", event_text(kind))
    return policy


@since(level=2)
def disarm_after_recovery(tx: Tx) -> None:
    """Turn failover off, since a recovered log may lack the entry with which a node began to write alone."""
    change_policy(tx, armed=False)
    fences.distrust_log(tx)


def change_vm(tx: Tx, vm: str, **columns: int) -> None:
    """Change the failover settings of a VM, which are columns of ``ha_vm``."""
    tx.execute("INSERT INTO ha_vm (vm) VALUES (?) ON CONFLICT DO NOTHING", (vm,))
    assignments = ", ".join(f"{name} = ?" for name in columns)
    tx.execute(f"UPDATE ha_vm SET {assignments} WHERE vm = ?", (*columns.values(), vm))


def store_brought_settings(tx: Tx, row: Row) -> None:
    """Store what a user has set for the failover of a VM that joins the cluster."""
    change_vm(tx, row["vm"], paused=row.get("paused", 0), priority=row.get("priority", 0))


class SavedFailover(msgspec.Struct, frozen=True):
    """What a user has set for the failover of a VM, in its backup."""

    priority: int
    paused: bool


def name_saved_settings(tx: Tx, vm: str, saved: SavedFailover) -> Message:
    """Return a remark with the settings. A restored VM cannot have them, since its disks are not replicated."""
    name = tx.value("SELECT name FROM vm WHERE id = ?", (vm,))
    commands = [f"girginosvm ha set {name} --priority {saved.priority}"] * bool(saved.priority)
    commands += [f"girginosvm ha pause {name}"] * saved.paused
    return phrase("it lacks its settings for failover; after ha prepare: {command}", command="; ".join(commands))
