"""Commands that change the firewall of a VM. Their operations end when the rules are in force on its node."""

import hashlib
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, PreconditionFailed
from girginosvm.core.fields import Name, ReportNumber, VmRef, field
from girginosvm.core.host.network_types import Verdict
from girginosvm.core.parsing.units import parse_duration_s
from girginosvm.core.texts.messages import event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.network.firewall import service
from girginosvm.features.network.firewall.records import VmFirewall, find_vm_firewall
from girginosvm.features.network.firewall.rules import (
    MAX_GROUPS,
    MAX_RULES,
    OPEN,
    PRESETS,
    FirewallPolicy,
    FirewallRule,
    Preset,
    invalid,
)
from girginosvm.features.network.firewall.size_limit import require_room_in_firewall
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.tx import Tx

MAX_REPORTED: Final = 200
Document = Annotated[str, field("The rules in JSON or YAML.", max_length=512 * 1024, file="file")]
Rules = Annotated[
    Annotated[tuple[FirewallRule, ...], msgspec.Meta(max_length=MAX_RULES)] | None,
    field('A rule in JSON, such as {"protocol": "tcp", "ports": "22"}. They replace all rules.', flag="rule"),
]
ConfirmWithin = Annotated[
    str,
    field(
        "Undo the change after this time, such as 2m, unless `fw confirm` is run.", duration="seconds", max_length=32
    ),
]


class FirewallChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """``operation`` ends when the rules are in force. ``confirm_by``: when the earlier ones apply again."""

    vm: str
    operation: str
    confirm_by: str = ""


def _change(tx: Tx, firewall: VmFirewall, policy: FirewallPolicy, confirm_within: str) -> FirewallChange:
    try:
        seconds = parse_duration_s(confirm_within) if confirm_within else 0
    except ValueError as error:
        raise invalid("/confirm_within", str(error)) from error
    if confirm_within and not 0 < seconds <= 86_400:
        raise invalid("/confirm_within", phrase("the time to confirm must be from 1s to 24h"))
    require_room_in_firewall(tx, firewall.vm_name, firewall.policy_at(tx.log_time_ms), policy)
    previous, expires_at_ms = (firewall.confirmed_policy, tx.log_time_ms + seconds * 1000) if seconds else (OPEN, 0)
    service.store(tx, firewall.vm, policy, previous=previous, expires_at_ms=expires_at_ms)
    text = event_text("vm.firewall-set", name=firewall.vm_name)
    document = msgspec.json.encode(policy)
    if tx.actor.is_confined:  # who could otherwise fill the event log of every node with large policies
        tx.event("vm.firewall-set", "vm", firewall.vm, text, policy_sha256=hashlib.sha256(document).hexdigest())
    else:
        tx.event("vm.firewall-set", "vm", firewall.vm, text, policy=document.decode())
    return _start_operation(tx, firewall, expires_at_ms)


def _start_operation(tx: Tx, firewall: VmFirewall, expires_at_ms: int) -> FirewallChange:
    away = nodes.unreachable_name(tx, firewall.node)
    operation = operations.start(
        tx,
        kind="firewall.set",
        resource="firewall",
        subject_id=operations.part_of(firewall.vm, "firewall"),
        name=firewall.vm_name,
        node=firewall.node,
        generation=firewall.revision + 1,
        step=message("step.node-away", node=away) if away else None,
    )
    return FirewallChange(firewall.vm, operation, rfc3339(expires_at_ms) if expires_at_ms else "")


@action(
    "POST /v1/vms/{vm}/firewall",
    cli="fw set",
    permission="firewall.change",
    summary="Set the firewall rules of a VM",
    audit="set the firewall of VM {vm}",
    response=FirewallChange,
    status=202,
    levels=(2,),
    examples=(
        "girginosvm fw set web01 --file rules.json --confirm-within 2m",
        "girginosvm fw set web01 --group admins",
    ),
)
class SetFirewall(Command, frozen=True, kw_only=True):
    """A file replaces the whole firewall; if the file has an error, nothing changes. An option replaces only its own
    part of the firewall. Incoming connections that no rule accepts are dropped, unless you set another default. Open
    connections stay open, until `fw apply --end-connections`.
    """

    vm: VmRef
    document: Document = ""
    rules: Rules = None
    groups: Annotated[
        Annotated[tuple[Name, ...], msgspec.Meta(max_length=MAX_GROUPS)] | None,
        field(
            'Security groups whose rules follow those of the VM; "": none.', flag="group", separated=True, unique=True
        ),
    ] = None
    default_in: Annotated[Verdict | None, field("For incoming connections that match no rule.")] = None
    default_out: Annotated[Verdict | None, field("For outgoing connections that match no rule.")] = None
    confirm_within: ConfirmWithin = ""
    revision: Annotated[int | None, field("Refuse the change unless the firewall still has this revision.")] = None

    def parts(self) -> dict[str, object]:
        """Return the given parts of the policy."""
        return {name: value for name in FirewallPolicy.__struct_fields__ if (value := getattr(self, name)) is not None}

    def validate(self) -> None:
        if not self.document and not self.parts():
            raise invalid("/rules", phrase("the rules are missing or the file is empty; use --file, --rule or --group"))

    def apply(self, tx: Tx) -> FirewallChange:
        firewall = service.get_firewall(tx, self.vm)
        if self.revision not in (None, firewall.revision):
            raise PreconditionFailed(
                "etag-mismatch", phrase("the firewall of VM {vm_name} was changed meanwhile", vm_name=firewall.vm_name)
            )
        present = firewall.policy_at(tx.log_time_ms)
        is_first = present == OPEN and (self.rules is not None or bool(self.groups))
        policy = msgspec.structs.replace(FirewallPolicy() if is_first else present, **self.parts())
        return _change(tx, firewall, policy, self.confirm_within)


