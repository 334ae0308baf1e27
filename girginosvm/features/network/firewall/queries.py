"""Requests for the desired and the observed firewall of a VM."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, Query, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.address_ranges import contains
from girginosvm.core.host.network_types import Direction, PacketRule
from girginosvm.core.host.networks import parse_address
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall import service
from girginosvm.features.network.firewall.effective_rules import EffectiveRules
from girginosvm.features.network.firewall.rules import PORT_PROTOCOLS, FirewallPolicy, FirewallRule, parse_ports
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.state.reader import Reader


class EffectiveRule(msgspec.Struct, frozen=True, kw_only=True):
    """A rule that applies to a VM. ``origin``: `enforced:NAME`, `vm`, `group:NAME` or `default`. ``remote``: its
    source or destination. ``packets`` that it has decided since it was written: one for each accepted connection. Null:
    it is not in force."""

    number: int
    direction: str
    action: str
    protocol: str
    ports: str
    remote: str
    origin: str
    packets: int | None = None
    bytes: int | None = None
    comment: str = ""


class Firewall(msgspec.Struct, frozen=True, kw_only=True):
    """The firewall of a VM. ``state`` is `unknown` while its node does not answer. ``policy`` is what `fw set` takes.
    ``observed_rules``: those on the node, if they are others than ``rules``. ``api_access``: see `fw set
    --allow-api`."""

    vm: str
    node: str
    state: Literal["active", "pending", "failed", "unknown"]
    preset: str
    revision: int
    confirm_by: str
    problem: str
    policy: FirewallPolicy
    rules: list[EffectiveRule]
    observed_rules: list[EffectiveRule]
    api_access: bool = False


class ObservedFirewall(msgspec.Struct, frozen=True):
    """The rules in the kernel, with packets and bytes by their position. ``revision`` is null without a filter."""

    revision: int | None
    rules: tuple[PacketRule, ...] = ()
    counters: dict[int, tuple[int, int]] = {}


class PacketVerdict(msgspec.Struct, frozen=True):
    """Whether a packet passes, and number and origin of the rule that decides; 0: the anti-spoofing filter."""

    passes: bool
    rule: int
    origin: str


@action(
    "GET /v1/vms/{vm}/firewall",
    cli="fw show",
    permission="firewall.read",
    summary="Show the firewall of a VM",
    response=Firewall,
)
class ShowFirewall(AgentRequest, frozen=True, kw_only=True):
    """All rules in the order in which they apply, whether they are in force on the VM's node, and their counters."""

    vm: VmRef


@action(
    "GET /v1/vms/{vm}/firewall/observed",
    permission="firewall.read",
    summary="Show the firewall rules of a VM in the kernel of the connected node",
    response=ObservedFirewall,
)
class ShowObservedFirewall(AgentRequest, frozen=True, kw_only=True):
    """Nodes ask each other for it."""

    vm: VmRef


@action(
    "GET /v1/vms/{vm}/firewall/test",
    cli="fw test",
    permission="firewall.read",
    summary="Check whether the firewall of a VM would let a connection pass",
    response=PacketVerdict,
    examples=("girginosvm fw test web01 --remote 203.0.113.9 --port 443",),
)
class CheckPacket(Query, frozen=True, kw_only=True):
    """Names the rule that decides. No packet is sent."""

    computes_long = True
    vm: VmRef
    remote: Annotated[str, field("IP address of the other side.", max_length=45)]
    port: Annotated[int, field("Destination port.", ge=0, le=65535)] = 0
    protocol: Annotated[Literal["tcp", "udp", "icmp", "sctp", "gre", "esp", "ah"], field("Protocol.")] = "tcp"
    direction: Annotated[Direction, field("`in`: the other side opens the connection; `out`: the VM.")] = "in"
    interface: Annotated[
        int, field("Number of the VM's interface.", flag="nic", former_flag="interface", ge=0, le=63)
    ] = 0

    def fetch(self, reader: Reader) -> PacketVerdict:
        try:
            remote = str(parse_address(self.remote))
        except ValueError as error:
            raise _invalid("/remote", phrase("{remote} is not an IP address", remote=repr(self.remote))) from error
        if self.protocol in PORT_PROTOCOLS and not self.port:
            raise _invalid("/port", phrase("the protocol {protocol} needs a port", protocol=self.protocol))
        policy = service.get_firewall(reader, self.vm).policy_at(reader.log_time_ms)
        nic = next((nic for nic in interfaces_of(reader, self.vm) if nic.n == self.interface), None)
        if nic is None:
            raise _invalid("/interface", phrase("the VM has no interface {interface}", interface=self.interface))
        if nic.assigned and not (nic.address6 if ":" in remote else nic.address):
            return PacketVerdict(False, 0, "anti-spoofing")
        effective = EffectiveRules(reader)
        return next(
            PacketVerdict(rule.action == "accept", number, origin)
            for number, (origin, rule) in enumerate(
                effective.with_origins(policy, effective.enforced_groups(self.vm)), 1
            )
            if self._has_service(rule)
            and (not rule.remote or contains(effective.remote_addresses(rule, nic.network.id), remote))
        )

    def _has_service(self, rule: FirewallRule) -> bool:
        return (
            rule.direction == self.direction
            and rule.protocol in ("any", self.protocol)
            and (not rule.ports or any(first <= self.port <= last for first, last in parse_ports(rule.ports)))
        )


def _invalid(pointer: str, detail: Message | str) -> Invalid:
    return Invalid("query-invalid", detail, errors=(field_error(pointer, detail),))
