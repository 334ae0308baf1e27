"""Finds the VMs that an incident concerns, and the state of each.

Only what a host or a reachable node says counts as a state. The VMs of all other nodes are unknown; they can be very
many, so the database counts them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, get_args

import msgspec

from girginosvm.features.cluster.node.service import node_names
from girginosvm.features.monitoring.diagnostics.responses import LocalVm
from girginosvm.features.monitoring.incident.moves import Move
from girginosvm.features.monitoring.incident.responses import IncidentCause, IncidentCustomer, VmState
from girginosvm.features.monitoring.incident.sightings import Sightings
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

STATES: Final[tuple[VmState, ...]] = get_args(VmState)
# A host's answer can be some seconds old, so it may be from before a start on another node.
_OVERLAP_MS: Final = 10_000
# A guest that has shut itself down is not missed.
_SHOULD_RUN: Final = """vm.power = 'on' AND vm.doomed = ''
  AND NOT ifnull(f.generation = vm.generation AND f.state = 'stopped' AND f.reason = 'shutdown', 0)"""
_STORED: Final = f"""
SELECT vm.id, vm.node, ifnull(f.state, '') AS state, ifnull(f.at_ms, 0) AS at_ms, {_SHOULD_RUN} AS should_run,
  ifnull(f.problem_code, '') <> '' AS has_problem
FROM json_each(?) j CROSS JOIN vm ON vm.id = j.value LEFT JOIN vm_found f ON f.vm = vm.id ORDER BY vm.id"""
_IN_POOL: Final = """SELECT vm.id FROM vm WHERE node = (SELECT id FROM node WHERE name = ?)
AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND d.pool = ?) ORDER BY vm.id"""
# Guests stay `running` while a shared pool does not answer. A refused key or a missing claim does not stop them.
_WAITING: Final = """SELECT vm.id FROM shared_pool s CROSS JOIN pool_found f ON f.pool = s.pool
CROSS JOIN vm ON vm.node = f.node WHERE f.problem_code = 'pool-unavailable'
AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND d.pool = s.pool) ORDER BY vm.id"""
# ?1: the place in ``STATES`` of each VM that has a finding, or -1 if it is well. ?2: the nodes that nobody hears.
_AFFECTED: Final = f"""
WITH found AS MATERIALIZED (SELECT key AS id, value AS place FROM json_each(?1)),
placed AS (SELECT id, place FROM found WHERE place >= 0 UNION ALL SELECT id, {STATES.index("unknown")} FROM vm
  WHERE node IN (SELECT value FROM json_each(?2)) AND id NOT IN (SELECT id FROM found)),
affected AS (SELECT vm.id, vm.name, vm.project, vm.node, place, ifnull(f.state, '') AS last_known,
  {_SHOULD_RUN} AS should_run, {_SHOULD_RUN} AND place <= {STATES.index("restarting")} AS is_waiting,
  (SELECT customer FROM project WHERE project.name = vm.project) AS customer_id
  FROM placed CROSS JOIN vm ON vm.id = placed.id LEFT JOIN vm_found f ON f.vm = vm.id)"""
_COUNTS: Final = f"""{_AFFECTED}
SELECT g.*, ifnull(customer.name, '') AS customer FROM (SELECT place, ifnull(customer_id, '') AS customer_id,
  count(*) AS vms, sum(is_waiting) AS waiting FROM affected GROUP BY 1, 2) g