@action(
    "POST /v1/vms/{vm}/firewall/preset",
    cli="fw preset",
    permission="firewall.change",
    summary="Replace the firewall of a VM by a preset",
    audit="set the firewall of VM {vm} to {name}",
    response=FirewallChange,
    status=202,
    levels=(2,),
    examples=("girginosvm fw set web01 --preset web",),
)
class SetPreset(Command, frozen=True, kw_only=True):
    """Incoming TCP ports: `web` 80 and 443, `db` 3306 and 5432 from the VM's own network, `ssh-only` 22, `locked` none.
    `open` removes the firewall. Outgoing connections always work. The VM is removed from its security groups."""

    vm: VmRef
    name: Annotated[Preset, field("The preset.")]
    confirm_within: ConfirmWithin = ""

    def apply(self, tx: Tx) -> FirewallChange:
        return _change(tx, service.get_firewall(tx, self.vm), PRESETS[self.name], self.confirm_within)


@action(
    "POST /v1/vms/{vm}/firewall/apply",
    cli="fw apply",
    permission="firewall.change",
    summary="Write the firewall rules of a VM again",
    audit="apply the firewall of VM {vm}",
    response=FirewallChange,
    status=202,
    levels=(2, 3),
    examples=("girginosvm fw apply web01 --end-connections",),
)
class ApplyFirewall(Command, frozen=True, kw_only=True):
    """Waits until the rules are in force, and sets their counters to 0. You do not need this command after `fw set`."""

    vm: VmRef
    end_connections: Annotated[
        bool, field("Also end all open connections of the VM, so that only the present rules decide.", since=2)
    ] = False

    def apply(self, tx: Tx) -> FirewallChange:
        firewall = service.get_firewall(tx, self.vm)
        service.store(tx, self.vm, firewall.policy, previous=firewall.previous, expires_at_ms=firewall.expires_at_ms)
        if self.end_connections:
            _end_connections(tx, firewall)
        return _start_operation(tx, firewall, firewall.expires_at_ms)


def _end_connections(tx: Tx, firewall: VmFirewall) -> None:
    """The node finds the connections of a VM by its addresses."""
    for nic in interfaces_of(tx, firewall.vm):
        if not nic.assigned:
            detail = phrase(
                "the connections of VM {vm_name} cannot be ended: network {network} does not assign its addresses",
                vm_name=firewall.vm_name,
                network=nic.network.name,
            )
            raise Conflict("firewall-unsupported", detail, hint=f"girginosvm vm reboot {firewall.vm_name}")
    tx.execute("INSERT OR REPLACE INTO connection_reset VALUES (?, ?)", (firewall.vm, firewall.revision + 1))


@action(
    "POST /v1/vms/{vm}/firewall/confirm",
    cli="fw confirm",
    permission="firewall.change",
    summary="Keep the firewall rules that were set with --confirm-within",
    audit="confirm the firewall of VM {vm}",
    response=dict[str, str],
    levels=(2,),
)
class ConfirmFirewall(Command, frozen=True, kw_only=True):
    """Test with a new connection first: the new rules do not affect connections that were already open."""

    vm: VmRef

    def apply(self, tx: Tx) -> dict[str, str]:
        firewall = service.get_firewall(tx, self.vm)
        if firewall.expires_at_ms <= tx.log_time_ms:
            detail = phrase(
                "VM {vm_name} has no rules to confirm: they were confirmed already, or have expired",
                vm_name=firewall.vm_name,
            )
            raise Conflict("nothing-to-confirm", detail, hint=f"girginosvm fw show {firewall.vm_name}")
        service.store(tx, self.vm, firewall.policy)
        tx.event("vm.firewall-confirmed", "vm", self.vm, event_text("vm.firewall-confirmed", name=firewall.vm_name))
        return {"vm": self.vm, "state": "confirmed"}


class FirewallReport(msgspec.Struct, frozen=True):
    """A revision is in force, unless there is a ``problem``."""

    vm: str
    revision: int
    problem: str = ""


@action(
    "POST /v1/firewalls/report",
    permission="firewall.report",
    summary="Report which firewalls are in force on a node",
    audit="report the firewalls of node {node}",
    response=dict[str, str],
    levels=(2,),
)
class ReportFirewalls(Command, frozen=True, kw_only=True):
    """Also records that rules have expired. The node does not wait for that, so they expire without a quorum too."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    firewalls: Annotated[tuple[FirewallReport, ...], field("The firewalls that have changed.", max_length=MAX_REPORTED)]
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "firewalls", self.sequence)
        for report in self.firewalls:
            vm, why = report.vm, report.problem
            firewall = find_vm_firewall(tx, vm)
            if firewall is None or firewall.node != self.node or not firewall.revision:
                continue
            tx.execute(
                "INSERT OR REPLACE INTO firewall_found VALUES (?, ?, ?, ?)", (vm, self.node, report.revision, why)
            )
            subject = operations.part_of(vm, "firewall")
            operations.finish(tx, subject, report.revision, code="firewall-failed" if why else "", problem=why)
            if why:
                tx.event(
                    "vm.firewall-failed", "vm", vm, event_text("vm.firewall-failed", name=firewall.vm_name, why=why)
                )
            if firewall.has_expired(tx.log_time_ms):
                service.store(tx, vm, firewall.confirmed_policy)
                tx.event("vm.firewall-expired", "vm", vm, event_text("vm.firewall-expired", name=firewall.vm_name))
        return {"node": self.node}
