"""Decides, when a tenant's command is applied, whether the tenant may run it.

The route has resolved all names within the customer. But owners, offers and suspensions can change until the command is
in the log, and a route can be wrong. So this is the check that counts. What neither tenants nor teams may do is in
``confinement/guard.py``, which runs afterwards.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec

from girginosvm.core.access import TENANT_KIND
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Forbidden, Invalid, NotFound, ResourceExhausted, field_error
from girginosvm.core.parsing.units import GIB
from girginosvm.core.tenants import customer_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import Customer
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.ssh_key.commands import RemoveSshKey, RenameSshKey, SaveSshKey
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.rules import invalid, named_groups
from girginosvm.features.network.firewall.service import get_firewall
from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.network.vpc import CreateVpc, RemoveVpc
from girginosvm.features.tenants.port_offer import tenant_checks as forwards
from girginosvm.features.tenants.self_service import limits, ownership, sold
from girginosvm.features.tenants.self_service.errors import provider_only
from girginosvm.features.tenants.self_service.offer_service import OfferKind, is_offered, offers_gateways
from girginosvm.features.tenants.tenant.credentials import read_only_error
from girginosvm.features.tenants.tenant.second_factor_commands import CountTenantCode
from girginosvm.features.tenants.tenant.session_commands import OpenTenantSession
from girginosvm.features.tenants.tenant.user_commands import RecordSignInLink
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import GrowDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.order.service import extras_of
from girginosvm.features.vm.pause.commands import HibernateVm, PauseVm, ResumeVm
from girginosvm.features.vm.repair.access import AddSshKeys, SetGuestPassword
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.snapshot.service import snapshots_of
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.records import disks_of, nics_of
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class _Rule(NamedTuple):
    """The fields of a command that a tenant may set, and a further check. A field ``vm`` is always checked.

    ``later_fields`` are allowed from feature level 4 on: nodes of release 0.3.0 refuse them in the same log entry.
    """

    fields: str
    check: Callable[[Tx, Customer, Any], None] | None = None
    later_fields: str = ""
    level_5_fields: str = ""


def check(tx: Tx, command: Command) -> None:
    """Raise the reason for which a tenant may not run this command. Commands of other actors pass."""
    if tx.actor.kind != TENANT_KIND or checks_its_tenant(type(command)):
        return
    rule = RULES.get(type(command))
    if rule is None or not _given_fields(command) <= {*rule.fields.split(), *_later_fields(tx, rule)}:
        raise provider_only()
    customer = get_customer(tx, customer_of(tx.actor))
    if customer.is_suspended:
        raise read_only_error()
    if (vm := getattr(command, "vm", None)) is not None:
        _require_changeable_vm(tx, customer, vm)
    if rule.check:
        rule.check(tx, customer, command)


@since(level=4, before=lambda tx, rule: list[str]())
def _later_fields(tx: Tx, rule: _Rule) -> list[str]:
    return [*rule.later_fields.split(), *_level_5_fields(tx, rule)]


@since(level=5, before=lambda tx, rule: list[str]())
def _level_5_fields(tx: Tx, rule: _Rule) -> list[str]:
    return rule.level_5_fields.split()


def checks_its_tenant(kind: type[Command]) -> bool:
    """Return whether a command is about users, sessions or tokens, and refuses other customers' tenants by itself."""
    is_before_sign_in = kind in (RecordSignInLink, OpenTenantSession, CountTenantCode)
    return kind.action.permission.startswith("tenant.") and not is_before_sign_in


def require_not_suspended(db: Database, vm: str) -> None:
    """Raise Conflict ``vm-suspended`` if the provider keeps a VM off."""
    if is_suspended(db, vm):
        raise Conflict("vm-suspended", phrase("the VM is suspended; contact your provider"))


@since(level=5, before=require_not_suspended)
def _check_suspension(tx: Tx, vm: str) -> None:
    """Leave suspended VMs to the guard of all confined users."""


def _given_fields(command: Command) -> set[str]:
    return {each.name for each in msgspec.structs.fields(command) if getattr(command, each.name) != each.default}


def _missing(resource: str, value: str) -> NotFound:
    return NotFound(f"{resource}-missing", phrase("{resource} {value} does not exist", resource=resource, value=value))


def _require_changeable_vm(tx: Tx, customer: Customer, vm: str) -> None:
    """Tenants see neither deletions nor migrations that wait for a node, so they change nothing meanwhile."""
    if not ownership.owns_vm(tx, customer.id, vm):
        raise _missing("vm", vm)
    _check_suspension(tx, vm)
    require_not_migrating(tx, get_vm(tx, vm, allow_deleting=False))


