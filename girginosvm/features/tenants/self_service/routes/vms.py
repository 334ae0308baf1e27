"""The routes with which tenants look at their VMs, and switch them on and off."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.host.consoles import ConsoleKind
from girginosvm.core.tenant_actions import TenantAgentRequest, TenantCommand, TenantStreamingRequest, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.monitoring.metrics.requests import LoadHistory, RangeField
from girginosvm.features.tenants.self_service.allowed_commands import require_not_suspended
from girginosvm.features.tenants.self_service.pages import PageQuery
from girginosvm.features.tenants.self_service.responses import Traffic, VmDetail, Vms
from girginosvm.features.tenants.self_service.routes.common import OwnVm, vm_change
from girginosvm.features.tenants.self_service.vm_answers import ADDRESSES, describe_vms
from girginosvm.features.vm.pause.commands import HibernateVm, PauseVm, ResumeVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# CROSS JOIN makes SQLite begin with the customer's projects, however many VMs the others have.
_MATCHING: Final = f"""SELECT vm.id, vm.name FROM project p CROSS JOIN vm ON vm.project = p.name
  WHERE p.customer = ?1 AND (?2 = '' OR instr(vm.name, ?2) OR instr({ADDRESSES}, ?2))"""


class _Match(Record, frozen=True, kw_only=True):
    id: str


@tenant_action("GET /v1/vms", role=TenantRole.READER, summary="List VMs", response=Vms)
class ListOwnVms(PageQuery, frozen=True, kw_only=True):
    """The VMs in all projects of the customer."""

    search: Annotated[str, field("Part of a name or address.", max_length=100)] = ""

    def fetch(self, reader: Reader, tenant: Tenant) -> Vms:
        search = self.search.strip().replace("İ", "i").lower()
        rows, cursor = self.load(_Match, reader, _MATCHING, tenant.customer, search, order="name")
        return Vms(describe_vms(reader, tenant.customer, [row.id for row in rows]), cursor)


@tenant_action("GET /v1/vms/{vm}", role=TenantRole.READER, summary="Show a VM", response=VmDetail)
class ShowOwnVm(TenantAgentRequest, frozen=True, kw_only=True):
    """Its state, disks and interfaces, and what is being done to it."""

    vm: OwnVm


@vm_change("POST /v1/vms/{vm}/start", "Start a VM")
class StartOwnVm(TenantCommand, frozen=True, kw_only=True):
    """A paused or hibernated VM continues."""

    vm: OwnVm

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return StartVm(vm=self.vm)


@vm_change("POST /v1/vms/{vm}/stop", "Shut a VM down")
class StopOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The guest gets a shutdown request, which it may ignore."""

    vm: OwnVm
    force: Annotated[bool, field("Power the VM off at once. Data that is not written yet is lost.")] = False

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return StopVm(vm=self.vm, force=self.force)


@vm_change("POST /v1/vms/{vm}/reboot", "Reboot a VM")
class RebootOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The guest gets a reboot request, which it may ignore."""

    vm: OwnVm
    force: Annotated[bool, field("Reset the VM at once. Data that is not written yet is lost.")] = False

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RebootVm(vm=self.vm, force=self.force)


@vm_change("POST /v1/vms/{vm}/pause", "Pause a VM")
class PauseOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The guest's processors stop. The VM keeps its memory, and is billed as a running VM."""

    vm: OwnVm

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return PauseVm(vm=self.vm)


@vm_change("POST /v1/vms/{vm}/resume", "Let a paused VM continue")
class ResumeOwnVm(TenantCommand, frozen=True, kw_only=True):
    """Ends only a pause that a user has requested."""

    vm: OwnVm

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return ResumeVm(vm=self.vm)


@vm_change("POST /v1/vms/{vm}/hibernate", "Save the memory of a VM and stop it")
class HibernateOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The next start continues. Until then, the disks and the hardware of the VM cannot change."""

    vm: OwnVm
    discard_memory: Annotated[bool, field("Delete the saved memory of a hibernated VM. Its next start is a boot.")] = (
        False
    )

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return HibernateVm(vm=self.vm, discard_memory=self.discard_memory)


@tenant_action("GET /v1/vms/{vm}/console", role=TenantRole.MEMBER, summary="Open a console", status=101)
class OpenOwnConsole(TenantStreamingRequest, frozen=True, kw_only=True):
    """A WebSocket with the bytes of the console. An error is its last message, as text."""

    vm: OwnVm
    kind: Annotated[ConsoleKind, field("The screen, or the serial port.")] = "vnc"

    def check_again(self, reader: Reader) -> None:
        require_not_suspended(reader, self.vm)


@tenant_action("GET /v1/vms/{vm}/metrics", role=TenantRole.READER, summary="Show the past load", response=LoadHistory)
class ShowOwnLoad(TenantAgentRequest, frozen=True, kw_only=True):
    """Processor, memory, disk and network of a VM."""

    vm: OwnVm
    range: RangeField = "hour"


@tenant_action("GET /v1/vms/{vm}/traffic", role=TenantRole.READER, summary="Show the traffic", response=Traffic)
class ShowOwnTraffic(TenantAgentRequest, frozen=True, kw_only=True):
    """The bytes that a VM has received and sent in this month. They are counted every 15 minutes."""

    vm: OwnVm


ACTIONS: Final = (
    ListOwnVms,
    ShowOwnVm,
    StartOwnVm,
    StopOwnVm,
    RebootOwnVm,
    PauseOwnVm,
    ResumeOwnVm,
    HibernateOwnVm,
    OpenOwnConsole,
    ShowOwnLoad,
    ShowOwnTraffic,
)
