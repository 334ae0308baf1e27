"""Rules about VMs that crash or do not run, and about their protection and failover."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby
from typing import Final

import msgspec

from girginosvm.core.guests.pauses import CHOSEN_PAUSES, PASSING_PAUSES
from girginosvm.core.host.hung_domains import NOT_RESPONDING
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS
from girginosvm.features.ha.failover.decision import obstacles
from girginosvm.features.ha.failover.facts import VMS_SQL, load_facts
from girginosvm.features.ha.failover.queries import with_cause
from girginosvm.features.ha.failover.records import StoredDecision, WatchedVm
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import INCIDENT_MS, Rule, Situation, command, first_names
from girginosvm.features.monitoring.alert.rules.storage import TROUBLED_POOLS
from girginosvm.features.replication.protection.failover_policy import Policy, has_enough_nodes, load_policy
from girginosvm.features.shared import activity
from girginosvm.features.shared.needed_copies import IS_NEEDED
from girginosvm.state.records import Record

_MAX_ALERTS: Final = 100
# How many replicated VMs are examined as `ha status` does it. Of the others, only what one query shows counts.
_MAX_EXAMINED: Final = 200

# A pause is harmless if somebody wants it (parameter 2), or while the work lasts that it belongs to (parameter 3).
_HAS_HARMLESS_PAUSE: Final = f"""f.reason IN (SELECT value FROM json_each(?2))
  OR f.reason IN (SELECT value FROM json_each(?3)) AND {activity.has_work("f.vm", *activity.CHANGES)}"""
# VMs that have run, should run, and do not. CROSS JOIN makes SQLite begin with the table that excludes the most.
_DOWN: Final = f"""SELECT vm.id, vm.name, vm.project, vm.node,
  coalesce(nullif(f.problem, ''), nullif(f.reason, ''), f.state) AS why,
  EXISTS (SELECT 1 FROM doctor_finding d WHERE d.node = vm.node AND d.name = 'libvirt')
  OR EXISTS (SELECT 1 FROM vm_disk d JOIN ({TROUBLED_POOLS}) p ON p.pool = d.pool
    WHERE d.vm = vm.id AND p.node = vm.node AND p.trouble <> 'low') AS is_explained
FROM vm_found f CROSS JOIN vm ON vm.id = f.vm
WHERE (f.state = 'crashed' OR f.state <> 'running' AND f.problem_code <> '' OR f.reason = ?1
    OR f.state = 'paused' AND NOT ({_HAS_HARMLESS_PAUSE}))
  AND f.generation > 0 AND vm.power = 'on' AND vm.doomed = '' AND vm.id NOT IN ({TEMPORARY_VMS})
ORDER BY vm.name, vm.id"""
_CRASHED: Final = f"""SELECT vm.id, vm.name, vm.project, vm.node, c.at_ms, f.state <> 'running' AS is_explained
FROM vm_crash c CROSS JOIN vm ON vm.id = c.vm JOIN vm_found f ON f.vm = vm.id
WHERE c.at_ms > ? AND vm.id NOT IN ({TEMPORARY_VMS}) ORDER BY vm.name, vm.id"""
# DRBD gives a connection up when it finds that both copies were written. ``other`` is the standby node.
_SPLIT: Final = f"""SELECT DISTINCT vm.id, vm.name, vm.project, vm.node, r.node AS other
FROM replica_found f CROSS JOIN vm ON vm.id = f.vm JOIN replica r ON r.vm = vm.id AND r.node <> vm.node
WHERE f.connection = 'off' AND f.node IN (vm.node, r.node) AND r.removing = 0 AND vm.doomed = ''
  AND vm.id NOT IN ({TEMPORARY_VMS})
ORDER BY vm.name, vm.id"""
_REPLICATED: Final = f"""SELECT *, NOT protected OR held_until_ms > ? OR memory_bytes > free_bytes OR is_degraded
  AS is_suspect
FROM (SELECT w.*, (SELECT project FROM vm WHERE vm.id = w.id) AS project,
  EXISTS (SELECT 1 FROM replica WHERE replica.vm = w.id AND {IS_NEEDED}) AS is_degraded
  FROM ({VMS_SQL} WHERE vm.id IN (SELECT vm FROM replica_set)) w WHERE running AND NOT paused
  AND w.id NOT IN ({TEMPORARY_VMS}))
