"""Says on which nodes the rules allow a VM, and which rules are broken. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Literal

import msgspec

from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.replication.protection.mobility import ANY_NODE, Reach

Kind = Literal["together", "apart", "on", "not-on"]
# Why a VM needs a node. ``move``: it is new, or could also stay. ``failover``: it cannot stay. ``standby``: the node is
# to take it over after a failure. ``trial``: it is a temporary VM, which no rule keeps from running.
Purpose = Literal["move", "failover", "standby", "trial"]
# The weights of a hard rule that gives way, and of a soft one. Each outweighs the lighter ones.
_HARD: Final = 1_000_000_000
_SOFT: Final = 10_000


class Rule(msgspec.Struct, frozen=True, kw_only=True):
    """A rule with the IDs of its VMs, and those of the nodes that it names directly or by their tags."""

    id: str
    name: str
    kind: Kind
    is_soft: bool = False
    vms: tuple[str, ...] = ()
    nodes: frozenset[str] = frozenset()

    def excludes(self, node: str) -> bool:
        """Return whether it keeps its VMs off a node, wherever other VMs are."""
        return self.kind == ("not-on" if node in self.nodes else "on")


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A VM of a rule. ``node`` is empty for a new one. One that moves from ``source`` counts as having arrived."""

    id: str
    name: str
    node: str = ""
    source: str = ""
    standby: str = ""
    memory_bytes: int = 0
    reach: Reach = ANY_NODE
    must_leave: bool = False  # its node is being evacuated


class Objection(msgspec.Struct, frozen=True):
    """What speaks against a node. Unless it forbids the node, the one with the least ``weight`` is preferred.

    ``rule`` is the most important rule that would be broken. It is None if the node is only less suitable.
    """

    rule: Rule | None
    forbids: bool
    weight: int

    @property
    def weight_of_rules(self) -> int:
        """The weight of the broken rules alone."""
        return self.weight // _SOFT

    @property
    def message(self) -> PlacementMessage | None:
        """The reason. It names no other VM, since that may belong to another project."""
        if self.rule is None:
            return None
        return PlacementMessage(f"rule-{self.rule.kind if self.forbids else 'broken'}", {"rule": self.rule.name})


