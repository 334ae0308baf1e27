"""The log entry that gives a VM to its standby node. Reconcilers do the rest, so a new leader has nothing to repair."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.ha.failover import legacy
from girginosvm.features.ha.failover.decision import RECONNECT_MS, Decision, FailoverFacts, Rule, decide
from girginosvm.features.ha.failover.facts import closed_failovers, load_facts, load_vm, recent_failovers
from girginosvm.features.ha.failover.policy import change_vm
from girginosvm.features.ha.failover.records import StoredDecision, WatchedVm
from girginosvm.features.ha.planned_move import failback_service as failback
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.failover_policy import Policy, load_policy
from girginosvm.features.vm.migration.takeover import discard_guests, end_work
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm, request_change
from girginosvm.features.vm.vm.tasks import kept_power
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

KEPT_DECISIONS: Final = 10_000


@action(
    "POST /v1/vms/{vm}/ha/decide",
    permission="ha.report",
    summary="Decide whether the standby node takes a VM over",
    audit="decide about the failover of VM {vm}",
    response=dict[str, str],
    levels=(2, 3, 4),
)
class DecideFailover(Command, frozen=True, kw_only=True):
    """Sent by the standby node, with what only it knows, when the VM's node seems to have failed. The decision is
    made when the entry is applied, so nothing can change between the check and the failover."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the standby node.", max_length=64)]
    epoch: Annotated[int, field("Epoch of the replicated disks before the node looked at its copy.", ge=0)]
    disk: Annotated[str, field("State of its copy.", max_length=16)]
    connected: Annotated[bool, field("The copies are connected.")]
    lease_left_ms: Annotated[
        int,
        field(
            "Remaining time of the last lease that it granted; negative after the lease has expired.",
            ge=-(2**48),
            le=2**48,
        ),
    ]
    rule: Annotated[Rule, field("The rule by which it considers the VM's node failed, if any.", since=2)] = ""
    silent_ms: Annotated[int, field("How long that node has answered no probe.", ge=0, le=2**48, since=2)] = 0

    def needs_version(self) -> int:
        return 3 if self.rule in ("offered", "forced", "storage") else 1

    def facts(self, db: Reader | Tx, row: WatchedVm, now_ms: int) -> FailoverFacts:
        """Return the facts of the database, updated with what the standby node says in this command."""
        facts = msgspec.structs.replace(
            load_facts(db, row, now_ms),
            standby_online=True,
            standby_disk=self.disk,
            connected=self.connected,
            lease_left_ms=max(0, self.lease_left_ms),
        )
        return _with_rule(db, facts, self.rule)

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        row, policy = load_vm(tx, self.vm), load_policy(tx)
        if (row.standby, row.epoch) != (self.node, self.epoch) or (row.unreachable_at_ms is None and not self.rule):
            return {"action": "none"}
        if self.rule == "storage" and not protections.lacks_disks(tx, self.vm, row.node):
            return {"action": "none"}
        facts = self.facts(tx, row, tx.log_time_ms)
        decision = decide(facts, policy)
        if is_recorded(tx, row, decision):
            return {"action": decision.action}
        contact_at_ms = tx.log_time_ms + self.lease_left_ms - policy.stale_after_s * 1000 if facts.protected else 0
        if self.silent_ms:
            contact_at_ms = tx.log_time_ms - self.silent_ms
        if self.rule == "offered":  # the leases do not show when the outage began
            contact_at_ms = 0
        if row.unreachable_at_ms is None:  # the standby node has noticed it before the leader
            row = msgspec.structs.replace(row, unreachable_at_ms=tx.log_time_ms)
        record_decision(tx, row, facts, decision, contact_at_ms=contact_at_ms)
        if decision.action == "failover":
            _fail_over(tx, row)
            count_failover(tx, row, policy)
        elif decision.action == "hold" and facts.running:
            text = event_text("vm.failover-held", name=row.name, node=facts.node, why=[decision.reason])
            tx.event("vm.failover-held", "vm", self.vm, text)
        return {"action": decision.action}


def _fail_over(tx: Tx, row: WatchedVm) -> None:
    text = event_text("vm.failed-over", name=row.name, node=row.standby_name, old=row.node_name)
    tx.event("vm.failed-over", "vm", row.id, text)
    take_over(tx, get_vm(tx, row.id), row.standby, kind="vm.failover", force=False)
    _outdate_old_copy(tx, row.id)


@since(level=4, before=legacy.may_take_from_connected_host)
def may_take_from_connected_host(db: Reader | Tx, vm: str) -> bool:
    """Return whether a VM is protected, and its node is unreachable although the standby node is connected to it."""
    row = load_vm(db, vm)
    has_current_copy = row.protected and row.standby_disk == "up-to-date" and not row.standby_away
    is_connected = row.connected and not protections.is_without_copies(db, vm)
    return has_current_copy and is_connected and row.unreachable_at_ms is not None


def take_from_connected_host(tx: Tx, vm: str) -> OperationStarted:
    """Give such a VM to its standby node, for a user.

    The steps are those of a failover after a false alarm, so no write is lost, and the old guest loses its network.
    """
    row = load_vm(tx, vm)
    facts = msgspec.structs.replace(load_facts(tx, row, tx.log_time_ms), rule="forced")
    reason = message("ha.forced", node=facts.node, standby=facts.standby)
    record_decision(tx, row, facts, Decision("failover", reason), contact_at_ms=0)
    started = take_over(tx, get_vm(tx, vm), row.standby, kind="vm.promote", force=False)
    fences.record_lone_writes(tx, vm)
    tx.event("vm.promoted", "vm", vm, event_text("vm.promoted", name=row.name, node=facts.standby, old=facts.node))
    return started


