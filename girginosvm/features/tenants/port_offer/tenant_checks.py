"""Decides, when a tenant's command about a port forward is applied, whether it keeps to the offer."""

from __future__ import annotations

from girginosvm.core.errors import Conflict, Forbidden, Invalid, NotFound, ResourceExhausted, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import Customer
from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.network.ipam.port_forward_ports import StoredForward, find_forward, forwards_of
from girginosvm.features.tenants.port_offer.service import StoredOffer, find_offer, used_ports
from girginosvm.features.tenants.self_service.ownership import owns_vm
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def get_offer(db: Database, customer: str) -> StoredOffer:
    """Return the offer that applies to a customer. Raises Forbidden ``provider-only`` if it has no ports."""
    offer = find_offer(db, customer)
    if offer is None or not offer.per_vm:
        raise Forbidden("provider-only", phrase("your provider offers no port forwards"))
    return offer


def require_allowance(db: Database, offer: StoredOffer, vm: str, added: int) -> None:
    """Raise ResourceExhausted ``quota-exceeded`` unless the VM may have ``added`` further ports."""
    used = used_ports(db, vm)
    if added > 0 and used + added > offer.per_vm:
        detail = phrase("a VM can have {limit} forwarded ports, and this one has {used}", limit=offer.per_vm, used=used)
        raise ResourceExhausted("quota-exceeded", detail, errors=(field_error("/count", detail),))


def check_new_forward(tx: Tx, customer: Customer, command: AddForward) -> None:
    """The caller has checked that the VM is the customer's."""
    offer = get_offer(tx, customer.id)
    require_allowance(tx, offer, command.vm, command.count)
    _require_offered(offer, command.port, command.count)


def check_change(tx: Tx, customer: Customer, command: ChangeForward) -> None:
    """A VM that has more ports than a later offer allows can keep them, but gets no further ones."""
    old, offer = _get_own_forward(tx, customer, command.forward), get_offer(tx, customer.id)
    count = command.count or old.count
    require_allowance(tx, offer, old.vm, count - old.count)
    _require_offered(offer, command.port or old.port, count)


def check_removal(tx: Tx, customer: Customer, command: RemoveForward) -> None:
    """It needs no offer."""
    _get_own_forward(tx, customer, command.forward)


@since(level=4)
def require_no_forward_of_provider(tx: Tx, vm: str, nic: int) -> None:
    """Raise Forbidden ``provider-only`` if the removal of an interface would delete a forward of an operator."""
    for forward in forwards_of(tx, vm):
        if forward.nic == nic and not forward.by_tenant:
            detail = phrase(
                "your provider forwards {forward} to the VM in this VPC; ask your provider to remove that first",
                forward=forward.name,
            )
            raise Forbidden("provider-only", detail)


def _get_own_forward(tx: Tx, customer: Customer, forward_id: str) -> StoredForward:
    forward = find_forward(tx, forward_id)
    if forward is None or not owns_vm(tx, customer.id, forward.vm):
        raise NotFound("forward-missing", phrase("there is no such port forward"))
    if not forward.by_tenant:
        raise Forbidden("provider-only", phrase("your provider has made this port forward, so you cannot change it"))
    if is_suspended(tx, forward.vm):
        raise Conflict("vm-suspended", phrase("the VM is suspended; contact your provider"))
    return forward


def _require_offered(offer: StoredOffer, port: int, count: int) -> None:
    if port < offer.first_port or port + count - 1 > offer.last_port:
        detail = phrase("you can use only the ports {ports}", ports=f"{offer.first_port}-{offer.last_port}")
        raise Invalid("body-invalid", detail, errors=(field_error("/port", detail),))
