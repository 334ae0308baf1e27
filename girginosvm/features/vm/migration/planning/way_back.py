"""Decides again whether a VM goes back to a former node, when that return is due."""

from __future__ import annotations

from typing import Final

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
from girginosvm.features.vm.placement_rule.returns import rule_against_return
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# Neither waiting nor a repair of the former node ends these refusals. A VM keeps its way back during all others.
_LASTING: Final = ("cpu-incompatible", "host-device-attached", "outside-location", "replica-elsewhere")


@since(level=5, before=lambda *_: False)
def would_break_rule(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a VM must not return to a node now, because of a hard or a soft rule."""
    return rule_against_return(db, vm, node) is not None


@since(level=5)
def require_rules_kept(tx: Tx, vm: str, node: str) -> None:
    """Raise Conflict ``rule-forbids`` if a return would break a rule, as when another VM has just begun its own."""
    if rule := rule_against_return(tx, vm, node):
        raise Conflict("rule-forbids", _breaks(rule.name), hint="girginosvm placement rule list")


def lasting_obstacle(reader: Reader, row: Vm, node: str) -> Message | None:
    """Return why a VM will never return to a node, or None. Nothing is decided while VMs move from or to that node."""
    if reader.level < 5 or count_migrations(reader, node):
        return None
    if would_break_rule(reader, row.id, node) and (
        rule := rule_against_return(reader, row.id, node, when_others_are_home=True)
    ):
        return _breaks(rule.name)
    return next(filter(None, (_refusal(reader, each, node) for each in (row, *companions_of(reader, row)))), None)


def record_staying(tx: Tx, row: Vm, former_node: str, why: Message) -> None:
    """Write the event which says that a VM is at home where it is."""
    names = {"node": nodes.node_name(tx, row.node), "former": nodes.node_name(tx, former_node)}
    tx.event("vm.return-ended", "vm", row.id, event_text("vm.return-ended", name=row.name, why=[why], **names))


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
