"""Holds tenants to what the plan and the order of a VM include."""

from __future__ import annotations

from girginosvm.core.errors import Invalid, ResourceExhausted, field_error
from girginosvm.core.parsing.tags import normal_tag
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.places import count_on_request
from girginosvm.features.cluster.node.tags import tags_of
from girginosvm.features.tenants.self_service.ownership import own_snapshots
from girginosvm.features.vm.order.addresses import sold_addresses
from girginosvm.features.vm.order.locations import location_of
from girginosvm.features.vm.order.service import contents_of, extras_of, included, included_with
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=4)
def require_room_for_snapshot(tx: Tx, vm: str) -> None:
    """Raise ResourceExhausted if a VM has all the snapshots that it includes. Those of a schedule do not count."""
    limit = included(tx, vm).snapshots
    if not limit:
        raise ResourceExhausted("quota-exceeded", phrase("the plan of this VM includes no snapshots"))
    if sum(not row.schedule for row in own_snapshots(tx, vm)) >= limit:
        detail = phrase("this VM has as many snapshots as it may have ({limit}); delete one first", limit=limit)
        raise ResourceExhausted("quota-exceeded", detail)


def require_room_for_backup(tx: Tx, vm: str) -> None:
    """Raise ResourceExhausted if a VM has all the backups on request that it includes."""
    limit = included(tx, vm).backups
    if not limit:
        raise ResourceExhausted("quota-exceeded", phrase("the plan of this VM includes no backups on request"))
    if count_on_request(tx, vm) >= limit:
        detail = phrase("a VM can have {limit} backups on request; delete one first", limit=limit)
        raise ResourceExhausted("quota-exceeded", detail)


def require_location_of_plan(tx: Tx, command: CreateVm) -> None:
    """Refuse any other location, with one answer for all, since the other tags of nodes are the provider's secret."""
    if command.location and normal_tag(command.location) not in contents_of(tx, command.plan).locations:
        raise _invalid("/location", phrase("this plan is not available in that location"))


def require_fitting_plan(tx: Tx, vm: str, plan: str) -> None:
    """Raise Invalid if a VM would keep addresses that a new plan does not include, or be outside its locations."""
    addresses = included_with(tx, plan, extras_of(tx, vm)).addresses
    if addresses < min(included(tx, vm).addresses, len(sold_addresses(tx, vm))):
        raise _invalid("/plan", phrase("the VM has more addresses than this plan includes; ask your provider"))
    own = location_of(tx, vm)
    present = (own,) if own else tags_of(tx, get_vm(tx, vm).node)
    if (offered := contents_of(tx, plan).locations) and set(offered).isdisjoint(present):
        raise _invalid("/plan", phrase("this plan is not available in the location of the VM"))


def _invalid(pointer: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
