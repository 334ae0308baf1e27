"""Says what a move would do to the placement rules. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from girginosvm.features.vm.placement_rule.book import Rule, RuleBook


class Effects(NamedTuple):
    """The rules that a move brings nearer to holding, those that it breaks, and those that a failover would break."""

    mended: list[Rule]
    broken: list[Rule]
    endangered: list[Rule]
    lasting: list[Rule]  # the hard ones of ``endangered``, if the VMs cannot simply get another standby node

    def obstacle(self, *, is_for_rule: bool) -> Rule | None:
        """Return a rule that forbids the move. Soft ones give way only to a move that mends a hard one."""
        if not is_for_rule:
            return next(iter((*self.broken, *self.endangered)), None)
        mends_hard = any(not rule.is_soft for rule in self.mended)
        return next(iter((*self.lasting, *(rule for rule in self.broken if not (rule.is_soft and mends_hard)))), None)


def effects_of(book: RuleBook, vms: Sequence[str], target: str) -> Effects:
    """Return the effects of a move of these VMs. The book stays as it is."""
    rules = {rule.id: rule for vm in vms for rule in book.rules_of(vm)}.values()
    members = {vm: book.members[vm] for vm in vms if vm in book.members}
    before = [_faults(book, rule, vms) for rule in rules]
    for vm in vms:
        book.move(vm, target)
    changes = [(rule, old, _faults(book, rule, vms)) for rule, old in zip(rules, before, strict=True)]
    book.members.update(members)
    endangered = [rule for rule, old, new in changes if new.after_failover > old.after_failover]
    is_bound = any(member.reach.only for member in members.values())
    return Effects(
        [rule for rule, old, new in changes if new.now < old.now],
        [rule for rule, old, new in changes if new.now > old.now or _meets_another(book, rule, target)],
        endangered,
        [rule for rule in endangered if is_bound and not rule.is_soft],
    )


class _Faults(NamedTuple):
    now: int
    after_failover: int = 0


def _faults(book: RuleBook, rule: Rule, vms: Sequence[str]) -> _Faults:
    if rule.kind in ("on", "not-on"):  # it may have very many VMs, of which only these change
        members = [book.members[vm] for vm in vms if rule in book.rules_of(vm)]
        standbys = [each.standby for each in members if each.standby in each.reach.only and not rule.is_soft]
        return _Faults(sum(rule.excludes(each.node) for each in members), sum(map(rule.excludes, standbys)))
    return _Faults(len(book.misplaced(rule)), len(book.endangered(rule)))


def _meets_another(book: RuleBook, rule: Rule, target: str) -> bool:
    return rule.kind == "apart" and any(book.members[vm].node == target for vm in rule.vms)
