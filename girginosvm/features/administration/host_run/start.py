"""Makes the plan that a user sees, refuses a run that could not end well, and begins the others."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, ErrorInfo, NoQuorum, Problem, SafetyCheckFailed
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.host_run import closing_test, plan, service
from girginosvm.features.administration.host_run.facts import is_leaving, is_unmovable, load_facts, preview_evacuation
from girginosvm.features.administration.host_run.left_maintenance import left_maintenances
from girginosvm.features.administration.host_run.records import ENDED, Needs, Run, Turn, find_run
from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.administration.host_run.responses import HostRunPlan, PlannedHost
from girginosvm.features.administration.update.plan import protection_obstacle
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.state.reader import Reader

# Returns what the node with this name is expected to need, or None if that is unknown.
Forecast = Callable[[str], Needs | None]
_MAX_LISTED: Final = 100
_MAX_REASONS: Final = 5
# No run begins with these obstacles. It waits for the end of the others.
_REFUSING: Final = ("voters-absent", "only-voter")
_PROTECTED: Final = """SELECT vm.name FROM replica_set s JOIN vm ON vm.id = s.vm WHERE s.protected AND vm.power = 'on'
  AND (? OR EXISTS (SELECT 1 FROM replica r WHERE r.vm = s.vm AND r.node = ?)) ORDER BY vm.name, vm.id"""
_STOPPED: Final = "SELECT id FROM vm WHERE node = ? AND power = 'off' ORDER BY id"


def _always_restarts(name: str) -> Needs:
    return Needs(drains=True, restarts=True)


async def begin(
    context: NodeContext, start: StartHostRun, *, dry_run: bool, forecast: Forecast = _always_restarts
) -> HostRunPlan:
    """Begin a run in the name of the request's user, and return its plan. A dry run returns its refusal, too."""
    view = await context.control.view()
    if not view.leader:
        raise NoQuorum(
            "no-leader", phrase("no run on the hosts can begin without a leader"), hint="girginosvm status --quorum"
        )

    def read(reader: Reader) -> tuple[HostRunPlan, Problem | None]:
        facts = load_facts(reader, view, now_ms=context.log_clock.now_ms(reader.log_time_ms))
        return _make_plan(reader, start, facts, forecast)

    answer, refusal = await context.read(read)
    if dry_run:
        info = ErrorInfo(refusal.code, refusal.detail, refusal.detail_message) if refusal else None
        return msgspec.structs.replace(answer, refusal=info)
    # The log refuses a second run itself, but answers the request that has begun the present one if that is repeated.
    if refusal and refusal.code != "host-run-active":
        raise refusal
    return msgspec.structs.replace(answer, id=(await propose_as_user(start))["run"])


def _make_plan(
    reader: Reader, start: StartHostRun, facts: plan.Facts, forecast: Forecast
) -> tuple[HostRunPlan, Problem | None]:
    chosen = start.nodes or [node.id for node in facts.cluster.nodes]
    needs = {node: forecast(facts.node(node).name) for node in chosen}
    left = left_maintenances(reader)
    turns = [
        Turn(
            node=node,
            name=facts.node(node).name,
            step="waiting",
            restarts=bool(need and need.restarts),
            cordon_at_ms=left.get(node, 0),
        )
        for node, need in needs.items()
    ]
    turns = plan.in_order(turns, facts)
    hosts = [_plan_host(reader, start, turn, needs[turn.node], facts) for turn in turns]
    notes = [*_takeover_notes(reader, start, turns), *_notes(start, hosts, facts)]
    answer = HostRunPlan(
        id="",
        kind=start.kind,
        starts_at=rfc3339(start.starts_at_ms) if start.starts_at_ms else None,
        hosts=hosts,
        notes=[note.text for note in notes],
        notes_said=notes,
    )
    try:
        _require_possible(reader, start, turns, facts)
    except Problem as refusal:
        return answer, refusal
    return answer, None


def _plan_host(reader: Reader, start: StartHostRun, turn: Turn, needs: Needs | None, facts: plan.Facts) -> PlannedHost:
    """A host whose needs are unknown is described as if it had to restart."""
    assumed = needs or Needs(drains=True, restarts=True)
    vms = preview_evacuation(reader, turn.node) if assumed.drains else []
    staying = set() if start.kind == "poweroff" else set(reader.column(_STOPPED, (turn.node,)))
    affects_all = assumed.restarts and _costs_spare_vote(turn, facts)
    unprotected = reader.column(_PROTECTED, (affects_all, turn.node)) if assumed.drains else []
    return PlannedHost(
        id=turn.node,
        name=turn.name,
        packages=needs.packages if needs else None,
        drains=needs.drains if needs else None,
        restarts=needs.restarts if needs else None,
        moving_vms=sum(is_leaving(vm) and vm.id not in staying for vm in vms),
        unmovable=list(filter(is_unmovable, vms)),
        unprotected=unprotected[:_MAX_LISTED],
        unprotected_count=len(unprotected),
    )