LEFT JOIN customer ON customer.id = g.customer_id ORDER BY place, customer_id"""
_FIRST: Final = f"""{_AFFECTED}
SELECT a.*, ifnull(customer.name, '') AS customer FROM affected a LEFT JOIN customer ON customer.id = customer_id
ORDER BY is_waiting DESC, place, a.name, a.id LIMIT ?3"""


class Finding(NamedTuple):
    """What is known of a VM. ``node`` is the ID of the node that runs it, if the database has another one."""

    state: VmState
    since: str | None = None
    former_node: str = ""
    node: str = ""
    lost_pool: str = ""


class Past(NamedTuple):
    """By the IDs of VMs: their moves away from a failed node, and the times at which they have come back with one."""

    moves: Mapping[str, Move]
    returns: Mapping[str, int]


class AffectedVm(Record, frozen=True, kw_only=True):
    """A VM as the database has it. ``place`` is that of its state in ``STATES``."""

    id: str
    name: str
    project: str
    customer: str
    node: str
    place: int
    last_known: str
    should_run: bool


class Affected(NamedTuple):
    """The first VMs with what is known of them, and the figures of all."""

    vms: list[tuple[AffectedVm, Finding]]
    counts: dict[str, int]
    waiting: int
    customers: list[IncidentCustomer]


class _StoredVm(Record, frozen=True, kw_only=True):
    id: str
    node: str
    state: str
    at_ms: int
    should_run: bool
    has_problem: bool


class _Count(Record, frozen=True, kw_only=True):
    place: int
    customer_id: str
    customer: str
    vms: int
    waiting: int


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()


class _Evidence:
    """Weighs the answers of hosts against the database."""

    def __init__(self, reader: Reader, seen: Sightings, causes: list[IncidentCause], past: Past) -> None:
        self._seen, self._names = seen, node_names(reader)
        self._moves, self._returns = past
        self.lost = {cause.id: cause for cause in causes if cause.kind in ("node", "silent")}
        self.unheard = set(self._names if seen.cut_off else self.lost)  # their stored states are not the present ones
        self._pools = {
            vm: cause
            for cause in causes
            if cause.kind == "pool"
            for node in cause.nodes or (cause.node,)
            for vm in reader.column(_IN_POOL, (node, cause.id))
        }
        self._waiting = set(reader.column(_WAITING) if any(cause.nodes for cause in causes) else ())
        self._said: dict[str, dict[str, LocalVm]] = {}
        for node, answer in seen.hosts.items():
            for vm in answer.items:
                self._said.setdefault(vm.id, {})[node] = vm

    def vms(self) -> list[str]:
        """Return the IDs of the VMs about which there is more to say than that their node is not heard."""
        return sorted({*self._said, *self._pools, *self._moves, *self._returns})

    def judge(self, vm: _StoredVm) -> Finding | None:
        """Return the state of a VM, or None if the incident does not concern it."""
        said = self._said.get(vm.id, {})
        own, pool = said.get(vm.node), self._pools.get(vm.id)
        state = own.state if own else "unknown" if vm.node in self.unheard else vm.state
        runner = next((node for node, other in said.items() if node != vm.node and other.state == "running"), "")
        if runner and state == "running" and (own or self._seen.now_ms - vm.at_ms > _OVERLAP_MS):
            # A runner that gets the cluster's changes knows better than this node's old database where the VM belongs.
            is_moved = self._seen.cut_off and runner != self._seen.view.node and not self._seen.hosts[runner].outdated
            former, present = (vm.node, runner) if is_moved else (runner, vm.node)
            return Finding("duplicate", former_node=self._names.get(former, former), node=present)
        if runner and vm.node in self.unheard:  # this node's database has missed the move
            return Finding("restarted", former_node=self._names.get(vm.node, vm.node), node=runner)
        if state == "unknown":
            return Finding("unknown")
        if own and state == "frozen":
            return Finding("frozen", own.frozen_since)
        if pool and state == "running" and vm.id in self._waiting:
            return Finding("frozen", pool.since, lost_pool=pool.name)
        return self._after_failure(vm, state, pool)

    def _after_failure(self, vm: _StoredVm, state: str, pool: IncidentCause | None) -> Finding | None:
        """Return the state of a VM whose host is heard, and which is neither frozen nor running twice."""
        move = self._moves.get(vm.id)
        if move and move.former_node == self._names.get(vm.node) and state == "running" and not move.is_under_way:
            return Finding("returned")
        if move:
            return Finding(_state_after(move, vm, state), rfc3339(move.at_ms), move.former_node)
        found: VmState = "running" if state == "running" else "down" if vm.should_run else "stopped"
        if pool:
            return Finding(found, pool.since, lost_pool=pool.name)
        if found == "running" and vm.id in self._returns and vm.node not in self.lost:
            return Finding("returned", rfc3339(self._returns[vm.id]))
        return Finding(found) if found == "down" or vm.node in self.lost else None


def _state_after(move: Move, vm: _StoredVm, state: str) -> VmState:
    has_result = vm.at_ms >= move.at_ms and (vm.has_problem or state == "running")
    if move.is_under_way and not has_result:
        return "restarting"
    return "restarted" if state == "running" else "down" if vm.should_run else "stopped"


def find_affected(reader: Reader, seen: Sightings, causes: list[IncidentCause], past: Past, limit: int) -> Affected:
    """Return the first ``limit`` VMs that the incident concerns, those that are missed most first, and count all."""
    evidence = _Evidence(reader, seen, causes, past)
    findings = {vm.id: evidence.judge(vm) for vm in reader.load(_StoredVm, _STORED, (_json(evidence.vms()),))}
    places = {vm: STATES.index(finding.state) if finding else -1 for vm, finding in findings.items()}
    params = (_json(places), _json(sorted(evidence.unheard)))
    counts = reader.load(_Count, _COUNTS, params)
    rows = reader.load(AffectedVm, _FIRST, (*params, limit)) if counts and limit else []
    quorum_since = causes[0].since if seen.cut_off else None

    def finding_of(vm: AffectedVm) -> Finding:
        finding = findings.get(vm.id) or Finding("unknown")
        if finding.state != "unknown":
            return finding
        return finding._replace(since=evidence.lost[vm.node].since if vm.node in evidence.lost else quorum_since)

    by_state: dict[str, int] = {}
    for count in counts:
        by_state[STATES[count.place]] = by_state.get(STATES[count.place], 0) + count.vms
    waiting = sum(count.waiting for count in counts)
    return Affected([(vm, finding_of(vm)) for vm in rows], by_state, waiting, _customers(counts))


def _customers(counts: Iterable[_Count]) -> list[IncidentCustomer]:
    totals: dict[tuple[str, str], tuple[int, int]] = {}
    for count in counts:
        if count.customer:
            vms, waiting = totals.get((count.customer_id, count.customer), (0, 0))
            totals[count.customer_id, count.customer] = (vms + count.vms, waiting + count.waiting)
    customers = (
        IncidentCustomer(id=customer, name=name, vms=vms, waiting=waiting)
        for (customer, name), (vms, waiting) in totals.items()
    )
    return sorted(customers, key=lambda customer: (-customer.waiting, -customer.vms, customer.name))
