"""Puts the answer of `incident` together. Each of its lists has a limit."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from girginosvm.core.texts.plurals import fill
from girginosvm.features.monitoring.incident import aftermath, returns
from girginosvm.features.monitoring.incident.affected import Affected, Past, find_affected
from girginosvm.features.monitoring.incident.causes import find_causes
from girginosvm.features.monitoring.incident.moves import find_moves
from girginosvm.features.monitoring.incident.responses import (
    Incident,
    IncidentCause,
    IncidentCommand,
    IncidentHost,
    IncidentVm,
)
from girginosvm.features.monitoring.incident.sightings import Sightings
from girginosvm.features.monitoring.incident.steps import describe_vms
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.state.reader import Reader

MAX_CAUSES: Final = 50
MAX_CUSTOMERS: Final = 50
_MAX_COMMANDS: Final = 12
_AFTERMATH_MS: Final = 86_400_000
_EARLY_MOVE_MS: Final = 60_000  # a standby node can take a VM over before the leader misses its node
_STATE_TEXTS: Final = {
    "duplicate": "{n|runs|run} twice",
    "frozen": "{n|is|are} frozen",
    "down": "{n|is|are} down",
    "unknown": "{n|is|are} in an unknown state",
    "restarting": "{n|is|are} restarting",
    "running": "{n|is|are} still running",
    "restarted": "{n|has|have} restarted elsewhere",
    "returned": "{n|is back on its|are back on their} host",
    "stopped": "{n|is|are} stopped",
}


def describe_incident(reader: Reader, seen: Sightings, limit: int) -> Incident:
    """Return the present incident, or else what is left of the last one. At most ``limit`` VMs are listed."""
    causes = find_causes(reader, seen)
    since = min((cause.since for cause in causes if cause.since), default=None)
    yesterday_ms = seen.now_ms - _AFTERMATH_MS
    begin_ms = parse_time_ms(since) - _EARLY_MOVE_MS if since else yesterday_ms
    moves = find_moves(reader, begin_ms)
    absences = [] if seen.cut_off else returns.ended_absences(reader, begin_ms, moves)
    remaining = [] if seen.cut_off else aftermath.remaining_tasks(reader)
    ended_ms = 0 if causes else aftermath.last_end_ms(reader)
    has_old_disks = any(task.kind != "unprotected" for task in remaining)
    if not (causes or moves or has_old_disks or ended_ms > yesterday_ms):
        return Incident(state="none", says="no node, quorum or storage pool is lost", node=seen.name, quorum=True)
    affected = find_affected(reader, seen, causes, Past(moves, returns.returned_vms(reader, absences)), limit)
    vms = describe_vms(reader, seen, causes, affected.vms)
    causes = [replace(cause, stranded=_is_stranded(cause, vms)) for cause in causes]
    commands = [*_commands(seen, causes, affected), *(aftermath.COMMANDS.get(task.kind) for task in remaining)]
    for task, command in returns.ways_back(reader, absences):
        remaining.append(task)
        commands.append(command)
    return Incident(
        state="active" if causes else "over",
        says=_says(causes, affected),
        node=seen.name,
        quorum=seen.cut_off is None,
        since=since,
        ended_at=rfc3339(ended_ms) if ended_ms > yesterday_ms else None,
        counts=affected.counts,
        waiting=affected.waiting,
        causes=causes[:MAX_CAUSES],
        more_causes=len(causes[MAX_CAUSES:]),
        hosts=_hosts(seen),
        customers=affected.customers[:MAX_CUSTOMERS],
        more_customers=len(affected.customers[MAX_CUSTOMERS:]),
        vms=vms,
        more_vms=sum(affected.counts.values()) - len(affected.vms),
        remaining=remaining,
        commands=list(dict.fromkeys(filter(None, commands)))[:_MAX_COMMANDS],
    )


def _is_stranded(cause: IncidentCause, vms: list[IncidentVm]) -> bool:
    """Return whether `node recover` would refuse each VM of a lost node. Of unlisted VMs, that is unknown."""
    steps = [vm.step for vm in vms if vm.node == cause.name] if cause.kind == "node" else []
    return 0 < cause.vms <= len(steps) and set(steps) <= {"impossible", "deletion"}


def _says(causes: list[IncidentCause], affected: Affected) -> str:
    counts = ", ".join(fill(f"{{n|1 VM|{{n}} VMs}} {_STATE_TEXTS[state]}", n=n) for state, n in affected.counts.items())
    if not causes:
        return "the incident is over: no node, quorum or storage pool is lost" + (f". {counts}" if counts else "")
    others = 0 if causes[0].kind == "quorum" else len(causes) - 1
    more = fill(", and {n|1 more node or storage pool is|{n} more nodes or storage pools are} lost", n=others)
    return f"{causes[0].says}{more if others else ''}. {counts or 'This concerns no VM'}"


def _hosts(seen: Sightings) -> list[IncidentHost]:
    hosts = (
        IncidentHost(
            node=answer.node,
            quorum=not answer.outdated and node != seen.view.node,
            running=sum(vm.state == "running" for vm in answer.items),
            frozen=sum(vm.state == "frozen" for vm in answer.items),
            problem=answer.problem,
        )
        for node, answer in seen.hosts.items()
    )
    return sorted(hosts, key=lambda host: host.node)


def _commands(seen: Sightings, causes: list[IncidentCause], affected: Affected) -> Iterator[IncidentCommand]:
    """Yield the commands for the causes, the least invasive one first."""
    if "frozen" in affected.counts and any(cause.kind != "pool" for cause in causes):
        yield IncidentCommand("girginosvm explain vm-frozen", "says when a frozen VM continues")
    if seen.cut_off:
        # With many lost nodes, the last step would otherwise be cut off: it is the one for nodes that never return.
        steps = seen.by_hand if len(seen.by_hand) < _MAX_COMMANDS else (*seen.by_hand[:5], seen.by_hand[-1])
        yield from (IncidentCommand(step.command, step.what) for step in steps)
        return
    for cause in causes:
        name = shlex.quote(cause.name)
        if cause.unclaimed:
            what = (
                "lets the cluster use the pool again; run it only when each host that has used the "
                "pool has joined or is off"
            )
            yield IncidentCommand(f"girginosvm storage pool claim {name}", what)
        elif cause.nodes:
            yield IncidentCommand(f"girginosvm storage pool check {name}", "tries the pool from every node")
        elif cause.kind == "pool":
            yield IncidentCommand("girginosvm status --storage", "shows the disks and mounts below the pools")
            yield IncidentCommand("girginosvm explain pool-unavailable", "says what to do if the disk is lost for good")
        elif cause.kind == "silent" or cause.host_answers or cause.stranded or not cause.vms:
            if cause.stranded:
                what = f"no VM of {cause.name} can be recovered now; shows what would help, other than its repair"
                yield IncidentCommand(f"girginosvm node recover {name} --dry-run", what)
            what = f"on {cause.name}, once its host is on: shows why it takes no part in the cluster"
            yield IncidentCommand("girginosvm doctor", what)
        else:
            what = "shows from which copy or backup each VM would run on another node, and changes nothing"
            yield IncidentCommand(f"girginosvm node recover {name} --dry-run", what)
            what = f"only if the host of {cause.name} is off, and does not come back soon: runs its VMs on other nodes"
            yield IncidentCommand(f"girginosvm node recover {name}", what)
