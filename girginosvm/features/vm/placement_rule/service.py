"""Lets the rules take part in each choice of a node."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.vm.placement_rule.book import Objection, Purpose, RuleBook
from girginosvm.features.vm.placement_rule.loading import book_for, book_for_new
from girginosvm.features.vm.placement_rule.selection import NewVm
from girginosvm.state.records import Database


def with_rules(
    db: Database, request: PlacementRequest, vm: str, purpose: Purpose, planned: Mapping[str, str] | None = None
) -> PlacementRequest:
    """Return the request for a VM with what its rules say. ``planned`` has the nodes to which others move before."""
    return _with_objections(request, book_after(db, vm, planned).objections(vm, purpose))


def with_rules_for_new(
    db: Database, request: PlacementRequest, vm: NewVm, purpose: Purpose = "move"
) -> PlacementRequest:
    """Return the request for a VM that is created, cloned, imported or restored, with what the rules say."""
    return _with_objections(request, book_for_new(db, vm).objections(vm.id, purpose))


def book_after(db: Database, vm: str, planned: Mapping[str, str] | None = None) -> RuleBook:
    """Return the book for a VM, as if the VMs in ``planned`` had moved to their nodes."""
    book = book_for(db, (vm,))
    for other in book.members:
        if planned and other in planned:
            book.move(other, planned[other])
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
