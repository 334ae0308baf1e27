"""Decides the next step of an update: who gets a turn, or what it waits for. Pure.

Invariants:

* No node gets its first turn before every reachable node has checked the bundle and the center is backed up.
* Turns come in groups, and a group begins when the one before has ended. A voter is alone in its group.
* The other voters have a quorum during a turn. Only a cluster with one or two voters pauses.
* No group has both nodes of a replicated VM, and none begins while a VM waits for its protection. Only a rollback
  gives that wait up.
* Observers come before voters, and the leader comes last.
* An update confirms itself only while all nodes have the release and are reachable, except those that a user gave up.

Only the leader runs this, outside of the log. So a later release may decide differently.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update.records import COMPLETE, RUNNING, Update
from girginosvm.features.replication.downtime import quorum
from girginosvm.features.replication.downtime.quorum import Member, names

_MINUTE_MS: Final = 60_000
# A host needs less than half of this to install a release, find it unhealthy, and install the old one.
TURN_LIMIT_MS: Final = 20 * _MINUTE_MS
WAIT_LIMIT_MS: Final = 60 * _MINUTE_MS
# A backup that takes longer is ended by the restart, and begins again after it.
BACKUP_PATIENCE_MS: Final = 2 * _MINUTE_MS
# A node that has passed its check and is unreachable now may only be restarting. The update ends without it after this.
RETURN_PATIENCE_MS: Final = _MINUTE_MS
# A rollback waits no longer for the protection of a VM, which the new release may be what prevents.
PROTECTION_PATIENCE_MS: Final = 2 * _MINUTE_MS


class NodeFacts(Member, frozen=True, kw_only=True):
    """A member. ``state`` is that of its row, and empty without one."""

    state: str = ""
    turn_at_ms: int = 0
    step: str = ""  # empty in a turn that it has not begun
    is_witness: bool = False
    partners: frozenset[str] = frozenset()  # the nodes with which it shares replicated disks
    busy_vm: str = ""  # a VM that migrates from or to it, or that it restores, copies or snapshots
    backed_up_vm: str = ""  # a VM whose backup it writes


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as its leader sees it.

    ``watched_since_ms``: since when this leader has led. Time without a leader counts for no limit.
    """

    nodes: tuple[NodeFacts, ...]
    leader: str
    now_ms: int
    watched_since_ms: int = 0
    unprotected_vm: str = ""  # a VM that should be protected, and is not
    failing_over_vm: str = ""  # a VM that is being taken over, or about to be
    backup_state: str = ""  # that of its operation: running, done or failed
    backup_problem: Message | None = None


Kind = Literal["wait", "enroll", "back-up", "begin", "turn", "finish", "confirm", "give-up", "stop"]


class Step(msgspec.Struct, frozen=True):
    """What the leader records next. ``give-up`` ends turns without a result, ``enroll`` adds nodes that have joined."""

    kind: Kind
    nodes: tuple[str, ...] = ()
    why: Message | None = None
    code: str = ""


def next_step(update: Update, facts: Facts) -> Step:
    """Return the next step. It is ``wait`` without a reason if nothing is left to do, or while nodes install."""
    idle_ms = facts.now_ms - max(update.changed_at_ms, facts.watched_since_ms)
    step = _decide(update, facts, idle_ms)
    if step.kind == "wait" and step.why and update.state in RUNNING and idle_ms >= WAIT_LIMIT_MS:
        return Step(
            "stop", why=phrase("the update has waited for an hour: {reason}", reason=step.why), code="update-stalled"
        )
    return step


def _decide(update: Update, facts: Facts, idle_ms: int) -> Step:
    if turns := [node for node in facts.nodes if node.state == "turn"]:
        return _watch_turns(turns, facts)
    if update.state not in (*RUNNING, *COMPLETE) or any(node.state == "failed" for node in facts.nodes):
        return Step("wait")
    joined = [node.id for node in facts.nodes if not node.state]
    if joined and not update.is_rollback and update.state != "confirmed":
        return Step("enroll", tuple(joined))
    reachable = [node for node in facts.nodes if node.is_reachable]
    if pending := [node for node in reachable if node.state == "pending"]:
        return Step("wait", why=phrase("these nodes have not checked the release yet: {names}", names=names(pending)))
    if update.state == "checking":
        return _back_up(update, facts)
    if ready := [node for node in reachable if node.state == "ready"]:
        if update.is_rollback and idle_ms >= PROTECTION_PATIENCE_MS:
            facts = msgspec.structs.replace(facts, unprotected_vm="")
        return _next_turns(ready, facts, waits_for_backups=idle_ms < BACKUP_PATIENCE_MS)
    if 0 < update.confirms_at_ms <= facts.now_ms:
        return _confirm(facts)
    may_return = idle_ms < RETURN_PATIENCE_MS and any(node.state == "ready" for node in facts.nodes)
    return Step("finish" if update.state == "installing" and not may_return else "wait")


