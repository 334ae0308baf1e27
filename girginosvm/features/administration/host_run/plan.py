"""Decides what a run does next: which host gets its turn, whether a wait is over, or that it stops. Pure.

Invariants:

* One host at a time has its turn. None has it before all have checked what they need. The leader's host is last.
* A host restarts only while it does not lead, and the others have a quorum without it, unless it is the only member.
* It then has no running VM, except those that cannot move and that the user has left to it. No VM depends on its copy,
  Ceph can do without it, and it has the keys of its encrypted pools.
* The next host is drained when the copies have caught up, and the VMs are back and protected.
* No wait lasts for ever. Only a migration has no limit here. A wait for something that is refused ends soon.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run.belongings.stored import describe_missing, missing_of
from girginosvm.features.administration.host_run.records import OWN_STEPS, Run, Turn
from girginosvm.features.administration.host_run.service import UPDATE_AT_WORK
from girginosvm.features.administration.update import plan as update_plan
from girginosvm.features.administration.update.plan import NodeFacts
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.replication.downtime.quorum import Obstacle

_MINUTE_MS: Final = 60_000
WAIT_LIMIT_MS: Final = 30 * _MINUTE_MS
WORK_LIMIT_MS: Final = 180 * _MINUTE_MS  # for dnf or apt on a host that is reachable
# A run that is later than this has missed the quiet hours for which it was planned.
START_LIMIT_MS: Final = 60 * _MINUTE_MS
# A refusal may rest on a report that a node is about to correct. After these times it counts as lasting.
REFUSAL_LIMIT_MS: Final = 2 * _MINUTE_MS
RETURN_PATIENCE_MS: Final = _MINUTE_MS
_MAX_NAMES: Final = 5

# ``hand-over`` concerns only Raft; the others are recorded in the log.
Action = Literal["wait", "begin", "advance", "give-vote", "hand-over", "leave-off", "stop", "finish"]


class Decision(msgspec.Struct, frozen=True):
    """What the leader does next. A ``wait`` becomes a ``stop`` after ``limit_ms`` without any change."""

    action: Action
    node: str = ""
    why: Message | None = None
    code: str = ""
    limit_ms: int | None = WAIT_LIMIT_MS


class Guests(msgspec.Struct, frozen=True, kw_only=True):
    """The names of the VMs that concern a host."""

    moving: tuple[str, ...] = ()  # from or to it
    leaving: tuple[str, ...] = ()  # they can leave it soon, or depend on its copy of their disks
    unmovable: tuple[str, ...] = ()
    returning: tuple[str, ...] = ()
    refused: tuple[str, ...] = ()  # they cannot return, perhaps only until the host has reported after its boot
    failing: tuple[str, ...] = ()  # their migration has failed twice in this step
    behind: tuple[str, ...] = ()  # their copies are not in sync; each with its progress
    broken: tuple[str, ...] = ()  # the step waits for them, and one of their copies has a fault


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as one node sees it. ``guests_of`` takes long, so it is called only where it decides."""

    cluster: update_plan.Facts
    guests_of: Callable[[Turn], Guests]
    obstacles_of: Callable[[str], Sequence[Obstacle]]  # why the host of a member may not go down
    drained: frozenset[str] = frozenset()
    is_updating: bool = False

    def node(self, node: str) -> NodeFacts:
        """Return a member. An unknown one counts as unreachable."""
        found = (each for each in self.cluster.nodes if each.id == node)
        return next(found, NodeFacts(id=node, name=node, is_reachable=False))


def decide(run: Run, turns: Sequence[Turn], facts: Facts) -> Decision:
    """Return the next decision about a run that has neither ended nor stopped."""
    decision = _decide(run, turns, facts)
    idle_ms = facts.cluster.now_ms - max(run.changed_at_ms, facts.cluster.watched_since_ms)
    if idle_ms >= REFUSAL_LIMIT_MS and (code := _refusal(run, turns, decision, facts)):
        decision = msgspec.structs.replace(decision, code=code, limit_ms=REFUSAL_LIMIT_MS)
    if decision.action not in ("wait", "hand-over") or decision.limit_ms is None or idle_ms < decision.limit_ms:
        return decision
    if decision.action == "wait" and store_why(decision.why) != run.why:
        return decision  # this wait begins only now, as after a long migration
    why = phrase(
        "nothing has changed for {minutes} minutes: {reason}",
        minutes=decision.limit_ms // _MINUTE_MS,
        reason=decision.why or phrase("the host has not reported the end of its step"),
    )
    return Decision("stop", decision.node, why, decision.code or "host-run-stalled")


