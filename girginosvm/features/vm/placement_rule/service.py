"""Lets the rules take part in each choice of a node."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.vm.placement_rule.book import Objection, Purpose, RuleBook
from girginosvm.features.vm.placement_rule.contradictions import opposed_for, too_many_together
from girginosvm.features.vm.placement_rule.loading import book_for, book_for_new, book_with, load_rule
from girginosvm.features.vm.placement_rule.selection import NewVm
from girginosvm.state.records import Database

_STRICT_RULES: Final = """SELECT rule FROM placement_member JOIN placement_rule ON id = rule
WHERE vm = ? AND NOT is_soft AND kind <> 'together' ORDER BY rule"""
_FAILS_OVER_FIRST: Final = """SELECT 1 FROM vm a JOIN vm b USING (node)
LEFT JOIN ha_vm ha ON ha.vm = a.id LEFT JOIN ha_vm hb ON hb.vm = b.id
WHERE a.id = ? AND b.id = ? AND a.power = 'on' AND NOT ifnull(ha.paused, 0) AND node NOT IN (SELECT node FROM node_away)
  AND (-ifnull(ha.priority, 0), a.id) < (-ifnull(hb.priority, 0), b.id)"""


def with_rules(
    db: Database,
    request: PlacementRequest,
    vm: str,
    purpose: Purpose,
    planned: Mapping[str, str] | None = None,
    *,
    must_leave: bool = False,
) -> PlacementRequest:
    """Return the request for a VM with what its rules say. ``planned`` has the nodes to which others move before.

    ``must_leave`` says that the node of the VM is being evacuated.
    """
    book = book_after(db, vm, planned)
    if must_leave:
        book.evacuate(vm)
    return _with_objections(request, book.objections(vm, purpose))


def with_rules_for_new(
    db: Database, request: PlacementRequest, vm: NewVm, purpose: Purpose = "move", *, except_for: Collection[str] = ()
) -> PlacementRequest:
    """Return the request for a VM that is created, cloned, imported or restored, with what the rules say.

    ``except_for`` has the names of rules that give way.
    """
    book = book_for_new(db, vm)
    if except_for:
        book = book_with(db, [rule for rule in book.rules if rule.name not in except_for], vm.id)
    if purpose == "move" and (reason := too_many_together(book, vm.id) or opposed_for(book, vm.id)):
        raise Conflict("rule-impossible", reason, hint="girginosvm vm placement rule list")
    return _with_objections(request, book.objections(vm.id, purpose))


def rules_without_node(db: Database, vm: NewVm) -> tuple[str, ...]:
    """Return the names of the hard rules that allow a VM only on nodes which the cluster has lost."""
    book = book_for_new(db, vm)
    left = set(book.nodes).difference(db.column("SELECT id FROM member_gone ORDER BY id"))
    rules = (rule for rule in book.rules_of(vm.id) if rule.kind == "on" and not rule.is_soft)
    return tuple(rule.name for rule in rules if left.isdisjoint(rule.nodes))


def book_after(db: Database, vm: str, planned: Mapping[str, str] | None = None) -> RuleBook:
    """Return the book for a VM, as if the VMs in ``planned`` had moved to their nodes."""
    book = book_for(db, (vm,))
    for other in book.members:
        if planned and other in planned:
            book.move(other, planned[other])
    return book


def book_for_failover(db: Database, vm: str, standby: str) -> RuleBook:
    """Return the rules that can keep a VM off. Before a failure, the VMs that would fail over first count as moved."""
    book = book_with(db, [load_rule(db, rule, (vm,)) for rule in db.column(_STRICT_RULES, (vm,))])
    for other in list(book.members.values()):
        if other.standby == standby and db.one(_FAILS_OVER_FIRST, (other.id, vm)):
            book.move(other.id, standby)
    return book


def failover_obstacle(book: RuleBook, vm: str, standby: str) -> PlacementMessage | None:
    """Return the hard rule that keeps a VM from failing over to a node, or None."""
    objection = book.objections(vm, "failover").get(standby)
    return objection.message if objection and objection.forbids else None


def _with_objections(request: PlacementRequest, objections: Mapping[str, Objection]) -> PlacementRequest:
    if not objections:
        return request
    forbidden = {
        node: ("rule-forbids", why) for node, each in objections.items() if each.forbids and (why := each.message)
    }
    unwanted = {node: (each.weight, each.message) for node, each in objections.items() if not each.forbids}
    return msgspec.structs.replace(request, excluded=request.excluded | forbidden, unwanted=unwanted)