def _costs_spare_vote(turn: Turn, facts: plan.Facts) -> bool:
    """Return whether the failure of a further voter would cost the quorum while a host is off."""
    voters = [node for node in facts.cluster.nodes if node.is_voter]
    present = sum(node.is_reachable and node.id != turn.node for node in voters)
    return not plan.gives_vote(turn, facts) and 2 * (present - 1) <= len(voters)


def _takeover_notes(reader: Reader, start: StartHostRun, turns: Sequence[Turn]) -> Iterator[Message]:
    run = find_run(reader)
    if start.kind != "poweroff" and run and run.state in ENDED:
        for turn in (turn for turn in turns if turn.cordon_at_ms):
            yield phrase(
                "a cancelled run has left {node} in maintenance; this run ends the maintenance after that host's turn",
                node=turn.name,
            )


def _notes(start: StartHostRun, hosts: Sequence[PlannedHost], facts: plan.Facts) -> Iterator[Message]:
    nodes = facts.cluster.nodes
    if start.kind == "upgrade":
        yield phrase("the plan is based on each host's last check for packages; the run begins with a new check")
    if closing_test.is_wanted(Run(id="", kind=start.kind, state="checking", options=start.options)):
        yield phrase("the run ends with the steps of the acceptance test that its packages concern")
    if all(host.restarts is False for host in hosts):
        return
    if len(nodes) == 1:
        yield phrase("this is the only node: panel, API and alerts do not work while its host is down")
    elif sum(node.is_voter for node in nodes) == 2:
        yield phrase("only two nodes vote: while one node is down, the other node votes alone, and must not fail")
    if why := protection_obstacle(facts.cluster):
        yield phrase("the run may have to wait: {reason}", reason=why)
    yield from islice(_downtime_notes(hosts, facts), _MAX_REASONS)


def _downtime_notes(hosts: Sequence[PlannedHost], facts: plan.Facts) -> Iterator[Message]:
    """Yield why hosts may not go down now. What concerns the quorum is a refusal, or has a note of its own."""
    for obstacle in (each for host in hosts if host.restarts is not False for each in facts.obstacles_of(host.id)):
        if obstacle.is_waived:
            yield phrase(
                "{reason}; the run does not wait, since the safeguard ceph-redundancy is off", reason=obstacle.why
            )
        elif obstacle.code not in (*_REFUSING, "two-voters"):
            yield phrase("the run may have to wait: {reason}", reason=obstacle.why)


def _require_possible(reader: Reader, start: StartHostRun, turns: Sequence[Turn], facts: plan.Facts) -> None:
    if not reader.has_table("host_run"):
        detail = phrase("runs on the hosts need feature level 4, which the cluster has not reached")
        raise Conflict("level-low", detail, hint="girginosvm update status")
    service.require_nothing_running(reader)
    for turn in turns:
        if why := plan.absence(turn, facts):
            raise Conflict(
                "node-unheard", why, hint=phrase("wait until the node is reachable again, or name only other nodes")
            )
    for turn in turns:
        for obstacle in facts.obstacles_of(turn.node) if turn.restarts else ():
            if obstacle.code in _REFUSING:
                raise SafetyCheckFailed("host-run-costs-quorum", obstacle.why, hint="girginosvm status --quorum")
            if obstacle.code == "pool-key-missing":
                raise SafetyCheckFailed("pool-key-missing", obstacle.why)
    run = Run(id="", kind=start.kind, state="checking", leaves_vms=start.leaves_vms)
    judged = turns[:1] if turns and turns[0].cordon_at_ms else turns  # a drained host takes no VM before its turn
    if reasons := [why for turn in judged if (why := plan.unmovable_obstacle(run, turn, facts))]:
        hint = phrase("remove the cause, or add --stop-unmovable to shut them down with their host")
        if start.kind == "network":
            hint = phrase("remove the cause, or add --keep-vms to leave them running on their host")
        raise SafetyCheckFailed("vms-unmovable", clauses(reasons[:_MAX_REASONS]), hint=hint)