def _require_self_service(tx: Tx, customer: Customer, command: Command) -> None:
    if not customer.self_service:
        raise Forbidden("provider-only", phrase("VMs are created, resized and deleted by your provider"))
    if ownership.is_sold_by_provider(tx, getattr(command, "vm", "")):
        raise Forbidden("provider-only", phrase("this VM was ordered from your provider, who resizes and deletes it"))


def _require_offer(tx: Tx, customer: Customer, kind: OfferKind, object_id: str) -> None:
    if not is_offered(tx, kind, object_id, customer.id):
        raise _missing(kind, object_id)


def _require_project(tx: Tx, customer: Customer, project: str) -> None:
    if not ownership.owns_project(tx, customer.id, project):
        raise _missing("project", project)


def _require_vpc(tx: Tx, customer: Customer, network: str) -> None:
    if all(vpc.id != network for vpc in ownership.vpcs_of(tx, customer.id)):
        raise _missing("vpc", network)


def _get_backup(tx: Tx, customer: Customer, backup: str) -> StoredBackup:
    row = find_backup(tx, backup)
    if row is None or not ownership.owns_project(tx, customer.id, row.project):
        raise _missing("backup", backup)
    if ownership.owns_vm(tx, customer.id, row.vm):
        _check_suspension(tx, row.vm)
    return row


def _check_creation(tx: Tx, customer: Customer, command: CreateVm) -> None:
    _require_self_service(tx, customer, command)
    _require_project(tx, customer, command.project)
    _require_offer(tx, customer, "plan", command.plan)
    sold.require_location_of_plan(tx, command)
    _require_offer(tx, customer, "image", command.image)
    if all(network.id != command.network for network in ownership.usable_networks(tx, customer.id)):
        raise _missing("network", command.network)


def _check_rebuild(tx: Tx, customer: Customer, command: RebuildVm) -> None:
    if command.image:
        _require_offer(tx, customer, "image", command.image)
    if len(disks_of(tx, command.vm)) > 1:
        _require_no_hidden_snapshots(tx, command.vm)


def _require_no_hidden_snapshots(tx: Tx, vm: str) -> None:
    """The usual error would ask the tenant to delete snapshots that it cannot see."""
    if len(snapshots_of(tx, vm)) > len(ownership.own_snapshots(tx, vm)):
        raise provider_only()


def _check_snapshot(tx: Tx, customer: Customer, command: RevertSnapshot | DeleteSnapshot) -> None:
    ownership.get_own_snapshot(tx, command.vm, command.snapshot)


def _prepare_new_snapshot(tx: Tx, customer: Customer, command: CreateSnapshot) -> None:
    sold.require_room_for_snapshot(tx, command.vm)
    ownership.free_snapshot_name(tx, command.vm, command.name)


def _check_change(tx: Tx, customer: Customer, command: ChangeVm) -> None:
    if command.iso:
        _require_offer(tx, customer, "image", command.iso)
    if command.plan is not None:
        _require_self_service(tx, customer, command)
        _require_offer(tx, customer, "plan", command.plan)
        sold.require_fitting_plan(tx, command.vm, command.plan)
        # Otherwise a customer could enlarge the disk with a large plan, and then pay for a small one.
        plan_bytes = get_plan(tx, command.plan).disk_gb * GIB
        extra_bytes = extras_of(tx, command.vm).disk_gb * GIB
        if any(0 < plan_bytes < disk.size_bytes - extra_bytes for disk in disks_of(tx, command.vm)[:1]):
            detail = phrase("the disk of the VM is larger than that of this plan, and cannot be made smaller")
            raise Invalid("body-invalid", detail, errors=(field_error("/plan", detail),))


def _check_growth(tx: Tx, customer: Customer, command: GrowDisk) -> None:
    _require_self_service(tx, customer, command)
    if command.size_gb > limits.plan_disk_gb(tx, command.vm):
        raise provider_only()


def _check_firewall(tx: Tx, customer: Customer, command: SetFirewall) -> None:
    """A rule with a security group would let a tenant test which groups exist, and which VMs are in them."""
    present = get_firewall(tx, command.vm).policy_at(tx.log_time_ms).rules
    before, after = ([rule for rule in rules if named_groups([rule])] for rules in (present, command.rules or ()))
    if after != before:
        raise invalid("/rules", phrase("only your provider can use security groups"))