def _refusal(run: Run, turns: Sequence[Turn], decision: Decision, facts: Facts) -> str:
    """Return the code of an error if a decision waits for something that only a user can bring about."""
    turn = next((turn for turn in turns if turn.node == decision.node), None)
    if turn is None or decision.action != "wait" or not decision.why or decision.limit_ms != WAIT_LIMIT_MS:
        return ""
    if absence(turn, facts) or turn.step == "return":
        return ""
    if turn.step == "copies":
        return "host-incomplete" if facts.guests_of(turn).broken else ""
    awaited = next((each.code for each in facts.obstacles_of(turn.node) if each.why == decision.why), "")
    if awaited == "ceph-quorum":
        return "host-run-stalled"
    if awaited == "pool-key-missing":
        return awaited
    waits_for_vms = awaited == "replica-needed" or decision.why == _drain_obstacle(run, turn, facts)
    is_broken = facts.guests_of(turn).broken and waits_for_vms
    return "vms-unmovable" if is_broken or decision.why == unmovable_obstacle(run, turn, facts) else ""


def _decide(run: Run, turns: Sequence[Turn], facts: Facts) -> Decision:
    if turn := next((turn for turn in turns if turn.is_active), None):
        return _watch_turn(run, turn, facts)
    left = in_order([turn for turn in turns if turn.step != "done"], facts)
    if run.state == "cancelling" or not left:
        return _finish(run, turns, facts)
    if run.state in ("paused", "scheduled"):
        return _await_start(run, facts)
    if checking := [turn for turn in left if turn.step == "check"]:
        return _watch_own_step(run, checking[0], facts)
    if run.state == "checking":
        return _review(run, left, facts)
    return _advance_unless(left[0], _turn_obstacle(run, left[0], facts))


def in_order(turns: Sequence[Turn], facts: Facts) -> list[Turn]:
    """Return hosts in the order of their turns. One that has failed, or is still drained, goes first."""
    order = {node.id: n for n, node in enumerate(update_plan.in_order(facts.cluster.nodes, facts.cluster.leader))}
    return sorted(turns, key=lambda turn: (not (turn.turn_index or turn.cordon_at_ms), order.get(turn.node, 0)))


def _finish(run: Run, turns: Sequence[Turn], facts: Facts) -> Decision:
    """Drills that have waited for the end would fail for a VM that has only just returned."""
    has_just_moved = any(turn.drains and facts.cluster.now_ms - turn.step_at_ms < _MINUTE_MS for turn in turns)
    why = update_plan.protection_obstacle(facts.cluster) if has_just_moved and run.kind != "poweroff" else None
    return Decision("wait", why=why) if why else Decision("finish")


def _await_start(run: Run, facts: Facts) -> Decision:
    late_ms = facts.cluster.now_ms - run.starts_at_ms
    if run.state == "paused" or late_ms < 0:
        return Decision("wait", limit_ms=None)
    if late_ms > START_LIMIT_MS:
        return Decision(
            "stop", why=phrase("the run could not begin within an hour of its scheduled time"), code="host-run-stalled"
        )
    return Decision("begin")


def _review(run: Run, left: Sequence[Turn], facts: Facts) -> Decision:
    """Stop before the first turn if a later one could not drain its host. A drained host makes that unknown."""
    for turn in () if left[0].cordon_at_ms else left:
        if why := unmovable_obstacle(run, turn, facts):
            return Decision("stop", turn.node, why, "vms-unmovable")
    return Decision("begin")


def _advance_unless(turn: Turn, why: Message | None) -> Decision:
    return Decision("wait" if why else "advance", turn.node, why)


def _turn_obstacle(run: Run, turn: Turn, facts: Facts) -> Message | None:
    if why := absence(turn, facts) or (UPDATE_AT_WORK if facts.is_updating else None):
        return why
    if not turn.drains or turn.cordon_at_ms:
        return None
    return (
        (downtime_obstacle(turn, facts) if turn.restarts else None)
        or update_plan.protection_obstacle(facts.cluster)
        or unmovable_obstacle(run, turn, facts)
    )


def _watch_turn(run: Run, turn: Turn, facts: Facts) -> Decision:
    if turn.step in OWN_STEPS:
        return _watch_own_step(run, turn, facts)
    if why := absence(turn, facts):
        return Decision("wait", turn.node, why)
    guests = facts.guests_of(turn)
    if guests.failing:
        why = phrase("the migration of these VMs has failed twice: {names}", names=_names(guests.failing))
        return Decision("stop", turn.node, why, "vms-unmovable")
    if guests.moving:
        is_shown = turn.step == "drain" and store_why(_moving(guests)) == run.why
        hands_over = is_shown and turn.restarts and must_hand_over(turn, facts)  # the drain hides the new leader's wait
        return Decision("hand-over" if hands_over else "wait", turn.node, _moving(guests), limit_ms=None)
    if turn.step == "handover":
        return _hand_over(run, turn, facts)
    return _advance_unless(turn, _drain_obstacle(run, turn, facts) if turn.step == "drain" else _lag(turn, facts))


def _lag(turn: Turn, facts: Facts) -> Message | None:
    """Return what a host that is healthy again still lacks. A VM whose return stays refused is left where it is."""
    guests = facts.guests_of(turn)
    is_early = facts.cluster.now_ms - turn.step_at_ms < RETURN_PATIENCE_MS
    if turn.step == "copies" and guests.behind:
        return phrase("the copies of these VMs have not caught up: {names}", names=_names(guests.behind))
    if turn.step == "return" and (awaited := (*guests.returning, *(guests.refused if is_early else ()))):
        return phrase(
            "these VMs have not returned: {names}; girginosvm node maintenance status {node} says why",
            names=_names(awaited),
            node=turn.name,
        )
    return None


