"""Reads the rules that concern some VMs into a rule book."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

import msgspec

from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_sql
from girginosvm.features.replication.protection.mobility import reach_of
from girginosvm.features.replication.protection.service import NODES
from girginosvm.features.shared import activity
from girginosvm.features.vm.placement_rule.book import Member, Rule, RuleBook
from girginosvm.features.vm.placement_rule.records import encode_list, get_rule
from girginosvm.features.vm.placement_rule.selection import NewVm, rules_for
from girginosvm.state.records import Database

_LISTED: Final = "IN (SELECT value FROM json_each(?))"
# Temporary VMs and those that are being deleted count for no rule. A clone counts where it is going to be.
_MEMBERS: Final = f"""SELECT *, iif(node = present OR is_clone, '', present) AS source,
  ifnull((SELECT min(r.node) FROM {NODES} r WHERE r.vm = v.id AND r.node <> v.node), '') AS standby
FROM (SELECT vm.id, vm.name, vm.memory_bytes, vm.node AS present, coalesce(m.target, c.target, vm.node) AS node,
    c.vm IS NOT NULL AS is_clone
  FROM vm LEFT JOIN vm_migration m ON m.vm = vm.id LEFT JOIN clone_target c ON c.vm = vm.id
  WHERE vm.id {_LISTED} AND vm.doomed = '' AND vm.id NOT IN (SELECT id FROM selftest_object)
    AND vm.id NOT IN ({activity.vms_with(activity.RESTORE_TEST)})) v ORDER BY id"""
_DOMAINS: Final = """SELECT id, ifnull(domain, '') FROM node LEFT JOIN node_domain ON node = id
WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY id"""


def book_for(db: Database, vms: Collection[str]) -> RuleBook:
    """Return a book that can answer for these VMs, and for all that belong together with them."""
    return _load(db, _rules_of(db, vms))


def book_for_new(db: Database, vm: NewVm) -> RuleBook:
    """Return a book that can answer for a VM that does not exist yet."""
    return _load(db, {rule: [vm.id] for rule in rules_for(db, vm)}, new=vm.id)


def whole_book(db: Database, *, with_groups: bool = False) -> RuleBook:
    """Return all enabled rules that select a VM. ``with_groups`` adds the anti-affinity groups, as rules."""
    rules = db.column("SELECT id FROM placement_rule WHERE is_enabled ORDER BY id")
    return book_with(db, [*(load_rule(db, rule) for rule in rules), *(group_rules(db) if with_groups else ())])


def load_rule(db: Database, rule: str, only: Iterable[str] | None = None) -> Rule:
    """Return a rule with its VMs. One about nodes may have very many, so ``only`` can name those that matter."""
    row = get_rule(db, rule)
    vms = set(only or ())
    if only is None or row.kind in ("together", "apart"):
        vms.update(db.column("SELECT vm FROM placement_member WHERE rule = ? ORDER BY vm", (rule,)))
    named = db.column(
        f"SELECT node FROM placement_node WHERE rule = ? UNION SELECT node FROM node_tag WHERE tag {_LISTED} "
        "ORDER BY node",
        (rule, row.node_tags),
    )
    return Rule(
        id=rule, name=row.name, kind=row.kind, is_soft=row.is_soft, vms=tuple(sorted(vms)), nodes=frozenset(named)
    )


def group_rules(db: Database, condition: str = "true", *values: str) -> list[Rule]:
    """Return anti-affinity groups as rules that are named ``PROJECT/GROUP``. One is soft if all its VMs say so."""
    groups: defaultdict[str, dict[str, bool]] = defaultdict(dict)
    for row in db.all(
        "SELECT id, project || '/' || anti_affinity AS name, anti_affinity_soft FROM vm INDEXED BY vm_group "
        f"WHERE anti_affinity <> '' AND {condition} ORDER BY project, anti_affinity, id",
        values,
    ):
        groups[row["name"]][row["id"]] = bool(row["anti_affinity_soft"])
    return [
        Rule(id=name, name=name, kind="apart", is_soft=all(vms.values()), vms=tuple(vms))
        for name, vms in groups.items()
    ]


def book_with(db: Database, rules: Collection[Rule], new: str = "") -> RuleBook:
    """Return a book of these rules. ``new`` is the ID of a VM of theirs that does not exist yet."""
    if not rules:
        return RuleBook()
    rows = db.all(_MEMBERS, (encode_list(vm for rule in rules for vm in rule.vms),))
    members = {each.id: each for each in msgspec.convert(rows, list[Member], strict=False)}
    for vm, reach in reach_of(db, members).items():
        members[vm] = msgspec.structs.replace(members[vm], reach=reach)
    if new:
        members[new] = Member(id=new, name="")
    closed = frozenset([*nodes.unschedulable_nodes(db), *db.column("SELECT node FROM node_away ORDER BY node")])
    present = (msgspec.structs.replace(rule, vms=tuple(vm for vm in rule.vms if vm in members)) for rule in rules)
    return RuleBook(sorted(present, key=lambda rule: rule.name), members.values(), db.mapping(_DOMAINS), closed)


def memory_of_nodes(db: Database) -> dict[str, int]:
    """Return the bytes that each node has for VMs in all, with its overcommit."""
    return db.mapping(f"SELECT id, memory_bytes - reserve_bytes + {overcommit_sql('node')} FROM node ORDER BY id")


def _rules_of(db: Database, vms: Iterable[str]) -> dict[str, list[str]]:
    """Return, by the ID of each rule, those of these VMs that it selects."""
    rules: defaultdict[str, list[str]] = defaultdict(list)
    for row in db.all(f"SELECT * FROM placement_member WHERE vm {_LISTED} ORDER BY rule, vm", (encode_list(vms),)):
        rules[row["rule"]].append(row["vm"])
    return rules


def _load(db: Database, selected: Mapping[str, list[str]], new: str = "") -> RuleBook:
    rules: dict[str, Rule] = {}
    known: set[str] = set()
    while selected:
        for rule, vms in selected.items():
            rules[rule] = load_rule(db, rule, [*vms, *(rules[rule].vms if rule in rules else ())])
            known.update(vms)
        partners = {vm for each in rules.values() if each.kind == "together" for vm in each.vms} - known
        selected = _rules_of(db, partners) if partners else {}
    return book_with(db, rules.values(), new)