def _confirm(facts: Facts) -> Step:
    """A node that is away may be so because of the release. A new leader does not know at once which ones are."""
    counted = [node for node in facts.nodes if node.state != "skipped"]
    if absent := [node for node in counted if node.state != "done" or not node.is_reachable]:
        why = phrase(
            "the update is not confirmed automatically while these nodes are unreachable: {names}", names=names(absent)
        )
        return Step("wait", why=why)
    return Step("confirm" if facts.now_ms - facts.watched_since_ms >= RETURN_PATIENCE_MS else "wait")


def _watch_turns(turns: Sequence[NodeFacts], facts: Facts) -> Step:
    late = [node for node in turns if facts.now_ms - max(node.turn_at_ms, facts.watched_since_ms) >= TURN_LIMIT_MS]
    if not late:
        obstacles = (obstacle(node, facts, waits_for_backups=False) for node in turns if not node.step)
        return Step("wait", why=next(filter(None, obstacles), None))
    why = phrase(
        "the node has not reported the end of its turn within {minutes} minutes", minutes=TURN_LIMIT_MS // 60_000
    )
    return Step("give-up", tuple(node.id for node in late), why, "update-node-silent")


def _back_up(update: Update, facts: Facts) -> Step:
    if update.is_rollback or facts.backup_state == "done":
        return Step("begin")
    if facts.backup_state == "running":
        return Step("wait", why=phrase("the center is being backed up"))
    if facts.backup_state == "failed":
        why = phrase("the center could not be backed up: {reason}", reason=facts.backup_problem or "")
        return Step("stop", why=why, code="update-backup-failed")
    reaches_origin = any(node.id == update.origin and node.is_reachable for node in facts.nodes)
    return Step("back-up", (update.origin if reaches_origin else facts.leader,))


def _next_turns(ready: Sequence[NodeFacts], facts: Facts, *, waits_for_backups: bool) -> Step:
    if why := protection_obstacle(facts):
        return Step("wait", why=why)
    ordered = in_order(ready, facts.leader)
    candidates = [node for node in ordered if _rank(node, facts.leader) == _rank(ordered[0], facts.leader)]
    obstacles = {node.id: obstacle(node, facts, waits_for_backups=waits_for_backups) for node in candidates}
    group: list[str] = []
    size = 1 if ordered[0].is_voter else _observers_at_once(facts.nodes)
    for node in candidates:
        if len(group) < size and not obstacles[node.id] and node.partners.isdisjoint(group):
            group.append(node.id)
    return Step("turn", tuple(group)) if group else Step("wait", why=obstacles[candidates[0].id])


def _rank(node: NodeFacts, leader: str) -> int:
    return 2 if node.id == leader else int(node.is_voter)


def in_order(nodes: Iterable[NodeFacts], leader: str) -> list[NodeFacts]:
    """Return nodes in the order of their turns. A witness precedes its like, since it has no VMs to put at risk."""
    return sorted(nodes, key=lambda node: (_rank(node, leader), not node.is_witness, node.name))


def _observers_at_once(nodes: Sequence[NodeFacts]) -> int:
    """Return a tenth of the observers, but one until a node has come through its turn."""
    is_proven = any(node.state == "done" and node.turn_at_ms for node in nodes)
    return max(1, sum(not node.is_voter for node in nodes) // 10) if is_proven else 1


def protection_obstacle(facts: Facts) -> Message | None:
    """Return why failover needs all nodes undisturbed now, or None."""
    if facts.failing_over_vm:
        return phrase("the failover of VM {vm} has not ended", vm=facts.failing_over_vm)
    if facts.unprotected_vm:
        return phrase(
            "VM {vm} is not protected again yet; girginosvm ha status says why, and ha set --pause exempts it",
            vm=facts.unprotected_vm,
        )
    return None


def obstacle(node: NodeFacts, facts: Facts, *, waits_for_backups: bool = True) -> Message | None:
    """Return why a node cannot restart now, or None."""
    if why := quorum_obstacle(node, facts.nodes):
        return why
    if node.busy_vm:
        return phrase("{node} first finishes its work on VM {vm}", node=node.name, vm=node.busy_vm)
    if node.backed_up_vm and waits_for_backups:
        return phrase("{node} is backing up VM {vm}", node=node.name, vm=node.backed_up_vm)
    return None


def quorum_obstacle(node: NodeFacts, nodes: Sequence[NodeFacts]) -> Message | None:
    """Return why the cluster cannot do without the services of a node, or None.

    Its host stays on, with DRBD and Ceph, so only the quorum counts. One or two voters pause, if all are reachable.
    """
    found = quorum.quorum_obstacle(node, nodes)
    return found.why if found and found.code == "voters-absent" else None
