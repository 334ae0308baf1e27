"""The command that sets or deletes a reverse DNS name."""

import ipaddress
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.networks import parse_address
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam import reverse_dns_service
from girginosvm.features.shared.vm_view import get_vm_state
from girginosvm.state.tx import Tx

MAX_NAMES: Final = 100  # of one VM; an IPv6 network has room for any number


def invalid(pointer: str, detail: Message | str) -> Invalid:
    """Return the error for a wrong address or name."""
    return Invalid("reverse-name-invalid", detail, errors=(field_error(pointer, detail),))


@action(
    "POST /v1/vms/{vm}/reverse-names",
    cli="rdns set",
    permission="rdns.change",
    summary="Set or delete the reverse DNS name of an address",
    audit="set a reverse DNS name of VM {vm}",
    response=dict[str, str],
    levels=(3,),
    examples=("girginosvm net rdns set web01 --address 203.0.113.10 --name mail.example.com",),
)
class SetReverseName(Command, frozen=True, kw_only=True):
    """girginosvm runs no name server: `net rdns list --zone-file` prints the records for yours."""

    vm: VmRef
    address: Annotated[str, field("A public address of the VM; empty: its only IPv4 address.", max_length=64)] = ""
    name: Annotated[str, field('The host name; "": delete it.', max_length=300)]

    def apply(self, tx: Tx) -> dict[str, str]:
        vm = get_vm_state(tx, self.vm, allow_deleting=False)
        address, lease = self._find_address(reverse_dns_service.public_leases(tx, self.vm), vm.name)
        sql = f"DELETE FROM reverse_name WHERE vm = ? AND (address = ? OR NOT {reverse_dns_service.IS_CURRENT})"
        tx.execute(sql, (self.vm, address))
        if self.name:
            tx.insert("reverse_name", vm=self.vm, address=address, created_index=tx.index, lease=lease, name=self.name)
            text = event_text("vm.reverse-name-set", name=vm.name, address=address, host=self.name)
        else:
            text = event_text("vm.reverse-name-set.deleted", name=vm.name, address=address)
        if tx.value("SELECT count(*) FROM reverse_name WHERE vm = ?", (self.vm,)) > MAX_NAMES:
            raise invalid("/address", phrase("a VM can have at most {limit} reverse DNS names", limit=MAX_NAMES))
        tx.event("vm.reverse-name-set", "vm", self.vm, text)
        return {"vm": self.vm, "address": address, "name": self.name}

    def _find_address(self, leases: list[str], vm_name: str) -> tuple[str, str]:
        """Return the address in its usual form, and the lease that contains it."""
        if not leases:
            raise invalid("/address", phrase("VM {name} has no public address", name=vm_name))
        if self.address:
            try:
                address = parse_address(self.address)
            except ValueError as error:
                raise invalid("/address", phrase("{remote} is not an IP address", remote=repr(self.address))) from error
            if found := next((lease for lease in leases if address in ipaddress.ip_network(lease)), None):
                return str(address), found
        elif len(ipv4 := [lease for lease in leases if ":" not in lease]) == 1:
            return ipv4[0], ipv4[0]
        detail = phrase("choose one of the public addresses of VM {name}: {list}", name=vm_name, list=", ".join(leases))
        raise invalid("/address", detail)
