"""Says whether the return of a VM to a former node would break a rule or an anti-affinity group, hard or soft."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from girginosvm.features.vm.placement_rule.book import Rule, RuleBook
from girginosvm.features.vm.placement_rule.loading import book_for, book_with, group_rules
from girginosvm.features.vm.placement_rule.records import encode_list
from girginosvm.state.records import Database

# The VMs that return to another node by themselves, after a maintenance or a failover.
RETURNS: Final = """SELECT r.vm, r.node AS home FROM (
    SELECT vm, node FROM vm_home UNION ALL SELECT vm, node FROM former_node JOIN failback_vm USING (vm)) r
  JOIN vm away ON away.id = r.vm AND away.node <> r.node JOIN node ON node.id = r.node"""
_HOMES: Final = f"SELECT vm, home FROM ({RETURNS}) WHERE vm IN (SELECT value FROM json_each(?)) ORDER BY vm, home"
_GROUPS: Final = """(project, anti_affinity) IN (SELECT project, anti_affinity FROM vm
  WHERE id IN (SELECT value FROM json_each(?)))"""


def rule_against_return(db: Database, vm: str, node: str, *, when_others_are_home: bool = False) -> Rule | None:
    """Return a rule that forbids ``node``, or that more VMs would break after the return than before.

    With ``when_others_are_home``, the VMs that wait to return to further nodes count as being there.
    """
    book = _load_book(db, vm)
    if vm not in book.members:
        return None
    homes: dict[str, str] = db.mapping(_HOMES, (encode_list(book.members),))
    moving = [vm, *book.companions(vm)]
    if when_others_are_home:
        for other, home in homes.items():
            # Two VMs that have to swap their nodes would wait for each other for ever.
            if other not in moving and home not in (node, book.members[vm].node):
                book.move(other, home)
    objection = book.objections(vm).get(node)
    return objection.rule if objection and objection.forbids else _broken_further(book, moving, node, homes)


def _load_book(db: Database, vm: str) -> RuleBook:
    book = book_for(db, (vm,))
    groups = group_rules(db, _GROUPS, encode_list([vm, *book.companions(vm)]))
    return book_with(db, [*book.rules, *groups]) if groups else book


def _broken_further(book: RuleBook, moving: list[str], node: str, homes: Mapping[str, str]) -> Rule | None:
    before = {vm: member.node for vm, member in book.members.items()}
    after = before | dict.fromkeys(moving, node)
    # Of VMs that return to the same node, those that belong together follow. The others are decided after this one.
    followed = after | {vm: home for vm, home in homes.items() if home == node}
    for vm in moving:
        for rule in book.rules_of(vm):
            if _violations(rule, vm, followed if rule.kind == "together" else after) > _violations(rule, vm, before):
                return rule
    return None


def _violations(rule: Rule, vm: str, nodes: Mapping[str, str]) -> int:
    """Return with how many VMs one VM breaks a rule. A rule about nodes counts as one."""
    if rule.kind in ("on", "not-on"):
        return int(rule.excludes(nodes[vm]))
    return sum((nodes[other] == nodes[vm]) == (rule.kind == "apart") for other in rule.vms if other != vm)
