"""Finds the reasons why a rule cannot hold, wherever its VMs move. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.placement_rule.book import Rule, RuleBook

# VMs that are kept together migrate at the same time, each through a port of its own.
MAX_TOGETHER: Final = 16


def contradict(first: Rule, second: Rule, nodes: Iterable[str]) -> bool:
    """Return whether two rules cannot both hold for the same VMs."""
    if {first.kind, second.kind} == {"together", "apart"}:
        return True
    return not (first.is_soft or second.is_soft) and all(first.excludes(n) or second.excludes(n) for n in nodes)


def find_reasons(book: RuleBook, rule: Rule, memory: Mapping[str, int]) -> Iterator[Message]:
    """Yield why a rule of the book cannot hold. ``memory`` has the bytes that each node has for VMs in all."""
    if rule.kind == "together" and not rule.is_soft and rule.vms and (reason := too_many_together(book, rule.vms[0])):
        yield reason
        return
    yield from _opposites(book, rule)
    if rule.is_soft:
        return
    allowed = _AllowedNodes(book)
    apart: dict[str, Rule] = {}
    for unit in dict.fromkeys(tuple(sorted(book.unit(vm))) for vm in rule.vms):
        hard = _hard_rules(book, unit)
        apart |= {each.id: each for each in hard if each.kind == "apart"}
        if not (nodes := allowed.of(unit[0])):
            names = ", ".join(each.name for each in hard if each.kind != "apart")
            yield phrase("the rules {rules} leave no node for {vms}", rules=names, vms=names_of(book, unit))
        elif len(unit) > 1:
            yield from _unit_reasons(book, unit, nodes, memory)
    for each in apart.values():
        if not _have_own_nodes([allowed.of(vm) for vm in each.vms]):
            yield phrase(
                "the {count} VMs of the rule {rule} need a node each, and too few nodes may run them",
                count=len(each.vms),
                rule=each.name,
            )


def too_many_together(book: RuleBook, vm: str) -> Message | None:
    """Return the reason if hard rules keep more VMs together with this one than can migrate at a time."""
    if (count := len(book.unit(vm))) <= MAX_TOGETHER:
        return None
    return phrase("at most {limit} VMs can be kept together, not {count}", limit=MAX_TOGETHER, count=count)


def opposed_for(book: RuleBook, vm: str) -> Message | None:
    """Return the reason if a hard rule keeps a VM apart from one of its own unit. It names no other VM."""
    others = set(book.unit(vm)[1:])
    for rule in book.rules_of(vm):
        if rule.kind == "apart" and not rule.is_soft and others.intersection(rule.vms):
            return phrase("the rule {rule} would keep the VM apart from one that it is kept with", rule=rule.name)
    return None


def names_of(book: RuleBook, vms: Iterable[str]) -> str:
    """Join the first names of these VMs."""
    names = sorted(book.members[vm].name for vm in vms)
    return ", ".join(names[:5] + ["..."] * (len(names) > 5))


def _hard_rules(book: RuleBook, vms: Iterable[str]) -> list[Rule]:
    return list({rule.id: rule for vm in vms for rule in book.rules_of(vm) if not rule.is_soft}.values())


class _AllowedNodes:
    """The nodes that hard rules allow for the unit of a VM. Many VMs have the same rules, so these are remembered."""

    def __init__(self, book: RuleBook) -> None:
        self._book = book
        self._known: dict[tuple[str, ...], list[str]] = {}

    def of(self, vm: str) -> list[str]:
        rules = _hard_rules(self._book, self._book.unit(vm))
        if (key := tuple(rule.id for rule in rules)) not in self._known:
            self._known[key] = [node for node in self._book.nodes if not any(rule.excludes(node) for rule in rules)]
        return self._known[key]


def _opposites(book: RuleBook, rule: Rule) -> Iterator[Message]:
    """Yield the VMs that this rule and another one keep both together and apart."""
    for together in (each for each in book.rules if each.kind == "together" and each.vms):
        unit = set(together.vms if together.is_soft else book.unit(together.vms[0]))
        for apart in book.rules if together is rule else (rule,):
            if apart.kind == "apart" and len(both := unit.intersection(apart.vms)) > 1:
                yield phrase(
                    "{together} keeps {vms} together, and {apart} keeps them apart",
                    together=together.name,
                    apart=apart.name,
                    vms=names_of(book, both),
                )


def _unit_reasons(
    book: RuleBook, unit: tuple[str, ...], nodes: list[str], memory: Mapping[str, int]
) -> Iterator[Message]:
    members, names = [book.members[vm] for vm in unit], names_of(book, unit)
    needed, largest = sum(each.memory_bytes for each in members), max(memory[node] for node in nodes)
    if needed > largest:
        yield phrase(
            "{vms} need {needed} of memory, and the largest node that may run them has {largest}",
            vms=names,
            needed=format_size(needed),
            largest=format_size(largest),
        )
    if not any(all(node in each.reach for each in members) for node in nodes):
        yield phrase("no node that may run {vms} has a copy of all their replicated disks", vms=names)


def _have_own_nodes(choices: list[list[str]]) -> bool:
    """Return whether each VM can get one of its nodes for itself alone. Earlier VMs give way to later ones."""
    owners: dict[str, int] = {}

    def assign(vm: int, tried: set[str]) -> bool:
        for node in sorted(choices[vm], key=owners.__contains__):
            if node not in tried:
                tried.add(node)
                if node not in owners or assign(owners[node], tried):
                    owners[node] = vm
                    return True
        return False

    return all(assign(vm, set()) for vm in range(len(choices)))
