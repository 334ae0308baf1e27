"""Commands that offer ports to tenants, and withdraw such an offer."""

import re
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.network.ipam.port_forward_ports import LAST_PORT, MAX_COUNT, NODE_PORTS
from girginosvm.state.tx import Tx

_LABEL: Final = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
_HOST: Final = re.compile(rf"{_LABEL}(\.{_LABEL})+")
_Customer = Annotated[str, field("The customer; empty: all customers.", resource="customer", max_length=63)]
# The services of a host have the ports below these.
_Port = Annotated[int, field("", ge=1024, le=LAST_PORT)]


@action(
    "POST /v1/port-offers",
    cli="offer ports set",
    permission="offer.change",
    summary="Let tenants forward ports of the nodes to their VMs",
    audit="offer the ports {first_port} to {last_port}",
    response=dict[str, str],
    levels=(4,),
    examples=(
        "girginosvm offer create --ports --first-port 10000 --last-port 15999 --per-vm 20 --address nat.example.net",
    ),
)
class SetPortOffer(Command, frozen=True, kw_only=True):
    """Replaces the previous offer of ports, and changes no existing port forward. An offer to one customer overrides
    the offer to all customers.
    """

    first_port: Annotated[_Port, field("The lowest port that tenants may use.")]
    last_port: Annotated[_Port, field("The highest port that tenants may use.")]
    per_vm: Annotated[int, field("Number of ports for each VM; TCP and UDP count separately.", ge=0, le=MAX_COUNT)]
    address: Annotated[
        str, field("DNS name or IPv4 address that leads to the nodes. Tenants are told to use it.", max_length=253)
    ]
    customer: _Customer = ""

    def validate(self) -> None:
        if self.last_port < self.first_port:
            raise _invalid("last_port", phrase("the last port is lower than the first one"))
        if not _HOST.fullmatch(self._host()):
            raise _invalid("address", phrase("expected a DNS name or an IPv4 address, such as nat.example.net"))

    def apply(self, tx: Tx) -> dict[str, str]:
        for first, last in NODE_PORTS:
            if first <= self.last_port and self.first_port <= last:
                taken = str(first) if first == last else f"{first}-{last}"
                detail = phrase("cannot offer these ports: the nodes need {ports} themselves", ports=taken)
                hint = phrase("choose another port, for example from 10000 to 16000")
                raise Conflict("forward-port-taken", detail, hint=hint)
        tx.execute("DELETE FROM port_offer WHERE customer = ?", (self.customer,))
        numbers = {"first_port": self.first_port, "last_port": self.last_port, "per_vm": self.per_vm}
        offer, ports = tx.new_id(), f"{self.first_port}-{self.last_port}"
        tx.insert(
            "port_offer", id=offer, created_index=tx.index, customer=self.customer, address=self._host(), **numbers
        )
        if self.customer:
            customer = get_customer(tx, self.customer).name
            text = event_text("offer.ports-set.customer", ports=ports, count=self.per_vm, customer=customer)
        else:
            text = event_text("offer.ports-set", ports=ports, count=self.per_vm)
        tx.event("offer.ports-set", "offer", offer, text, address=self._host())
        return {"ports": ports}

    def _host(self) -> str:
        return self.address.strip().lower().removesuffix(".")


@action(
    "POST /v1/port-offers/withdraw",
    cli="offer ports rm",
    permission="offer.change",
    summary="Withdraw an offer of ports",
    audit="withdraw an offer of ports",
    response=dict[str, str],
    levels=(4,),
    examples=("girginosvm offer delete --ports --customer acme",),
)
class RemovePortOffer(Command, frozen=True, kw_only=True):
    """Existing forwards stay, and their tenants can still delete them. Without `--customer`, the offers to single
    customers stay."""

    customer: _Customer = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        row = tx.one("SELECT id, first_port, last_port FROM port_offer WHERE customer = ?", (self.customer,))
        if row is None:
            raise NotFound(
                "offer-missing", phrase("there is no such offer of ports"), hint="girginosvm offer list --ports"
            )
        tx.execute("DELETE FROM port_offer WHERE customer = ?", (self.customer,))
        ports = f"{row['first_port']}-{row['last_port']}"
        if self.customer:
            text = event_text(
                "offer.ports-removed.customer", ports=ports, customer=get_customer(tx, self.customer).name
            )
        else:
            text = event_text("offer.ports-removed", ports=ports)
        tx.event("offer.ports-removed", "offer", row["id"], text)
        return {"ports": ports}


def _invalid(name: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(f"/{name}", detail),))
