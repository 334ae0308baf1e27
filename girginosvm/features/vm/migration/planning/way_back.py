"""Decides again whether a VM goes back to a former node, when that return is due."""

from __future__ import annotations

from typing import Final, cast

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import explain
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.automatic.plan import count_migrations
from girginosvm.features.vm.migration.planning.companions import companions_of
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.migration.planning.target_choice import migration_request
from girginosvm.features.vm.order.locations import present_location
from girginosvm.features.vm.placement_rule.returns import rule_against_return
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# Neither waiting nor a repair of the former node ends these refusals. A VM keeps its way back during all others.
_LASTING: Final = ("cpu-incompatible", "platform-differs", "host-device-attached", "replica-elsewhere")


@since(level=5, before=lambda *_: False)
def must_stay(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a hard rule, a soft rule or its location keeps a VM from returning to a node now."""
    return bool(rule_against_return(db, vm, node) or _location_left(db, vm, node))


@since(level=5, before=lambda *_: cast("Message | None", None))
def rule_obstacle(reader: Reader, vm: str, node: str) -> Message | None:
    """Return which hard or soft rule keeps a VM from returning to a node now, or None."""
    return _breaks(rule.name) if (rule := rule_against_return(reader, vm, node)) else None


@since(level=5)
def require_rules_kept(tx: Tx, vm: str, node: str) -> None:
    """Raise Conflict ``rule-forbids`` if a return would break a rule, as when another VM has just begun its own."""
    if rule := rule_against_return(tx, vm, node):
        raise Conflict("rule-forbids", _breaks(rule.name), hint="girginosvm vm placement rule list")


@since(level=5, before=lambda *_: cast("Message | None", None))
def lasting_obstacle(reader: Reader, row: Vm, node: str) -> Message | None:
    """Return why a VM will never return to a node, or None. Nothing is decided while VMs move from or to that node."""
    if count_migrations(reader, node):
        return None
    if location := _location_left(reader, row.id, node):
        return phrase("it would leave its location {location}", location=location)
    if rule_against_return(reader, row.id, node) and (
        rule := rule_against_return(reader, row.id, node, when_others_are_home=True)
    ):
        return _breaks(rule.name)
    return next(filter(None, (_refusal(reader, each, node) for each in (row, *companions_of(reader, row)))), None)


def record_staying(tx: Tx, row: Vm, former_node: str, why: Message) -> None:
    """Write the event which says that a VM is at home where it is."""
    names = {"node": nodes.node_name(tx, row.node), "former": nodes.node_name(tx, former_node)}
    tx.event("vm.return-ended", "vm", row.id, event_text("vm.return-ended", name=row.name, why=[why], **names))


def _location_left(db: Reader | Tx, vm: str, node: str) -> str:
    """Return the location that a VM would leave. Placement does not check that for a named node."""
    location = present_location(db, vm, get_vm(db, vm).node)
    return location if location and not present_location(db, vm, node) else ""


def _breaks(rule: str) -> Message:
    return phrase("its return would break the placement rule {rule}", rule=rule)


def _refusal(reader: Reader, row: Vm, node: str) -> Message | None:
    try:
        request = migration_request(reader, row, target=node)
        request, pools = with_space(reader, request, space_needed(reader, row, target=node))
    except Problem as problem:
        return clauses([problem.cause]) if problem.code in _LASTING else None
    candidates = nodes.preview_placement(reader, request, pools, {}).candidates
    known = (each for each in candidates if each.node == node and each.message_code != "cpu-unknown")
    refused = tuple(each for each in known if each.code in _LASTING)
    return explain(refused) if refused else None
