"""The routes for the firewall of a tenant's VM. Security groups belong to the provider, and have no names here."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.host.network_types import Verdict
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.effective_rules import ENFORCED_PREFIX, EffectiveRules
from girginosvm.features.network.firewall.rules import GROUP_PREFIX, MAX_RULES, FirewallRule, named_groups
from girginosvm.features.network.firewall.service import get_firewall
from girginosvm.features.tenants.self_service import request_cost, responses
from girginosvm.features.tenants.self_service.routes.common import OwnVm, vm_change
from girginosvm.state.reader import Reader


def _without_names(rule: FirewallRule) -> FirewallRule:
    remote = dict.fromkeys("provider" if text.startswith(GROUP_PREFIX) else text for text in rule.remote)
    return msgspec.structs.replace(rule, comment="").with_remote(remote)


@tenant_action(
    "GET /v1/vms/{vm}/firewall", role=TenantRole.READER, summary="Show the firewall", response=responses.Firewall
)
class ShowOwnFirewall(TenantQuery, frozen=True, kw_only=True):
    """The first rule that matches a new connection decides about it."""

    vm: OwnVm

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Firewall:
        stored, effective = get_firewall(reader, self.vm), EffectiveRules(reader)
        policy = stored.policy_at(reader.log_time_ms)
        rules = effective.with_origins(policy, effective.enforced_groups(self.vm))
        earlier = [
            rule
            for origin, rule in rules
            if origin.startswith(ENFORCED_PREFIX) or (origin == "vm" and named_groups([rule]))
        ]
        sql = "SELECT problem FROM firewall_found WHERE vm = ? AND revision = ?"
        problem = reader.value(sql, (self.vm, stored.revision)) if stored.revision else ""
        return responses.Firewall(
            rules=[rule for rule in policy.rules if not named_groups([rule])],
            default_in=policy.default_in,
            default_out=policy.default_out,
            provider_rules=[_without_names(rule) for rule in earlier],
            later_provider_rules=[_without_names(rule) for origin, rule in rules if origin.startswith(GROUP_PREFIX)],
            revision=stored.revision,
            state="pending" if problem is None else "failed" if problem else "active",
        )


@vm_change("POST /v1/vms/{vm}/firewall", "Set the firewall")
class SetOwnFirewall(TenantCommand, frozen=True, kw_only=True):
    """The rules replace all of the customer's. A default that is left out stays, except that the first rules of an open
    firewall make it drop other incoming connections."""

    vm: OwnVm
    rules: Annotated[tuple[FirewallRule, ...], field("The rules, in their order.", max_length=MAX_RULES)]
    default_in: Annotated[Verdict | None, field("For incoming connections that match no rule.")] = None
    default_out: Annotated[Verdict | None, field("For outgoing connections that match no rule.")] = None
    revision: Annotated[int | None, field("Refuse the change unless the firewall still has this revision.")] = None

    def extra_cost(self) -> int:
        return request_cost.firewall_cost(self.rules)

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        present = get_firewall(reader, self.vm).policy_at(reader.log_time_ms)
        request_cost.require_small_firewall(reader, self.rules, present.rules)
        return SetFirewall(
            vm=self.vm,
            rules=(*(rule for rule in present.rules if named_groups([rule])), *self.rules),
            default_in=self.default_in,
            default_out=self.default_out,
            revision=self.revision,
        )


ACTIONS: Final = (ShowOwnFirewall, SetOwnFirewall)