ORDER BY is_suspect DESC, id"""


class _Vm(Record, frozen=True, kw_only=True):
    id: str
    name: str
    project: str
    node: str
    why: str = ""
    other: str = ""
    at_ms: int = 0
    is_explained: bool = False


class _ReplicatedVm(WatchedVm, frozen=True, kw_only=True):
    project: str
    is_degraded: bool
    is_suspect: bool


def vm_reference(project: str, name: str) -> str:
    """Return how a command names a VM, even if another project has the same name."""
    return name if project in ("", "default") else f"{project}/{name}"


def _cause(vm: _Vm | _ReplicatedVm, text: Message, advice: Message, *, is_hidden: bool, since_ms: int = 0) -> Cause:
    return Cause(
        resource="vm",
        object=vm.id,
        name=vm.name,
        node=vm.node,
        message=text,
        advice=advice,
        since_ms=since_ms,
        is_hidden=is_hidden,
    )


def _down(situation: Situation) -> Iterator[Cause]:
    harmless = (msgspec.json.encode(reasons).decode() for reasons in (CHOSEN_PAUSES, PASSING_PAUSES))
    for vm in situation.db.load(_Vm, _DOWN, (NOT_RESPONDING, *harmless)):
        yield _cause(
            vm,
            phrase("VM {name} should run, but does not: {why}", name=vm.name, why=vm.why),
            command(f"girginosvm vm show {vm_reference(vm.project, vm.name)}"),
            is_hidden=vm.is_explained or situation.is_excused(vm.node),
        )


def _crashed(situation: Situation) -> Iterator[Cause]:
    for vm in situation.db.load(_Vm, _CRASHED, (situation.now_ms - INCIDENT_MS,)):
        yield _cause(
            vm,
            phrase("VM {name} has crashed, and was started again", name=vm.name),
            phrase(
                "look for the cause on {node}: girginosvm doctor logs", node=situation.node_names.get(vm.node, vm.node)
            ),
            is_hidden=vm.is_explained or vm.node in situation.lost_nodes,
            since_ms=vm.at_ms,
        )


def _split_brains(situation: Situation) -> Iterator[Cause]:
    for vm in situation.db.load(_Vm, _SPLIT):
        node, standby = (situation.node_names.get(each, each) for each in (vm.node, vm.other))
        yield _cause(
            vm,
            phrase(
                "split brain: the copies of the disks of VM {name} on {node} and {standby} were written separately, "
                "and are no longer replicated",
                name=vm.name,
                node=node,
                standby=standby,
            ),
            phrase(
                "girginosvm ha status --replicas shows both copies; to keep the one that the VM uses and "
                "overwrite the other: "
                "girginosvm ha repair {vm} --discard {standby}",
                vm=vm_reference(vm.project, vm.name),
                standby=standby,
            ),
            is_hidden=not situation.lost_nodes.isdisjoint((vm.node, vm.other)),
        )


def _unprotected(situation: Situation) -> Iterator[Cause]:
    db = situation.db
    vms = db.load(_ReplicatedVm, _REPLICATED, (situation.now_ms,))
    if not vms:
        return
    policy, split = load_policy(db), {vm.id for vm in db.load(_Vm, _SPLIT)}
    shared = _cause_for_all(situation, policy)
    if shared is not None:
        yield shared
    examined = 0
    for vm in vms:
        is_excused = situation.is_excused(vm.node) or situation.is_excused(vm.standby)
        is_hidden = shared is not None or is_excused or vm.migrating or vm.id in split
        if not is_hidden and examined < _MAX_EXAMINED:
            examined += 1
            reasons = _reasons(situation, vm, policy)
        else:
            reasons = [phrase("it is not protected")] if vm.is_suspect else []
        if reasons:
            text = phrase(
                "VM {name} would not be taken over if its host failed: {why}", name=vm.name, why=clauses(reasons[:3])
            )
            advice = command(f"girginosvm ha status --filter vm={vm.name}")
            yield _cause(vm, text, advice, is_hidden=is_hidden)


def _reasons(situation: Situation, vm: _ReplicatedVm, policy: Policy) -> list[Message]:
    found = obstacles(load_facts(situation.db, vm, situation.now_ms), policy)
    degraded = [message("ha.degraded", node=vm.node_name, standby=vm.standby_name)] if vm.is_degraded else []
    return [*degraded, *(with_cause(situation.db, vm, reason) for reason in found)]


def _cause_for_all(situation: Situation, policy: Policy) -> Cause | None:
    """Return what keeps every VM from being taken over, or None."""
    if policy.armed and has_enough_nodes(situation.db):
        return None
    why, advice = (
        ("ha.few-nodes", "girginosvm status --quorum") if policy.armed else ("ha.disarmed", "girginosvm ha arm")
    )
    return Cause(
        resource="cluster",
        object="failover",
        name="failover",
        message=phrase("no VM would be taken over if its host failed: {why}", why=message(why)),
        advice=command(advice),
        is_hidden=policy.armed and bool(situation.lost_nodes or situation.planned_nodes),
    )


def _failovers(situation: Situation) -> Iterator[Cause]:
    sql = "SELECT * FROM ha_decision WHERE action = 'failover' AND at_ms > ? ORDER BY node, number"
    decisions = situation.db.load(StoredDecision, sql, (situation.now_ms - INCIDENT_MS,))
    for name, group in groupby(decisions, key=lambda decision: decision.node):
        first, *others = group
        node = next((node for node, each in situation.node_names.items() if each == name), "")
        if others:
            names = {decision.vm: decision.name for decision in (first, *others)}.values()
            text = phrase(
                "VMs of node {node} have failed over ({count}): {names}",
                node=name,
                count=len(names),
                names=first_names(names),
            )
        else:
            why = msgspec.json.decode(first.reason, type=Message)
            text = phrase("VM {name} has failed over: {why}", name=first.name, why=why)
        yield Cause(
            resource="node",
            object=node or name,
            name=name,
            node=node,
            message=text,
            advice=command("girginosvm ha status --history"),
            since_ms=first.at_ms,
        )


RULES: Final = (
    Rule(
        name="vm-down",
        description=phrase("a VM that should run does not start, hangs, or is paused by a fault"),
        severity="critical",
        delay_s=120,
        find=_down,
        overview="girginosvm vm list --filter state!=running",
        interval_s=30,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="vm-crashed",
        description=phrase("a VM has crashed in the last 15 minutes"),
        severity="warning",
        delay_s=10,
        find=_crashed,
        overview="girginosvm event list --filter kind=vm.crashed",
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="vm-unprotected",
        description=phrase("a running VM with replicated disks would not fail over"),
        severity="warning",
        delay_s=900,
        find=_unprotected,
        overview="girginosvm ha status",
        interval_s=120,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="split-brain",
        description=phrase("both copies of the replicated disks of a VM were written separately"),
        severity="critical",
        delay_s=60,
        find=_split_brains,
        overview="girginosvm ha status --replicas",
        interval_s=30,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="failover",
        description=phrase("VMs have failed over in the last 15 minutes"),
        severity="warning",
        delay_s=10,
        find=_failovers,
        overview="girginosvm ha status --history",
    ),
)
