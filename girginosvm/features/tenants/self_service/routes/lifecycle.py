"""The routes with which customers that have self-service create, resize and delete VMs."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, NotFound
from girginosvm.core.fields import Name, field
from girginosvm.core.parsing.units import GIB
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_summary.backups import BackupSubject, schedule_of, selecting_policies
from girginosvm.features.network.network.records import Network
from girginosvm.features.tenants.self_service import limits, ownership, request_cost, responses
from girginosvm.features.tenants.self_service.routes.common import OwnProject, OwnVm, first_project, vm_change
from girginosvm.features.tenants.self_service.routes.guest import FirstPassword
from girginosvm.features.tenants.self_service.routes.networks import require_same_project
from girginosvm.features.tenants.self_service.routes.ssh_keys import SavedKeys, SshKeys, chosen_keys
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import GrowDisk
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_Network = Annotated[str, field("An offered network, or a VPC; empty: the default.", resource="network", max_length=63)]
_Plan = Annotated[str, field("An offered plan.", resource="plan", min_length=1, max_length=63)]


@vm_change("POST /v1/vms", "Create a VM")
class CreateOwnVm(TenantCommand, frozen=True, kw_only=True):
    """It has to fit into the quota, and starts at once."""

    name: Annotated[Name, field("Name of the VM, and host name of the guest.")]
    plan: _Plan
    image: Annotated[str, field("An offered image.", resource="image", min_length=1, max_length=63)]
    network: _Network = ""
    location: Annotated[str, field("One of the plan's locations; empty: any of them.", max_length=40)] = ""
    project: OwnProject = ""
    firewall: Annotated[
        Literal["auto", "open", "web", "db", "ssh-only", "locked"],
        field("Preset of the firewall, which decides about incoming connections; auto: the default."),
    ] = "auto"
    ssh_keys: SshKeys = ""
    saved_keys: SavedKeys = ()
    password: FirstPassword = ""
    user_data: Annotated[str, field("cloud-init user-data.", max_length=64 * 1024, sensitive=True)] = ""

    def extra_cost(self) -> int:
        return request_cost.user_data_cost(self.user_data)

    def hashes_password(self) -> bool:
        return bool(self.password)

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        request_cost.require_self_service(reader, tenant.customer)
        network, project = _network_and_project(reader, tenant, self)
        return CreateVm(
            name=self.name,
            project=project,
            plan=self.plan,
            location=self.location,
            image=self.image,
            network=network.id,
            ssh_keys=chosen_keys(reader, tenant, self.saved_keys, self.ssh_keys),
            password=self.password,
            user_data=self.user_data,
            firewall=self.firewall,
        )


@tenant_action(
    "GET /v1/vm-defaults", role=TenantRole.READER, summary="Show what a new VM gets", response=responses.NewVm
)
class ShowOwnVmDefaults(TenantQuery, frozen=True, kw_only=True):
    """Use the same values as for creating the VM."""

    plan: Annotated[str, field("An offered plan.", resource="plan", max_length=63)] = ""
    network: _Network = ""
    project: OwnProject = ""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.NewVm:
        network, project = _network_and_project(reader, tenant, self)
        defaults = Defaults(reader, project, self.plan, customer=tenant.customer)
        return responses.NewVm(
            network=ownership.shown_name(network, tenant.customer),
            firewall=defaults.firewall(network.id).value,
            can_choose_firewall=_can_choose_firewall(reader),
            protect=defaults.protection().value == "on",
            backup_schedule=schedule_of(selecting_policies(reader, BackupSubject(project, plan=self.plan))),
        )


@since(level=5, before=lambda reader: False)
def _can_choose_firewall(reader: Reader) -> bool:
    return True


def _network_and_project(
    reader: Reader, tenant: Tenant, request: CreateOwnVm | ShowOwnVmDefaults
) -> tuple[Network, str]:
    """Without a default, the network is the first one of any of the customer's projects."""
    project = request.project or first_project(reader, tenant.customer)
    default = Defaults(reader, project, request.plan, customer=tenant.customer).choose("network")
    chosen = request.network or ("" if default.source == "only-one" else default.value)
    network = next(
        (each for each in ownership.usable_networks(reader, tenant.customer) if chosen in ("", each.id)), None
    )
    if network is None:
        raise NotFound("network-missing", phrase("there is no such network"))
    project = request.project or network.project or project
    require_same_project(network, project, "/network")
    return network, project


@vm_change("POST /v1/vms/{vm}/resize", "Give a VM another plan")
class ResizeOwnVm(TenantCommand, frozen=True, kw_only=True):
    """A running guest grows at once if it can, and otherwise needs a reboot. The disk keeps its size."""

    vm: OwnVm
    plan: _Plan

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return ChangeVm(vm=self.vm, plan=self.plan)


@vm_change("POST /v1/vms/{vm}/grow-disk", "Enlarge the first disk to the size of the plan")
class GrowOwnDisk(TenantCommand, frozen=True, kw_only=True):
    """The VM cannot return to a plan with a smaller disk afterwards."""

    vm: OwnVm

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        size_gb = limits.plan_disk_gb(reader, self.vm)
        if all(size_gb * GIB <= disk.size_bytes for disk in disks_of(reader, self.vm)[:1]):
            raise Invalid("body-invalid", phrase("the disk is already as large as the plan allows"))
        return GrowDisk(vm=self.vm, size_gb=size_gb)


@vm_change("DELETE /v1/vms/{vm}", "Delete a VM", destructive=True)
class DeleteOwnVm(TenantCommand, frozen=True, kw_only=True):
    """It is powered off, and deleted with its disks and snapshots. Its backups stay."""

    vm: OwnVm

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return DestroyVm(vm=self.vm, purge=True, force=True)


ACTIONS: Final = (CreateOwnVm, ShowOwnVmDefaults, ResizeOwnVm, GrowOwnDisk, DeleteOwnVm)
