"""Finds the VMs on shared pools that need another standby node, or that their standby node should take."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.compatibility import missing_settings
from girginosvm.features.ha.failover.facts import load_vm, memory_taken_first
from girginosvm.features.ha.failover.standby import best_by_rules, unmet_needs
from girginosvm.features.replication.protection.service import NODES, PROTECTIONS, REPORTS, SHARED_VMS, is_protected
from girginosvm.features.replication.reserve import service as reserve
from girginosvm.features.shared import activity
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.evacuation import lacks_uplink
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.migration.planning.target_choice import group_members, placement_request
from girginosvm.features.vm.placement_rule.book import Member, RuleBook
from girginosvm.features.vm.placement_rule.loading import book_for
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx

# An ISO image is fetched only by the node that has become the standby node, and a lost pool is a cause of its own.
_PASSING_NEEDS: Final = ("placed.iso-missing", "placed.pool-faulty")
# A VM that is to return to its standby node, as in a drill, keeps that node also within its own failure domain.
_NEEDS: Final = f"""SELECT * FROM (SELECT vm.id AS vm, ifnull(r.node, '') AS standby, ifnull(h.priority, 0) AS priority,
  CASE WHEN r.node IS NULL OR r.node IN (SELECT value FROM json_each(?3)) THEN 'lost'
    WHEN theirs.disk = 'missing' AND ours.disk = 'up-to-date' THEN 'pool'
    WHEN (SELECT domain FROM node_domain WHERE node = r.node) = (SELECT domain FROM node_domain WHERE node = ?1)
      AND NOT EXISTS (SELECT 1 FROM chosen_standby c WHERE c.vm = vm.id AND c.standby = r.node)
      AND NOT EXISTS (SELECT 1 FROM vm_home WHERE vm_home.vm = vm.id AND vm_home.node = r.node) THEN 'domain'
    ELSE '' END AS cause
  FROM {NODES} own JOIN ({SHARED_VMS}) s ON s.vm = own.vm JOIN vm ON vm.id = own.vm AND vm.node = own.node
  LEFT JOIN {NODES} r ON r.vm = vm.id AND r.node <> vm.node LEFT JOIN ha_vm h ON h.vm = vm.id
  LEFT JOIN {REPORTS} ours ON ours.vm = vm.id AND ours.node = vm.node
  LEFT JOIN {REPORTS} theirs ON theirs.vm = vm.id AND theirs.node = r.node
  WHERE own.node = ?1 AND ?2 IN ('', own.vm) AND vm.doomed = '' AND NOT {activity.has_work("vm.id", activity.MIGRATION)}
    AND NOT EXISTS (SELECT 1 FROM shared_takeover t WHERE t.vm = vm.id)
) ORDER BY priority DESC, vm"""
_STRANDED: Final = f"""SELECT vm.id, p.epoch FROM {NODES} r JOIN ({SHARED_VMS}) s ON s.vm = r.vm
  JOIN {PROTECTIONS} p ON p.vm = r.vm JOIN vm ON vm.id = r.vm AND vm.node <> r.node
  JOIN {REPORTS} f ON f.vm = vm.id AND f.node = vm.node LEFT JOIN ha_vm h ON h.vm = vm.id
  WHERE r.node = ? AND p.protected AND f.problem_code = 'pool-unavailable' ORDER BY ifnull(h.priority, 0) DESC, vm.id"""


class Need(Record, frozen=True, kw_only=True):
    """A VM whose standby node is ``lost`` (removed, away or drained), lacks a ``pool``, is ``unfit`` to run it, is
    ``silent`` when it is asked for a lease, is in its ``domain``, or does not suit a placement ``rule``."""

    vm: str
    standby: str
    cause: str


def find_needs(db: Reader | Tx, node: str, vm: str = "") -> list[Need]:
    """Return the VMs of a node that should get another standby node, by priority; or only the one with this ID."""
    pairs = _load_standbys(db, node, vm)
    book = book_for(db, [need.vm for need in pairs])
    endangered = {each for rule in book.rules for each in book.endangered(rule)}
    for number, need in enumerate(pairs):
        if need.cause in ("", "domain") and need.vm in endangered and not _is_wanted(db, need):
            pairs[number] = msgspec.structs.replace(need, cause="rule")
    return [need for need in pairs if need.cause]


def _is_wanted(db: Reader | Tx, need: Need) -> bool:
    """Return whether a user has chosen the standby node of a VM, or the VM is to return there."""
    sql = (
        "SELECT 1 FROM chosen_standby WHERE vm = ?1 AND standby = ?2 "
        "UNION SELECT 1 FROM vm_home WHERE vm = ?1 AND node = ?2"
    )
    return db.one(sql, (need.vm, need.standby)) is not None


def find_silent(db: Reader | Tx, node: str, silent: Collection[str], vm: str = "") -> list[Need]:
    """Return the same for unprotected VMs whose standby node is one of those that grant this node no lease."""
    return [
        Need(vm=each.vm, standby=each.standby, cause="silent")
        for each in (_load_standbys(db, node, vm) if silent else ())
        if each.cause in ("", "domain") and each.standby in silent and not is_protected(db, each.vm)
    ]


def find_unfit(db: Reader | Tx, node: str, vm: str = "") -> list[Need]:
    """Return the same for standby nodes that could not run their VM. This takes many queries for each VM."""
    pairs = [need for need in _load_standbys(db, node, vm) if need.cause in ("", "domain")]
    taken = {standby: memory_taken_first(db, node, standby) for standby in sorted({each.standby for each in pairs})}
    return [
        Need(vm=row.id, standby=row.standby, cause="unfit")
        for row in (load_vm(db, each.vm) for each in pairs)
        if row.running
        and not row.paused
        and (
            row.memory_bytes + taken[row.standby][row.id] > row.free_bytes
            or not _is_equipped(db, get_vm(db, row.id), row.standby)
        )
    ]


def _is_equipped(db: Reader | Tx, row: Vm, node: str) -> bool:
    """Return whether a node has all that a VM needs, apart from memory and its pools."""
    missing = missing_settings(host_processor(db, node), processors.get_settings(db, row.id))
    return not (
        missing.cpu_model
        or missing.machine_type
        or lacks_uplink(db, row.id, node)
        or address_conflict(db, row.id, node)
        or any(need.code not in _PASSING_NEEDS for need in unmet_needs(db, row, node))
    )


def _load_standbys(db: Reader | Tx, node: str, vm: str) -> list[Need]:
    lost = sorted({*nodes.unschedulable_nodes(db), *db.column("SELECT node FROM node_away ORDER BY node")})
    return db.load(Need, _NEEDS, (node, vm, msgspec.json.encode(lost).decode()))


def better_standbys(db: Reader | Tx, need: Need, silent: Collection[str] = ()) -> list[str]:
    """Return the nodes that would meet a need. Those to which the guest could not migrate are the last resort.

    Nodes that were ``silent`` lately replace only a standby node that is lost or lacks a pool.
    """
    row, book = get_vm(db, need.vm), book_for(db, (need.vm,))
    suitable = _suitable_nodes(db, need, silent)
    if need.cause in ("rule", "domain") and need.vm in book.members:
        suitable = _improvements(db, book, need, suitable, silent)
    return best_by_rules(db, row, suitable)


def _improvements(
    db: Reader | Tx, book: RuleBook, need: Need, suitable: list[str], silent: Collection[str]
) -> list[str]:
    """Return the nodes that suit the placement rules better than the present standby node, which works.

    For another failure domain it is enough that they are as good. So no VM changes between two nodes for ever.
    """
    vm = book.members[need.vm]
    together = {other for rule in book.rules_of(vm.id) if rule.kind == "together" for other in rule.vms} - {vm.id}
    partners = [each for other in sorted(together) if (each := book.members[other]).node == vm.node and each.standby]
    if partners:
        return _common_standby(db, [vm, *partners], suitable, silent)
    weights = {node: each.weight_of_rules for node, each in book.objections(vm.id, "standby").items()}
    limit = weights.get(need.standby, 0) + (need.cause == "domain")
    return [node for node in suitable if weights.get(node, 0) < limit]


def _common_standby(db: Reader | Tx, vms: list[Member], suitable: list[str], silent: Collection[str]) -> list[str]:
    """Return the standby node of one of these VMs that all others can get, too: that of the most, if several can."""
    counts = Counter(vm.standby for vm in vms)
    for node in sorted(counts, key=lambda node: (-counts[node], node)):
        others = [vm for vm in vms if vm.standby != node]
        memory_bytes = sum(vm.memory_bytes for vm in others)
        needs = ((Need(vm=vm.id, standby=vm.standby, cause="rule"), memory_bytes - vm.memory_bytes) for vm in others)
        if all(
            not _is_wanted(db, each) and node in _suitable_nodes(db, each, silent, {node: taken})
            for each, taken in needs
        ):
            return [node] if node in suitable else []
    return []


def _suitable_nodes(
    db: Reader | Tx, need: Need, silent: Collection[str], taken_memory: Mapping[str, int] | None = None
) -> list[str]:
    row, domains = get_vm(db, need.vm), db.mapping("SELECT node, domain FROM node_domain ORDER BY node")
    avoided = {need.standby, *(() if need.cause in ("lost", "pool") else silent)}
    if need.cause == "domain":
        avoided |= {node for node, domain in domains.items() if domain == domains[row.node]}
    # A standby node that works is given up only for one that could run the VM, also if no memory is reserved.
    takes_any, reserved = need.cause in ("lost", "pool"), reserve.kept_from_copy(db, row.node)
    if not takes_any:
        reserved = reserved or reserve.taken_over(db, row.node, "node")
    for live in (True, False):
        try:
            request, pools = with_space(db, placement_request(db, row, "standby", live=live), space_needed(db, row))
        except Problem:
            continue
        request = msgspec.structs.replace(request, reserved=reserved)
        candidates = nodes.preview_placement(db, request, pools, group_members(db, row), taken_memory or {}).candidates
        fitting = (each.node for each in candidates if not each.code and each.node not in avoided)
        possible = [node for node in fitting if not address_conflict(db, row.id, node)]
        if suitable := [node for node in possible if _is_equipped(db, row, node)] or (possible if takes_any else []):
            return suitable
    return []


def stranded_vms(reader: Reader, standby: str) -> dict[str, int]:
    """Return, by ID, the epoch of each VM that ``standby`` protects, and whose own node does not reach a pool."""
    return reader.mapping(_STRANDED, (standby,))