def _watch_own_step(run: Run, turn: Turn, facts: Facts) -> Decision:
    is_restart = turn.step == "restart"
    if why := absence(turn, facts):
        is_off = run.kind == "poweroff" and is_restart and turn.boot_id
        return Decision("leave-off" if is_off else "wait", turn.node, why)
    if is_restart:
        return Decision("wait", turn.node, None if turn.boot_id else restart_obstacle(run, turn, facts))
    if turn.restarts and turn.step in ("download", "install") and must_hand_over(turn, facts):
        return Decision("hand-over", turn.node, limit_ms=WORK_LIMIT_MS)  # a new leader needs seconds before it decides
    missing = missing_of(turn)
    return Decision("wait", turn.node, describe_missing(missing) if missing else None, limit_ms=WORK_LIMIT_MS)


def _hand_over(run: Run, turn: Turn, facts: Facts) -> Decision:
    if why := _drain_obstacle(run, turn, facts) or downtime_obstacle(turn, facts):
        return Decision("wait", turn.node, why)
    if turn.node not in facts.drained and gives_vote(turn, facts):
        return Decision("give-vote", turn.node)
    why = restart_obstacle(run, turn, facts)
    return Decision("hand-over", turn.node, why) if must_hand_over(turn, facts) else _advance_unless(turn, why)


def gives_vote(turn: Turn, facts: Facts) -> bool:
    """Return whether the cluster is safer while a host does not vote: another member can, or one voter is left.

    One of only three members keeps its vote, since its return then restores a quorum that a second failure has cost.
    """
    others = [node for node in facts.cluster.nodes if node.id != turn.node]
    able = [node for node in others if node.is_reachable and node.id not in facts.drained]
    is_one_of_two = sum(node.is_voter for node in others) == 1
    return facts.node(turn.node).is_voter and any(is_one_of_two or not node.is_voter for node in able)


def must_hand_over(turn: Turn, facts: Facts) -> bool:
    """Return whether a host leads, and has another member to give that role to."""
    return facts.cluster.leader == turn.node and len(facts.cluster.nodes) > 1


def restart_obstacle(run: Run, turn: Turn, facts: Facts) -> Message | None:
    """Return why a host must not restart now, or None. The leader asks this, and then the host itself."""
    node, cluster = facts.node(turn.node), facts.cluster
    if why := _drain_obstacle(run, turn, facts) or downtime_obstacle(turn, facts, has_handed_over=True):
        return why
    if must_hand_over(turn, facts) or (node.is_voter and turn.node in facts.drained and len(cluster.nodes) > 1):
        return phrase("{node} has not handed over its vote or the leader role yet", node=turn.name)
    if facts.is_updating:
        return UPDATE_AT_WORK
    failover = update_plan.protection_obstacle(msgspec.structs.replace(cluster, unprotected_vm=""))
    return failover or update_plan.obstacle(node, cluster, waits_for_backups=False)


def absence(turn: Turn, facts: Facts) -> Message | None:
    """Return a text if a host is unreachable."""
    return None if facts.node(turn.node).is_reachable else phrase("node {name} is unreachable", name=turn.name)


def downtime_obstacle(turn: Turn, facts: Facts, *, has_handed_over: bool = False) -> Message | None:
    """Return the first reason why a host may not go down, or None. One of two voters can still hand its vote over."""
    found = (each for each in facts.obstacles_of(turn.node) if not each.is_waived)
    return next((each.why for each in found if has_handed_over or each.code != "two-voters"), None)


def unmovable_obstacle(run: Run, turn: Turn, facts: Facts) -> Message | None:
    """Return a text if VMs would go down with a host, and the user has not allowed that."""
    if run.leaves_vms or not turn.restarts or not (names := facts.guests_of(turn).unmovable):
        return None
    return phrase(
        "these VMs cannot leave {node}: {names}; girginosvm node maintenance status {node} --dry-run says why",
        node=turn.name,
        names=_names(names),
    )


def _drain_obstacle(run: Run, turn: Turn, facts: Facts) -> Message | None:
    guests = facts.guests_of(turn)
    if guests.moving:
        return _moving(guests)
    if guests.leaving:
        return phrase(
            "these VMs still need {node}: {names}; girginosvm node maintenance status {node} says why",
            node=turn.name,
            names=_names(guests.leaving),
        )
    return unmovable_obstacle(run, turn, facts)


def _moving(guests: Guests) -> Message:
    return phrase("these VMs are moving: {names}", names=_names(guests.moving))


def _names(names: Sequence[str]) -> str:
    return ", ".join([*names[:_MAX_NAMES], *["..."] * (len(names) > _MAX_NAMES)])
