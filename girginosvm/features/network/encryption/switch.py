"""Takes the cluster from one phase to the next, and ends the operation of a switch."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import UNRESPONSIVE_SQL
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.network.encryption.records import Phase, load_setting, participants
from girginosvm.features.shared import activity
from girginosvm.features.shared.needed_copies import IS_NEEDED
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

PHASE_LIMIT_MS: Final = 90_000
_SUBJECT: Final = "cluster-encryption"
_REPLICATED_VM: Final = """SELECT v.name FROM replica JOIN vm v ON v.id = replica.vm
WHERE v.id IN (SELECT vm FROM replica_disk) AND {condition} ORDER BY v.name, v.id LIMIT 1"""


def begin(tx: Tx, phase: Phase) -> str:
    """Enter a phase because a user has asked for it. Returns the ID of the operation."""
    kind = "cluster.encryption-off" if phase == "off" else "cluster.encryption-on"
    generation = load_setting(tx).generation + 1
    operation = operations.start(
        tx, kind=kind, resource="cluster", subject_id=_SUBJECT, name="encryption", node="", generation=generation
    )
    _enter(tx, phase)
    return operation


def obstacle(db: Database) -> Message | None:
    """Return why the copies of a VM's disks must not reconnect now, or None."""
    if name := db.value(_REPLICATED_VM.format(condition=IS_NEEDED)):
        return phrase("VM {name} depends on the copy of its disks on its standby node", name=name)
    if name := db.value(_REPLICATED_VM.format(condition=f"v.id IN ({activity.vms_with(activity.MIGRATION)})")):
        return phrase("the replicated VM {name} is migrating", name=name)
    unresponsive = f"v.node IN (SELECT id FROM node WHERE {UNRESPONSIVE_SQL})"
    if name := db.value(_REPLICATED_VM.format(condition=unresponsive)):
        return phrase("the node of the replicated VM {name} is unreachable, so it could not switch", name=name)
    return None


def advance(tx: Tx) -> None:
    """Continue if all nodes have carried the phase out, and give up if its time is over."""
    setting = load_setting(tx)
    if not setting.deadline_ms:
        return
    late = [
        node.name
        for node in participants(tx)
        if node.generation != setting.generation and not (setting.phase == "off" and node.is_unresponsive)
    ]
    if late:
        if tx.log_time_ms >= setting.deadline_ms:
            fail(tx, phrase("these nodes have not answered in time: {names}", names=", ".join(late)))
    elif setting.phase != "testing":
        kind = "cluster.encryption-on" if setting.phase == "on" else "cluster.encryption-off"
        tx.execute("UPDATE encryption SET deadline_ms = 0")
        operations.finish(tx, _SUBJECT, setting.generation)
        tx.event(kind, "cluster", "", event_text(kind))
    elif reason := obstacle(tx):
        fail(tx, reason)
    else:
        _enter(tx, "on")


def fail(tx: Tx, reason: Message) -> None:
    """End the switch. After a failed test encryption stays off; once it is on, only a user switches it off."""
    setting = load_setting(tx)
    if setting.phase == "testing":
        _enter(tx, "off")
        problem = phrase("encryption stays off: {reason}", reason=reason)
    else:
        problem = phrase("the setting is saved, but not in effect on every node: {reason}", reason=reason)
    tx.execute("UPDATE encryption SET deadline_ms = 0")
    operations.finish(
        tx, _SUBJECT, setting.generation, code="encryption-failed", problem=problem.text, problem_message=problem
    )
    tx.event("cluster.encryption-failed", "cluster", "", event_text("cluster.encryption-failed", problem=[problem]))


def keep_after_restore(tx: Tx, _: str) -> None:
    """Keep encryption on in a restored center, and forget a switch that was in progress."""
    tx.execute("UPDATE encryption SET deadline_ms = 0, phase = iif(phase = 'on', 'on', 'off')")


def _enter(tx: Tx, phase: Phase) -> None:
    values = (phase, load_setting(tx).generation + 1, tx.log_time_ms + PHASE_LIMIT_MS)
    tx.execute("INSERT OR REPLACE INTO encryption VALUES (1, ?, ?, ?)", values)
    if phase == "off":
        tx.execute("DELETE FROM encryption_node")
    step = phrase("testing the tunnels") if phase == "testing" else phrase("waiting for the nodes to switch")
    operations.set_step(tx, _SUBJECT, step)