def _check_backup(tx: Tx, customer: Customer, command: RunVmBackup) -> None:
    if not is_offered(tx, "destination", command.destination, customer.id):
        raise Forbidden("provider-only", phrase("your provider offers no backups on request"))
    sold.require_room_for_backup(tx, command.vm)


def _check_backup_removal(tx: Tx, customer: Customer, command: RemoveVmBackup) -> None:
    backup = _get_backup(tx, customer, command.backup)
    if backup.policy or backup.protected:
        raise provider_only()


def _check_restore(tx: Tx, customer: Customer, command: RestoreBackup) -> None:
    backup = _get_backup(tx, customer, command.backup)
    if command.replace:
        _require_changeable_vm(tx, customer, backup.vm)
    else:
        _require_self_service(tx, customer, command)
        usable = {network.name for network in ownership.usable_networks(tx, customer.id)}
        if any(nic.network not in usable for nic in backup.spec.nics):
            detail = phrase("a network of this backup no longer exists, or is not offered to you; ask your provider")
            raise Forbidden("provider-only", detail)


def _check_new_vpc(tx: Tx, customer: Customer, command: CreateVpc) -> None:
    _require_project(tx, customer, command.project)
    if not (command.isolated or offers_gateways(tx, customer.id)):
        raise Forbidden(
            "provider-only", phrase("your provider offers only VPCs without internet; create an isolated one")
        )
    limit = limits.vpc_limit(tx, customer.id)
    if len(ownership.vpcs_of(tx, customer.id)) >= limit:
        raise ResourceExhausted("quota-exceeded", phrase("you can have {limit} VPCs; delete one first", limit=limit))


def _check_interface_removal(tx: Tx, customer: Customer, command: RemoveInterface) -> None:
    nics = {nic.n: nic.network for nic in nics_of(tx, command.vm)}
    _require_vpc(tx, customer, nics.get(command.number, ""))
    forwards.require_no_forward_of_provider(tx, command.vm, command.number)


def _require_own_key(tx: Tx, customer: Customer, command: SaveSshKey | RenameSshKey | RemoveSshKey) -> None:
    if command.customer != customer.id:
        raise NotFound("ssh-key-missing", phrase("there is no such SSH key"))


RULES: Final[dict[type[Command], _Rule]] = {
    StartVm: _Rule("vm"),
    StopVm: _Rule("vm force"),
    RebootVm: _Rule("vm force"),
    PauseVm: _Rule("vm"),
    ResumeVm: _Rule("vm"),
    HibernateVm: _Rule("vm discard_memory"),
    RebuildVm: _Rule("vm image purge confirm ssh_keys", _check_rebuild, later_fields="password"),
    SetGuestPassword: _Rule("vm password user"),
    AddSshKeys: _Rule("vm keys user"),
    ChangeVm: _Rule("vm plan iso boot", _check_change, later_fields="name"),
    CreateVm: _Rule(
        "name project plan image network pool location ssh_keys user_data",
        _check_creation,
        later_fields="password",
        level_5_fields="firewall protect",
    ),
    GrowDisk: _Rule("vm size_gb", _check_growth),
    DestroyVm: _Rule("vm purge force", _require_self_service),
    CreateSnapshot: _Rule("vm name note", _prepare_new_snapshot),
    RevertSnapshot: _Rule("vm snapshot memory", _check_snapshot),
    DeleteSnapshot: _Rule("vm snapshot", _check_snapshot),
    RunVmBackup: _Rule("vm destination", _check_backup),
    RestoreBackup: _Rule("backup name replace purge start", _check_restore),
    RemoveVmBackup: _Rule("backup", _check_backup_removal),
    SetFirewall: _Rule("vm rules default_in default_out revision", _check_firewall),
    SetReverseName: _Rule("vm address name"),
    CreateVpc: _Rule("name cidr project isolated", _check_new_vpc),
    RemoveVpc: _Rule("vpc", lambda tx, customer, command: _require_vpc(tx, customer, command.vpc)),
    AddInterface: _Rule("vm network", lambda tx, customer, command: _require_vpc(tx, customer, command.network)),
    RemoveInterface: _Rule("vm number", _check_interface_removal),
    AddForward: _Rule("", forwards.check_new_forward, later_fields="vm port vm_port count protocol nic"),
    ChangeForward: _Rule("", forwards.check_change, later_fields="forward port vm_port count protocol nic"),
    RemoveForward: _Rule("", forwards.check_removal, later_fields="forward"),
    SaveSshKey: _Rule("customer name public_key fingerprint", _require_own_key),
    RenameSshKey: _Rule("customer key name", _require_own_key),
    RemoveSshKey: _Rule("customer key", _require_own_key),
}