class RuleBook:
    """Rules with their VMs. ``domains`` has all nodes for VMs; those in ``closed`` can take none at present."""

    def __init__(
        self,
        rules: Iterable[Rule] = (),
        members: Iterable[Member] = (),
        domains: Mapping[str, str] | None = None,
        closed: frozenset[str] = frozenset(),
    ) -> None:
        self.rules = tuple(rules)
        self.members = {member.id: member for member in members}
        self._domains, self._closed = domains or {}, closed
        self.nodes = tuple(self._domains)
        self._rules_by_vm: defaultdict[str, list[Rule]] = defaultdict(list)
        for rule in self.rules:
            for vm in rule.vms:
                self._rules_by_vm[vm].append(rule)

    def rules_of(self, vm: str) -> list[Rule]:
        """Return the rules that select a VM."""
        return self._rules_by_vm.get(vm, [])

    def objections(self, vm: str, purpose: Purpose = "move") -> dict[str, Objection]:
        """Answer "may this VM be there?" for all nodes. Those against which nothing speaks are left out."""
        found: dict[str, Objection] = {}
        for rule in self.rules_of(vm):
            for node, new in self._objections_of(rule, self.members[vm], purpose):
                old = found.get(node)
                main = old if old and (old.forbids, old.weight) >= (new.forbids, new.weight) else new
                found[node] = Objection(main.rule, main.forbids, new.weight + old.weight) if old else new
        return found

    def unit(self, vm: str) -> list[str]:
        """Return a VM, followed by all that hard rules keep together with it, also by way of a third one."""
        unit, seen = [vm], {vm}  # of VMs and rules
        for each in unit:
            for rule in self.rules_of(each):
                if rule.kind == "together" and not rule.is_soft and rule.id not in seen:
                    unit.extend(other for other in rule.vms if other not in seen)
                    seen.update(rule.vms, (rule.id,))
        return unit

    def companions(self, vm: str) -> list[str]:
        """Return the other VMs of its unit on its node. They move when it does."""
        return [other for other in self.unit(vm)[1:] if self.members[other].node == self.members[vm].node]

    def move(self, vm: str, node: str) -> None:
        """Continue as if a VM had moved. The node that a prepared VM leaves becomes its standby node."""
        if (member := self.members.get(vm)) and member.node != node:
            standby = member.standby and member.node
            self.members[vm] = msgspec.structs.replace(member, node=node, source="", standby=standby)

    def evacuate(self, vm: str) -> None:
        """Continue as if a VM and its companions could not stay on their node."""
        for each in (vm, *self.companions(vm)) if vm in self.members else ():
            self.members[each] = msgspec.structs.replace(self.members[each], must_leave=True)

    def misplaced(self, rule: Rule) -> list[str]:
        """Return the VMs that break a rule. Of VMs that belong together, these are the ones away from the most."""
        nodes = {vm: self.members[vm].node for vm in rule.vms}
        counts = Counter(nodes.values())
        if rule.kind == "apart":
            return [vm for vm, node in nodes.items() if counts[node] > 1]
        if rule.kind == "together":
            home = max(counts, key=lambda node: (node not in self._closed, counts[node]), default="")
            return [vm for vm, node in nodes.items() if node != home]
        return [vm for vm, node in nodes.items() if rule.excludes(node)]

    def broken_by(self, vm: str) -> list[str]:
        """Return the names of the rules that do not hold for a VM."""

        def is_broken(rule: Rule) -> bool:
            if rule.kind in ("on", "not-on"):
                return rule.excludes(self.members[vm].node)
            return vm in self.misplaced(rule) if rule.kind == "apart" else bool(self.misplaced(rule))

        return [rule.name for rule in self.rules_of(vm) if is_broken(rule)]

    def endangered(self, rule: Rule) -> list[str]:
        """Return the VMs whose standby node does not suit a rule. A failover breaks that, or leaves them off."""
        members = [self.members[vm] for vm in rule.vms]
        pairs = Counter((each.node, each.standby) for each in members)
        prepared, counts = [each for each in members if each.standby], Counter(each.node for each in members)
        if rule.kind == "apart":
            return [each.id for each in prepared if counts[each.standby] or pairs[each.node, each.standby] > 1]
        if rule.kind == "together":
            return [each.id for each in prepared if pairs[each.node, each.standby] < counts[each.node]]
        return [each.id for each in prepared if rule.excludes(each.standby)]

    def _objections_of(self, rule: Rule, vm: Member, purpose: Purpose) -> Iterator[tuple[str, Objection]]:
        # A VM that stays off is of less use to the others than one on another node.
        gives_way = purpose == "trial" or (rule.kind == "together" and purpose != "move")
        objection = Objection(rule, not (rule.is_soft or gives_way), _SOFT if rule.is_soft else _HARD)
        if rule.kind == "apart":
            return self._apart(rule, vm, purpose, objection)
        nodes = self._separating(rule, vm, purpose) if rule.kind == "together" else filter(rule.excludes, self.nodes)
        return ((node, objection) for node in nodes)

    def _apart(self, rule: Rule, vm: Member, purpose: Purpose, objection: Objection) -> Iterator[tuple[str, Objection]]:
        others = [self.members[other] for other in rule.vms if other != vm.id]
        for other in others:
            yield from ((node, objection) for node in (other.node, other.source) if node)
            if other.standby and other.standby != other.source:
                # A prepared VM may have only one node to go to, so the standby nodes of others do not keep it away.
                blocks_failover = purpose == "move" and not vm.standby and not rule.is_soft
                fails_with_it = purpose == "standby" and other.node == vm.node
                if blocks_failover and vm.must_leave:  # it goes there only if no other node can take it
                    yield other.standby, Objection(None, False, _HARD)
                else:
                    yield other.standby, objection if blocks_failover or fails_with_it else Objection(None, False, 1)
        in_domain = Counter(self._domains.get(other.node) for other in others)
        for node, domain in self._domains.items():
            if domain and in_domain[domain]:
                yield node, Objection(None, False, in_domain[domain])

    def _separating(self, rule: Rule, vm: Member, purpose: Purpose) -> list[str]:
        """Return the nodes on which a VM would be away from the others of a rule."""
        others = [self.members[each] for each in (rule.vms if rule.is_soft else self.unit(vm.id)) if each != vm.id]
        beside = [other for other in others if other.node == vm.node]
        wanted = {other.node for other in others}
        if purpose == "standby":
            wanted |= {other.standby for other in beside} - {"", vm.standby}
        if vm.node:  # the others have to leave a closed node, too
            wanted -= {vm.node, *self._closed}
        if wanted and purpose == "move" and all(vm.standby in each.reach for each in others):
            wanted |= {vm.standby} & vm.reach.only  # they may be able to meet only on this third node
        if wanted:
            return [node for node in self.nodes if node not in wanted and not (beside and node == vm.node)]
        # It is the first to go, so the node has to suit those that follow.
        barred = {node for other in beside for node in self._forbidden(other, purpose)}
        return [node for node in self.nodes if node in barred and node != vm.node]

    def _forbidden(self, vm: Member, purpose: Purpose) -> Iterator[str]:
        for rule in self.rules_of(vm.id):
            if rule.kind != "together":
                yield from (node for node, each in self._objections_of(rule, vm, purpose) if each.forbids)
