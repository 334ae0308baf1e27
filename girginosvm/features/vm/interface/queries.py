"""The query that lists the addresses of a VM."""

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader


class VmAddress(msgspec.Struct, frozen=True):
    """An address or a /64 of a VM. ``interface``: the number of the one that has it."""

    address: str
    primary: bool
    interface: int
    network: str
    mac: str


class VmAddresses(msgspec.Struct, frozen=True):
    """All addresses of a VM."""

    items: list[VmAddress]


@action(
    "GET /v1/vms/{vm}/addresses",
    cli="vm address list",
    permission="vm.read",
    summary="List the addresses of a VM",
    response=VmAddresses,
)
class ListVmAddresses(Query, frozen=True, kw_only=True):
    """The primary and the secondary addresses of each interface."""

    etag_rows = (("vm_nic", "vm"), ("lease", "vm"), ("lease6", "vm"))
    vm: VmRef

    def fetch(self, reader: Reader) -> VmAddresses:
        nics = sorted(interfaces_of(reader, get_vm(reader, self.vm).id), key=lambda nic: nic.n)
        items = [
            VmAddress(text, text in nic.primary, nic.n, nic.network.name, nic.mac)
            for nic in nics
            for text in nic.assigned
        ]
        return VmAddresses(items)
