"""The check in ``apply``. These commands get into the log without a route, as after a race or a fault of one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.errors import Forbidden, Problem
from girginosvm.features.access.customer.commands import ChangeCustomer
from girginosvm.features.access.ssh_key.commands import RemoveSshKey, RenameSshKey, SaveSshKey
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup, RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.network.vpc import CreateVpc, RemoveVpc
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service import allowed_commands
from girginosvm.features.tenants.self_service.offer_commands import RemoveOffers
from girginosvm.features.tenants.suspension.commands import SuspendCustomer, SuspendVm
from girginosvm.features.tenants.tenant.user_commands import RecordSignInLink, RecordTenant, RemoveTenant
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import GrowDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.pause.commands import HibernateVm, PauseVm, ResumeVm
from girginosvm.features.vm.repair.access import AddSshKeys, SetGuestPassword
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from tests.support.feature_engine import NODE
from tests.support.self_service import SSH_KEY, Hosting


def commands_about(hosting: Hosting, names: dict[str, str]) -> dict[type[Command], Command]:
    """Return one of each command that tenants have, about the objects of one customer."""
    vm, vpc, snapshot, backup = (names[kind] for kind in ("vm-id", "vpc-id", "snapshot-id", "backup"))
    choices = {"plan": names["plan"], "image": names["image-id"], "network": names["network-id"]}
    commands = (
        StartVm(vm=vm),
        StopVm(vm=vm),
        RebootVm(vm=vm),
        RebuildVm(vm=vm, purge=True, confirm=True),
        SetGuestPassword(vm=vm, password="secret"),
        AddSshKeys(vm=vm, keys=SSH_KEY),
        ChangeVm(vm=vm, plan=names["plan"]),
        CreateVm(name="new", project=names["project"], pool=hosting.id("pool", "default"), **choices),
        GrowDisk(vm=vm, size_gb=2),
        DestroyVm(vm=vm, purge=True, force=True),
        CreateSnapshot(vm=vm),
        RevertSnapshot(vm=vm, snapshot=snapshot),
        DeleteSnapshot(vm=vm, snapshot=snapshot),
        RunVmBackup(vm=vm, destination=hosting.destination),
        RestoreBackup(backup=backup, name="copy"),
        RemoveVmBackup(backup=backup),
        SetFirewall(vm=vm, rules=()),
        SetReverseName(vm=vm, name="mail.example.com"),
        CreateVpc(name="new", cidr="10.0.0.0/24", project=names["project"]),
        RemoveVpc(vpc=vpc),
        AddInterface(vm=vm, network=vpc),
        RemoveInterface(vm=vm, number=0),
    )
    return {type(command): command for command in commands}


@pytest.fixture
def code_for(hosting: Hosting) -> Callable[[Command], str]:
    """Applies a command as ada, and returns the code of its error, or an empty string."""

    def apply(command: Command) -> str:
        try:
            hosting.run(command, actor=hosting.actor_of(hosting.ada, hosting.acme))
        except Problem as problem:
            return problem.code
        return ""

    return apply


def later_commands_about(names: dict[str, str]) -> dict[type[Command], Command]:
    """Return one of each command that tenants have from level 4 on."""
    customer, forward, key = (names[f"{kind}-id"] for kind in ("customer", "forward", "key"))
    commands = (
        AddForward(vm=names["vm-id"], port=10500),
        ChangeForward(forward=forward, vm_port=22),
        RemoveForward(forward=forward),
        SaveSshKey(customer=customer, name="new", public_key=SSH_KEY, fingerprint="SHA256:b"),
        RenameSshKey(customer=customer, key=key, name="new"),
        RemoveSshKey(customer=customer, key=key),
        *(kind(vm=names["vm-id"]) for kind in (PauseVm, ResumeVm, HibernateVm)),
    )
    return {type(command): command for command in commands}


async def test_forwards_and_keys_of_another_customer_are_refused(new_hosting: Hosting) -> None:
    hosting = new_hosting
    hosting.add_forwards_and_keys()
    own, foreign = later_commands_about(hosting.own), later_commands_about(hosting.foreign)
    mixed = (
        replace(foreign[RemoveSshKey], customer=hosting.acme),
        replace(own[ChangeForward], vm=hosting.foreign["vm-id"]),
    )
    actor = hosting.actor_of(hosting.ada, hosting.acme)
    codes = [hosting.refusal(command, actor=actor) for command in (*foreign.values(), *mixed)]
    assert codes == [
        "vm-missing",
        *["forward-missing"] * 2,
        *["ssh-key-missing"] * 3,
        *["vm-missing"] * 3,
        "ssh-key-missing",
        "provider-only",
    ]


async def test_every_allowed_command_is_refused_for_the_objects_of_another_customer(hosting, code_for) -> None:
    commands = commands_about(hosting, hosting.foreign)
    assert {*commands, *later_commands_about(defaultdict(str))} == allowed_commands.RULES.keys()
    expected = {CreateVm: "project", CreateVpc: "project", RemoveVpc: "vpc"}
    expected |= {RestoreBackup: "backup", RemoveVmBackup: "backup"}
    for kind, command in commands.items():
        assert code_for(command) == f"{expected.get(kind, 'vm')}-missing", kind


async def test_own_vm_cannot_be_combined_with_what_is_not_offered(hosting, code_for) -> None:
    own, foreign = commands_about(hosting, hosting.own), hosting.foreign
    for kind, change, code in [
        (CreateVm, {"plan": foreign["plan"]}, "plan-missing"),
        (CreateVm, {"plan": ""}, "plan-missing"),
        (CreateVm, {"image": foreign["image-id"]}, "image-missing"),
        (CreateVm, {"network": foreign["network-id"]}, "network-missing"),
        (CreateVm, {"network": foreign["vpc-id"]}, "network-missing"),
        (RebuildVm, {"image": foreign["image-id"]}, "image-missing"),
        (ChangeVm, {"plan": foreign["plan"]}, "plan-missing"),
        (ChangeVm, {"plan": ""}, "plan-missing"),
        (ChangeVm, {"iso": foreign["iso-id"]}, "image-missing"),
        (AddInterface, {"network": foreign["vpc-id"]}, "vpc-missing"),
        (AddInterface, {"network": hosting.own["network-id"]}, "vpc-missing"),
        (RemoveInterface, {}, "vpc-missing"),
        (RevertSnapshot, {"snapshot": foreign["snapshot-id"]}, "snapshot-missing"),
        (DeleteSnapshot, {"snapshot": foreign["snapshot-id"]}, "snapshot-missing"),
    ]:
        assert code_for(replace(own[kind], **change)) == code, (kind, change)


async def test_options_of_operators_are_refused(hosting, code_for) -> None:
    own = commands_about(hosting, hosting.own)
    for kind, change in [
        (CreateVm, {"node": NODE}),
        (CreateVm, {"disk_gb": 100}),
        (ChangeVm, {"project": "beta"}),
        (ChangeVm, {"vcpu": 8}),
        (GrowDisk, {"size_gb": 3}),
        (SetFirewall, {"groups": ()}),
        (RestoreBackup, {"networks": ("acme-network=beta-network",)}),
        (RunVmBackup, {"destination": ""}),
    ]:
        assert code_for(replace(own[kind], **change)) == "provider-only", (kind, change)


async def test_all_other_commands_are_refused(hosting, code_for) -> None:
    assert code_for(ChangeCustomer(customer=hosting.acme, self_service=True)) == "provider-only"
    assert code_for(ProtectVmBackup(backup=hosting.own["backup"])) == "provider-only"
    assert code_for(RecordSignInLink(customer=hosting.beta, secret_hash="a" * 64)) == "provider-only"
    assert code_for(RecordTenant(customer=hosting.beta, email="a@example.org", role="owner")) == "customer-missing"
    assert code_for(RemoveTenant(customer=hosting.beta, user=hosting.bob.user)) == "customer-missing"


def test_commands_that_check_their_tenant_themselves_name_the_customer() -> None:
    kinds = [kind for kind in REGISTRY.commands.values() if allowed_commands.checks_its_tenant(kind)]
    assert RecordTenant in kinds
    assert [kind for kind in kinds if "customer" not in kind.__struct_fields__] == []


async def test_suspended_customer_changes_nothing(hosting, code_for) -> None:
    hosting.run(SuspendCustomer(customer=hosting.acme))
    for kind, command in commands_about(hosting, hosting.own).items():
        assert code_for(command) == "portal-read-only", kind


async def test_suspended_vm_and_its_backups_stay_as_they_are(hosting, code_for) -> None:
    hosting.run(SuspendVm(vm=hosting.vm))
    for kind, command in commands_about(hosting, hosting.own).items():
        assert code_for(command) == ("" if kind in (CreateVm, CreateVpc, RemoveVpc) else "vm-suspended"), kind
    socket = await hosting.ada.connect("/v1/vms/acme-vm/console")
    assert (await socket.receive_json())["code"] == "vm-suspended"
    await socket.close()


async def test_vm_that_goes_to_another_customer_after_the_route_is_not_changed(hosting, monkeypatch) -> None:
    append = hosting.engine.append

    def move_first(data: bytes) -> bytes:
        hosting.run(ChangeVm(vm=hosting.vm, project="beta"))
        return append(data)

    monkeypatch.setattr(hosting.engine, "append", move_first)
    assert (await hosting.ada.send("POST", "/v1/vms/acme-vm/stop", {})).code == "vm-missing"
    assert (hosting.row(hosting.vm)["project"], hosting.row(hosting.vm)["power"]) == ("beta", "on")


async def test_without_self_service_vms_are_only_operated(hosting, code_for) -> None:
    hosting.run(ChangeCustomer(customer=hosting.acme, self_service=False))
    own = commands_about(hosting, hosting.own)
    for kind in (CreateVm, ChangeVm, GrowDisk, DestroyVm, RestoreBackup):
        assert code_for(own[kind]) == "provider-only", kind
    assert code_for(RestoreBackup(backup=hosting.own["backup"], replace=True, purge=True)) == ""


async def test_backup_gives_no_new_vm_in_a_network_that_is_not_offered(hosting, code_for) -> None:
    hosting.run(RemoveOffers(customer=hosting.acme, networks=(hosting.own["network-id"],)))
    assert code_for(RestoreBackup(backup=hosting.own["backup"], name="copy")) == "provider-only"


async def test_backup_does_not_replace_a_vm_that_has_gone_to_another_customer(hosting, code_for) -> None:
    hosting.run(ChangeVm(vm=hosting.vm, project="beta"))
    assert code_for(RestoreBackup(backup=hosting.own["backup"], replace=True, purge=True)).endswith("-missing")


async def test_protected_backup_is_not_deleted(hosting, code_for) -> None:
    hosting.run(ProtectVmBackup(backup=hosting.own["backup"]))
    assert [backup["deletable"] for backup in (await hosting.get("/v1/backups"))["items"]] == [False]
    assert code_for(RemoveVmBackup(backup=hosting.own["backup"])) == "provider-only"


async def test_backups_and_vpcs_are_limited_without_a_quota(hosting, code_for) -> None:
    for _ in range(9):
        hosting.back_up(hosting.vm)
    assert code_for(RunVmBackup(vm=hosting.vm, destination=hosting.destination)) == "quota-exceeded"
    codes = [code_for(CreateVpc(name=f"vpc{number}", cidr="10.0.0.0/24", project="acme")) for number in range(20)]
    assert codes == [""] * 19 + ["quota-exceeded"]


async def test_neither_tenant_nor_billing_system_ends_a_protection_against_deletion(hosting, code_for) -> None:
    hosting.run(ChangeVm(vm=hosting.vm, delete_protection=True))
    end = ChangeVm(vm=hosting.vm, delete_protection=False)
    assert code_for(end)
    assert (await hosting.ada.send("DELETE", "/v1/vms/acme-vm", {})).code == "vm-delete-protected"
    with pytest.raises(Forbidden, match="cannot remove the protection"):
        hosting.engine.run(end, actor=Actor("token", "t", "shop", Role.BILLING))
