"""The cluster's settings for failover, and those of single VMs."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.texts.messages import event_text
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

_MIN_NODES: Final = 3
Positive = Annotated[int, msgspec.Meta(ge=1, le=2**31)]


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """``armed``: VMs fail over by themselves, ``stale_after_s`` after the last contact with their host. After
    ``flap_threshold`` failovers within an hour, a VM is on hold for ``flap_cooldown_s``. ``max_nodes_per_min``: the
    VMs of so many failed nodes are taken over within a minute."""

    armed: bool = False
    stale_after_s: Positive = 20
    flap_threshold: Positive = 3
    flap_cooldown_s: Positive = 3600
    max_nodes_per_min: Positive = 10


def load_policy(db: Reader | Tx) -> Policy:
    """The cluster's policy."""
    return msgspec.json.decode(db.all("SELECT policy FROM ha_policy WHERE id = 1")[0]["policy"], type=Policy)


def load_node_policy(db: Reader | Tx, node: str) -> Policy:
    """What the settings of a node were when it last reported them."""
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


def disarm_after_recovery(tx: Tx) -> None:
    """A recovered log may lack the entry with which a node began to write alone."""
    change_policy(tx, armed=False)
    tx.execute("UPDATE replica_set SET protected = 0, epoch = epoch + 1, discards = ''")


def change_vm(tx: Tx, vm: str, **columns: int) -> None:
    """Change the settings of a VM."""
    tx.execute("INSERT INTO ha_vm (vm) VALUES (?) ON CONFLICT DO NOTHING", (vm,))
    assignments = ", ".join(f"{name} = ?" for name in columns)
    tx.execute(f"UPDATE ha_vm SET {assignments} WHERE vm = ?", (*columns.values(), vm))


def has_enough_nodes(db: Reader | Tx) -> bool:
    """Whether the cluster can keep its quorum when one more node fails. Otherwise protection would only do harm: no VM
    could fail over, and each would wait for its writes when its standby node fails."""
    row = db.all(
        "SELECT count(*) AS nodes FROM member WHERE state = 'member' AND drained = 0 "
        "AND id NOT IN (SELECT node FROM node_away)"
    )[0]
    return bool(row["nodes"] >= _MIN_NODES)