@since(version=2, level=3, before=legacy.with_rule)
def _with_rule(db: Reader | Tx, facts: FailoverFacts, rule: Rule) -> FailoverFacts:
    """Add the rule that applies. Only a protected VM can be taken from a node that may still be running it."""
    if not (rule or facts.connected or facts.lease_left_ms) and (facts.unreachable_ms or 0) >= RECONNECT_MS:
        rule = "slow"
    if not (rule and facts.protected):
        return facts
    return msgspec.structs.replace(facts, rule=rule, unreachable_ms=facts.unreachable_ms or 0)


@since(version=2)
def _outdate_old_copy(tx: Tx, vm: str) -> None:
    """Record that the new node writes alone, since it sends no other entry before it does."""
    fences.record_lone_writes(tx, vm)


@action(
    "POST /v1/vms/{vm}/ha/network-open",
    permission="ha.report",
    summary="Report that a VM has its network after a failover",
    audit="report that the network of VM {vm} is open",
    response=dict[str, bool],
    levels=(3,),
)
class ReportNetworkOpen(Command, frozen=True, kw_only=True):
    """Sent by the node that has taken a VM over, when it has opened its interfaces. It completes the history."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        number = closed_failovers(tx, self.node, self.vm).get(self.vm)
        if number is not None:
            tx.execute("UPDATE ha_decision SET opened_at_ms = ? WHERE number = ?", (tx.log_time_ms, number))
        return {"accepted": number is not None}


def record_decision(tx: Tx, row: WatchedVm, facts: FailoverFacts, decision: Decision, *, contact_at_ms: int) -> None:
    """Add a decision to the history. ``contact_at_ms`` is when the outage began, or 0 if that is not known."""
    number = (tx.value("SELECT max(number) FROM ha_decision") or 0) + 1
    tx.execute("DELETE FROM ha_decision WHERE number <= ?", (number - KEPT_DECISIONS,))
    tx.insert(
        "ha_decision",
        number=number,
        created_index=tx.index,
        vm=row.id,
        name=row.name,
        node=facts.node,
        standby=facts.standby,
        action=decision.action,
        reason=msgspec.json.encode(decision.reason).decode(),
        facts=msgspec.json.encode(facts).decode(),
        contact_at_ms=contact_at_ms,
        unreachable_at_ms=row.unreachable_at_ms or 0,
        at_ms=tx.log_time_ms,
    )


def forget_decisions(tx: Tx, vm: str) -> None:
    """Take a VM that no longer exists out of the history of decisions."""
    tx.execute("DELETE FROM ha_decision WHERE vm = ?", (vm,))


def count_failover(tx: Tx, row: WatchedVm, policy: Policy) -> None:
    """Put a VM on hold if the failover that was just recorded is one too many."""
    count = recent_failovers(tx, row, tx.log_time_ms)
    if count >= policy.flap_threshold:
        change_vm(tx, row.id, held_until_ms=tx.log_time_ms + policy.flap_cooldown_s * 1000)
        tx.event("vm.flapping", "vm", row.id, event_text("vm.flapping", name=row.name, count=count))


def is_recorded(db: Reader | Tx, row: WatchedVm, decision: Decision) -> bool:
    """Whether the history needs no such decision: the last one since the node became unreachable had the same reason.

    While the leader still takes the node for online, only a failover is recorded.
    """
    if row.unreachable_at_ms is None:
        return decision.action != "failover"
    last = db.load_one(StoredDecision, "SELECT * FROM ha_decision WHERE vm = ? ORDER BY number DESC LIMIT 1", (row.id,))
    if last is None or last.unreachable_at_ms != row.unreachable_at_ms or decision.action == "failover":
        return False
    return msgspec.json.decode(last.reason, type=Message).code == decision.reason.code


def take_over(tx: Tx, row: Vm, node: str, *, kind: str, force: bool) -> OperationStarted:
    """Give a VM to ``node``, which has a copy of its disks or shares them, and start an operation of this ``kind``."""
    if protections.find_protection(tx, row.id):
        failback.remember_node(tx, row.id)
    vm, old, power = row.id, row.node, _power_after_takeover(tx, row)
    end_work(tx, row, node)
    was_on, row = row.power == "on", get_vm(tx, vm)
    if was_on and row.power == "off":  # its revert was interrupted
        power = "off"
    fences.record_takeover(tx, vm, old=old, new=node, force=force)
    discard_guests(tx, row, node)
    rows.assume_state(tx, vm, "stopped", "host failed")
    started = request_change(
        tx, msgspec.structs.replace(row, node=node), kind, node=node, power=power, stop_mode="", stop_by_ms=0
    )
    removals.follow_vm(tx, vm)
    return started


@since(level=3, before=legacy.power_after_takeover)
def _power_after_takeover(tx: Tx, row: Vm) -> str:
    """Keep a VM off that was stopped, or whose guest has shut itself down."""
    return kept_power(tx, row)


def stays_online(tx: Tx, row: Vm) -> SafetyCheckFailed:
    """Return the refusal to take a VM by hand from a node that is online."""
    return SafetyCheckFailed(
        "node-answers",
        phrase("VM {name} stays on node {node}, which is online", name=row.name, node=nodes.node_name(tx, row.node)),
        hint=phrase(
            "if its host has just failed, wait until girginosvm node list shows it as unreachable; "
            "to move the VM while it runs: girginosvm vm migrate {name}",
            name=row.name,
        ),
    )
