"""Commands that offer objects to tenants, and withdraw them."""

from collections.abc import Iterator
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.network.network.records import get_network
from girginosvm.features.storage.image.ownership import require_usable_by
from girginosvm.features.tenants.self_service.offer_service import KINDS, OfferKind, Service, name_of
from girginosvm.state.tx import Tx

_MAX_OBJECTS: Final = 200
_Names = Annotated[tuple[Annotated[str, msgspec.Meta(max_length=63)], ...], msgspec.Meta(max_length=_MAX_OBJECTS)]


class _OfferCommand(Command, frozen=True, kw_only=True):
    plans: Annotated[_Names, field("A plan for new VMs.", resource="plan", flag="plan", separated=True)] = ()
    images: Annotated[
        _Names, field("An image to install, or an ISO image to boot.", resource="image", flag="image", separated=True)
    ] = ()
    networks: Annotated[
        _Names, field("A network for new VMs.", resource="network", flag="network", separated=True)
    ] = ()
    destinations: Annotated[
        _Names, field("A destination for tenants' backups.", resource="destination", flag="destination", separated=True)
    ] = ()
    pools: Annotated[
        _Names, field("The storage pool for tenants' new VMs.", resource="pool", flag="pool", separated=True)
    ] = ()
    services: Annotated[
        tuple[Service, ...],
        field("vpc-gateway: tenants' VPCs may lead to the internet.", flag="service", max_length=1, since=2),
    ] = ()
    customer: Annotated[str, field("The customer; empty: all customers.", resource="customer", max_length=63)] = ""

    def validate(self) -> None:
        if not any(getattr(self, f"{kind}s") for kind in KINDS):
            raise Invalid(
                "body-invalid", phrase("name at least one plan, image, network, destination, pool or service")
            )

    def objects(self, tx: Tx) -> Iterator[tuple[OfferKind, str, str]]:
        """Yield kind, ID and name of each object. Raises NotFound if one was deleted meanwhile."""
        for kind in KINDS:
            for object_id in dict.fromkeys(getattr(self, f"{kind}s")):
                if (name := name_of(tx, kind, object_id)) is None:
                    detail = phrase("{resource} {value} does not exist", resource=kind, value=repr(object_id))
                    raise NotFound(f"{kind}-missing", detail)
                yield kind, object_id, name

    def write_event(self, tx: Tx, event: str, kind: OfferKind, object_id: str, name: str) -> None:
        """Record that an object was offered or withdrawn."""
        if self.customer:
            text = event_text(f"{event}.customer", kind=kind, name=name, customer=get_customer(tx, self.customer).name)
        else:
            text = event_text(event, kind=kind, name=name)
        tx.event(event, "offer", object_id, text)


@action(
    "POST /v1/offers",
    cli="offer add",
    permission="offer.change",
    summary="Let tenants choose plans, images, networks, a backup destination, a pool or a service",
    audit="add offers",
    response=dict[str, int],
    levels=(3, 4),
    examples=(
        "girginosvm offer add --plan small,large --image almalinux-10 --network pub-eu",
        "girginosvm offer add --destination s3-prod --pool fast --customer acme",
    ),
)
class AddOffers(_OfferCommand, frozen=True, kw_only=True):
    """Tenants can read all that an offered image contains, so it must hold no secrets."""

    def apply(self, tx: Tx) -> dict[str, int]:
        added = 0
        for kind, object_id, name in self.objects(tx):
            if kind == "network" and (project := get_network(tx, object_id).project):
                detail = phrase(
                    "cannot offer the network {name}: only the project {project} may use it", name=name, project=project
                )
                raise Conflict("offer-private", detail)
            if kind == "image":
                require_usable_by(tx, object_id, self.customer)
            values = (tx.new_id(), tx.index, kind, object_id, self.customer)
            if tx.execute("INSERT OR IGNORE INTO offer VALUES (?, ?, ?, ?, ?)", values):
                self.write_event(tx, "offer.added", kind, object_id, name)
                added += 1
        return {"added": added}


@action(
    "POST /v1/offers/withdraw",
    cli="offer rm",
    permission="offer.change",
    summary="Withdraw offers",
    audit="withdraw offers",
    response=dict[str, int],
    levels=(3, 4),
    examples=("girginosvm offer rm --image debian-12",),
)
class RemoveOffers(_OfferCommand, frozen=True, kw_only=True):
    """VMs keep their plan, image and network. Without `--customer`, the offers to single customers stay."""

    def apply(self, tx: Tx) -> dict[str, int]:
        objects = list(self.objects(tx))
        for kind, object_id, name in objects:
            sql = "DELETE FROM offer WHERE kind = ? AND object = ? AND customer = ?"
            if not tx.execute(sql, (kind, object_id, self.customer)):
                detail = (
                    phrase("{name} has no offer of its own for this customer", name=name)
                    if self.customer
                    else phrase("{name} is not offered to all customers", name=name)
                )
                raise NotFound("offer-missing", detail, hint="girginosvm offer list")
            self.write_event(tx, "offer.removed", kind, object_id, name)
        return {"removed": len(objects)}
