"""The commands that put the rules of a security group in front of the firewalls of customers' VMs."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.network.firewall.groups import GroupRef, SecurityGroup, get_group, to_response
from girginosvm.state.tx import Tx

MAX_ENFORCED_GROUPS: Final = 8
_Customers = Annotated[tuple[NameOrId, ...], msgspec.Meta(max_length=2000)]


@action(
    "POST /v1/security-groups/{group}/enforcement",
    cli="fw group enforce",
    permission="firewall.enforce",
    summary="Apply the rules of a security group to the VMs of customers, before their own",
    audit="enforce security group {group}",
    response=SecurityGroup,
    levels=(3,),
    examples=("girginosvm fw group set --enforce no-smtp", "girginosvm fw group set --enforce no-smtp --exclude acme"),
)
class EnforceGroup(Command, frozen=True, kw_only=True, rename={"exempt": "except"}):
    """Tenants cannot change these rules. Without options, they apply to all customers. The options replace those that
    were given before. Open connections stay open."""

    group: GroupRef
    only: Annotated[
        _Customers,
        field("Only for this customer.", flag="customer", former_flag="only", resource="customer", separated=True),
    ] = ()
    exempt: Annotated[
        _Customers,
        field("Not for this customer.", flag="exclude", former_flag="except", resource="customer", separated=True),
    ] = ()

    def validate(self) -> None:
        if self.only and self.exempt:
            raise Invalid("body-invalid", phrase("give either --customer or --exclude"))

    def apply(self, tx: Tx) -> SecurityGroup:
        group = get_group(tx, self.group)
        tx.execute("DELETE FROM enforced_group WHERE name = ?", (group.name,))
        if tx.value("SELECT count(*) FROM (SELECT DISTINCT name FROM enforced_group)") >= MAX_ENFORCED_GROUPS:
            detail = phrase("{limit} security groups are enforced, which is the limit", limit=MAX_ENFORCED_GROUPS)
            raise Invalid("body-invalid", detail)
        if not self.only:
            tx.insert("enforced_group", customer="", name=group.name, applies=1)
        for customer in dict.fromkeys(self.only or self.exempt):
            customer_id = get_customer(tx, customer).id
            tx.insert("enforced_group", customer=customer_id, name=group.name, applies=int(bool(self.only)))
        tx.event("group.enforced", "group", self.group, event_text("group.enforced", name=group.name))
        return to_response(tx, group)


@action(
    "DELETE /v1/security-groups/{group}/enforcement",
    cli="fw group release",
    permission="firewall.enforce",
    summary="Stop enforcing a security group",
    audit="stop enforcing security group {group}",
    response=SecurityGroup,
    levels=(3,),
)
class ReleaseGroup(Command, frozen=True, kw_only=True):
    """The group stays, and so do its members."""

    group: GroupRef

    def apply(self, tx: Tx) -> SecurityGroup:
        group = get_group(tx, self.group)
        tx.execute("DELETE FROM enforced_group WHERE name = ?", (group.name,))
        tx.event("group.released", "group", self.group, event_text("group.released", name=group.name))
        return to_response(tx, group)
