"""The commands that let the guest of a VM, such as a billing or monitoring system, reach the API of the nodes."""

import msgspec

from girginosvm.core.action import Command, ListQuery, action
from girginosvm.core.fields import VmRef
from girginosvm.core.texts.messages import event_text
from girginosvm.features.network.firewall import service
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class ApiAccess(msgspec.Struct, frozen=True):
    """Whether the guest of a VM can connect to the panel and API of the nodes."""

    vm: str
    api_access: bool


class ApiVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM whose guest can connect to the panel and API of the nodes."""

    name: str
    project: str
    id: str


class ApiVms(msgspec.Struct, frozen=True):
    """A page of VMs that have access to the API."""

    items: list[ApiVm]
    next: str
    applied_index: int


@action(
    "GET /v1/api-access",
    cli="fw api list",
    permission="firewall.read",
    summary="List the VMs whose guests can reach the API",
    response=ApiVms,
)
class ListApiAccess(ListQuery, frozen=True, kw_only=True):
    """For all other guests, the ports of the panel and API are closed."""

    def fetch(self, reader: Reader) -> ApiVms:
        sql = "SELECT vm.id, vm.created_index, name, project FROM api_access CROSS JOIN vm ON vm.id = api_access.vm"
        rows, cursor = fetch_page(reader, sql, {name: name for name in ApiVm.__struct_fields__}, self)
        return ApiVms(msgspec.convert(rows, list[ApiVm]), cursor, reader.applied_index)


@action(
    "POST /v1/vms/{vm}/api-access",
    cli="fw api allow",
    permission="firewall.expose",
    summary="Let the guest of a VM reach the API of all nodes",
    audit="allow API access for VM {vm}",
    response=ApiAccess,
    levels=(3,),
    examples=("girginosvm fw set --allow-api billing01",),
)
class AllowApiAccess(Command, frozen=True, kw_only=True):
    """The guest can then connect to the ports of the panel and API, and needs a token like any other client. The
    ports between nodes stay closed."""

    vm: VmRef

    def apply(self, tx: Tx) -> ApiAccess:
        name = service.get_firewall(tx, self.vm).vm_name
        if not service.has_api_access(tx, self.vm):
            tx.insert("api_access", vm=self.vm)
            tx.event("vm.api-allowed", "vm", self.vm, event_text("vm.api-allowed", name=name))
        return ApiAccess(name, api_access=True)


@action(
    "DELETE /v1/vms/{vm}/api-access",
    cli="fw api deny",
    permission="firewall.expose",
    summary="Close the API for the guest of a VM again",
    audit="deny API access for VM {vm}",
    response=ApiAccess,
    levels=(3,),
)
class DenyApiAccess(Command, frozen=True, kw_only=True):
    """Open connections stay open: revoke the guest's token as well."""

    vm: VmRef

    def apply(self, tx: Tx) -> ApiAccess:
        name = service.get_firewall(tx, self.vm).vm_name
        if tx.execute("DELETE FROM api_access WHERE vm = ?", (self.vm,)):
            tx.event("vm.api-denied", "vm", self.vm, event_text("vm.api-denied", name=name))
        return ApiAccess(name, api_access=False)


def store_saved(tx: Tx, vm: str, _: object) -> None:
    """Let a restored VM reach the API, as its original could."""
    tx.execute("INSERT OR IGNORE INTO api_access VALUES (?)", (vm,))
