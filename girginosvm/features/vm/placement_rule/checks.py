"""Refuses a change of a rule or of a VM after which a rule could not hold, or would prevent a failover."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice, product
from typing import Final

from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.vm.placement_rule.book import Rule, RuleBook
from girginosvm.features.vm.placement_rule.contradictions import contradict, find_reasons
from girginosvm.features.vm.placement_rule.loading import book_for, book_with, group_rules, load_rule, memory_of_nodes
from girginosvm.features.vm.placement_rule.records import StoredRule, decode_list, encode_list
from girginosvm.features.vm.placement_rule.selection import NewVm, rules_for, select_changed_vms
from girginosvm.state.tx import Tx

_MAX_EXAMPLES: Final = 32


def require_possible(tx: Tx, row: StoredRule) -> None:
    """Raise the reason why a rule that was just stored cannot hold."""
    rule = load_rule(tx, row.id, ())
    nodes = book_with(tx, [rule]).nodes
    if all(map(rule.excludes, nodes)):
        raise _impossible(rule, phrase("it allows no node that runs VMs"))
    _check_vms(tx, load_rule(tx, row.id).vms, row.id)
    for other in (load_rule(tx, each, ()) for each in _rules_of_future_vms(tx, row)):
        if contradict(rule, other, nodes):
            raise _impossible(rule, phrase("it contradicts the rule {rule} for the same VMs", rule=other.name))


@contextmanager
def keeping_rules(tx: Tx, vm: str) -> Iterator[None]:
    """Check the rules that a change of a VM's tags, project or plan adds. A new anti-affinity group can oppose all."""
    rules, group = _rules_and_group(tx, vm)
    yield
    select_changed_vms(tx)
    new_rules, new_group = _rules_and_group(tx, vm)
    for rule in new_rules:
        if rule not in rules or new_group not in ("", group):
            _check_changed_vm(tx, vm, rule)


def _check_changed_vm(tx: Tx, vm: str, rule: str) -> None:
    try:
        _check_vms(tx, (vm,), rule)
    except Conflict, SafetyCheckFailed:
        if not tx.actor.is_confined:
            raise
        # The reason may name VMs of other projects.
        detail = phrase("a placement rule does not allow this change; ask an operator of the cluster")
        raise Conflict("rule-impossible", detail) from None


def _rules_and_group(tx: Tx, vm: str) -> tuple[list[str], str | None]:
    rules = tx.column("SELECT rule FROM placement_member WHERE vm = ? ORDER BY rule", (vm,))
    return rules, tx.value("SELECT anti_affinity FROM vm WHERE id = ?", (vm,))


def _rules_of_future_vms(tx: Tx, row: StoredRule) -> list[str]:
    """Return the other rules that will select VMs for the same tag, project and plan as this one."""
    examples = product(*(decode_list(values) or ("",) for values in (row.projects, row.tags, row.plans)))
    vms = (NewVm(project, (tag,), plan) for project, tag, plan in islice(examples, _MAX_EXAMPLES))
    return sorted({rule for vm in vms for rule in rules_for(tx, vm)} - {row.id})


def _check_vms(tx: Tx, vms: tuple[str, ...], rule_id: str) -> None:
    book = book_for(tx, vms)
    if related := [vm for each in book.rules if each.kind in ("together", "apart") for vm in each.vms]:
        together = encode_list(vm for each in book.rules if each.kind == "together" for vm in each.vms)
        groups = group_rules(tx, "id IN (SELECT value FROM json_each(?))", together)
        book = book_with(tx, [*book_for(tx, [*vms, *related]).rules, *groups])
    memory = memory_of_nodes(tx)
    for rule in (each for each in book.rules if each.id == rule_id):
        if reason := next(find_reasons(book, rule, memory), None):
            raise _impossible(rule, reason)
        if not rule.is_soft and rule.kind != "together":
            _require_failovers(tx, book, rule)


def _require_failovers(tx: Tx, book: RuleBook, rule: Rule) -> None:
    """A VM gets another standby node by itself, unless its disks bind it to the present one."""
    for member in (book.members[vm] for vm in book.endangered(rule)):
        if member.standby in member.reach.only:
            detail = phrase(
                "the rule {rule} would keep VM {name} from failing over to its standby node {node}",
                rule=rule.name,
                name=member.name,
                node=node_name(tx, member.standby),
            )
            hint = phrase(
                "make the rule soft, or choose another standby node first: girginosvm ha protect {name} --node NODE",
                name=member.name,
            )
            raise SafetyCheckFailed("rule-ends-failover", detail, hint=hint)


def _impossible(rule: Rule, reason: Message) -> Conflict:
    detail = phrase("the rule {rule} cannot hold: {reason}", rule=rule.name, reason=reason)
    return Conflict("rule-impossible", detail, hint="girginosvm vm placement rule list")
