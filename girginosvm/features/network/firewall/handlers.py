"""Checks rules before they enter the log, and asks the VM's node which ones are in force."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor, needs_grant
from girginosvm.core.errors import Problem
from girginosvm.core.host.network_types import PacketRule
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.network.firewall import service
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.effective_rules import EffectiveRules
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.queries import (
    EffectiveRule,
    Firewall,
    ObservedFirewall,
    ShowFirewall,
    ShowObservedFirewall,
)
from girginosvm.features.network.firewall.rule_file import parse_rule_file
from girginosvm.features.network.firewall.rules import PRESETS, FirewallPolicy, FirewallRule, invalid, normalize
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader


async def read_rules(context: NodeContext, command: SetFirewall | SetGroup, actor: Actor) -> SetFirewall | SetGroup:
    """Replace the file by its rules, and normalize them."""
    parts: dict[str, Any] = {"rules": command.rules}
    if command.document:
        if command.rules is not None:
            raise invalid("/rules", phrase("give the rules either in a file or with --rule"))
        policy = await asyncio.to_thread(parse_rule_file, command.document)
        if isinstance(command, SetFirewall):
            parts = msgspec.structs.asdict(policy) | command.parts()
        elif policy == FirewallPolicy(rules=policy.rules):
            parts = {"rules": policy.rules}
        else:
            raise invalid("/document", phrase("a security group has rules only; defaults and groups belong to a VM"))
    if parts["rules"]:
        parts["rules"] = await asyncio.to_thread(normalize, parts["rules"])
    return msgspec.structs.replace(command, document="", **parts)


async def observe_firewall(context: NodeContext, request: ShowObservedFirewall, actor: Actor) -> ObservedFirewall:
    """Return the rules of a VM that this host's kernel has, with the counters of all its interfaces added up."""
    nics = await context.read(lambda reader: interfaces_of(reader, request.vm))
    taps = {nic.tap for nic in nics}
    filters = [spec for spec in await context.host.filter.observe() if spec.tap in taps]
    if not filters or filters[0].firewall is None:
        return ObservedFirewall(filters[0].revision if filters else None)
    totals = dict.fromkeys(range(len(filters[0].firewall.rules)), (0, 0))
    for spec in filters:
        for position, (packets, size) in (await context.host.filter.counters(spec.tap)).items():
            before = totals.get(position, (0, 0))
            totals[position] = before[0] + packets, before[1] + size
    return ObservedFirewall(filters[0].revision, filters[0].firewall.rules, totals)


async def show_firewall(context: NodeContext, request: ShowFirewall, actor: Actor) -> Firewall:
    """Return the desired rules of a VM and, if its node answers, whether they are in force."""
    node, desired = await context.read(lambda reader: _load(reader, context, request.vm))
    firewall: Firewall = desired
    question = ShowObservedFirewall(vm=request.vm)
    try:
        if node == context.node:
            observed = await observe_firewall(context, question, actor)
        else:
            observed = await ask_node(context, node, question, actor.reading_all(), ObservedFirewall)
    except Problem as problem:
        return msgspec.structs.replace(firewall, state="unknown", problem=problem.detail)
    if observed.revision == firewall.revision:
        return msgspec.structs.replace(firewall, state="active", rules=_with_counters(firewall.rules, observed))
    rules = [_effective_rule(index, "", _from_kernel(rule)) for index, rule in enumerate(observed.rules)]
    if needs_grant(actor, request.action.permission):  # the kernel's rules have the addresses of all members of groups
        rules = [msgspec.structs.replace(rule, remote=rule.remote and "…") for rule in rules]
    return msgspec.structs.replace(firewall, observed_rules=_with_counters(rules, observed))


def _load(reader: Reader, context: NodeContext, vm: str) -> tuple[str, Firewall]:
    stored, now_ms = service.get_firewall(reader, vm), context.log_clock.now_ms(reader.log_time_ms)
    policy, effective = stored.policy_at(now_ms), EffectiveRules(reader)
    rules = effective.with_origins(policy, effective.enforced_groups(vm))
    sql = "SELECT problem FROM firewall_found WHERE vm = ? AND revision = ? AND problem <> ''"
    problem = reader.value(sql, (vm, stored.revision)) or ""
    return stored.node, Firewall(
        vm=stored.vm_name,
        node=node_name(reader, stored.node),
        state="failed" if problem else "pending",
        preset=next((name for name, preset in PRESETS.items() if preset == policy), ""),
        revision=stored.revision,
        confirm_by=rfc3339(stored.expires_at_ms) if stored.expires_at_ms > now_ms else "",
        problem=problem,
        policy=policy,
        rules=[_effective_rule(index, *pair) for index, pair in enumerate(rules)],
        observed_rules=[],
        api_access=service.has_api_access(reader, vm),
    )


def _effective_rule(index: int, origin: str, rule: FirewallRule) -> EffectiveRule:
    fields = {name: getattr(rule, name) for name in ("direction", "action", "protocol", "ports", "comment")}
    return EffectiveRule(number=index + 1, origin=origin, remote=",".join(rule.remote), **fields)


def _from_kernel(rule: PacketRule) -> FirewallRule:
    ports = ",".join(str(first) if first == last else f"{first}-{last}" for first, last in rule.ports)
    written = FirewallRule(direction=rule.direction, action=rule.action, protocol=rule.protocol, ports=ports)
    return written if rule.remote is None else written.with_remote(rule.remote or ["none"])


def _with_counters(rules: list[EffectiveRule], observed: ObservedFirewall) -> list[EffectiveRule]:
    counters = [observed.counters.get(index, (None, None)) for index in range(len(rules))]
    return [
        msgspec.structs.replace(rule, packets=pair[0], bytes=pair[1])
        for rule, pair in zip(rules, counters, strict=True)
    ]


HANDLERS: Final[dict[type, object]] = {
    SetFirewall: read_rules,
    SetGroup: read_rules,
    ShowFirewall: show_firewall,
    ShowObservedFirewall: observe_firewall,
}
