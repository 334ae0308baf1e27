"""Commands that offer objects to tenants and teams, and withdraw them."""

from collections.abc import Iterator
from typing import Annotated, Final, NamedTuple

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import get_customer, get_project
from girginosvm.features.network.network.records import get_network
from girginosvm.features.storage.image.ownership import require_usable_by, require_usable_in
from girginosvm.features.tenants.self_service.offer_service import KINDS, OfferKind, Service, name_of
from girginosvm.state.tx import Tx

_MAX_OBJECTS: Final = 200
_MAX_OFFERS: Final = 2000  # of one command that names several customers or projects; each one is an event
_Names = Annotated[tuple[Annotated[str, msgspec.Meta(max_length=63)], ...], msgspec.Meta(max_length=_MAX_OBJECTS)]


class _Recipient(NamedTuple):
    """The ID of a customer, or the name of a project. Without both it stands for all customers and projects."""

    customer: str = ""
    project: str = ""

    def insert(self, tx: Tx, kind: OfferKind, object_id: str) -> bool:
        """Store an offer. Returns whether it is new."""
        values = (tx.new_id(), tx.index, kind, object_id, self.project or self.customer)
        if self.project:
            return tx.execute("INSERT OR IGNORE INTO project_offer VALUES (?, ?, ?, ?, ?)", values) > 0
        return tx.execute("INSERT OR IGNORE INTO offer VALUES (?, ?, ?, ?, ?)", values) > 0

    def delete(self, tx: Tx, kind: OfferKind, object_id: str) -> bool:
        """Delete an offer. Returns whether it existed."""
        values = (kind, object_id, self.project or self.customer)
        if self.project:
            return tx.execute("DELETE FROM project_offer WHERE kind = ? AND object = ? AND project = ?", values) > 0
        return tx.execute("DELETE FROM offer WHERE kind = ? AND object = ? AND customer = ?", values) > 0

    def require_usable_image(self, tx: Tx, image: str) -> None:
        """Raise Conflict ``image-private`` if an image is reserved for another customer."""
        if self.project:
            require_usable_in(tx, image, self.project)
        else:
            require_usable_by(tx, image, self.customer)

    def lacks(self, name: str) -> Message:
        """Return the text that it has no offer of an object."""
        if self.project:
            return phrase("{name} has no offer of its own for project {project}", name=name, project=self.project)
        if self.customer:
            return phrase("{name} has no offer of its own for this customer", name=name)
        return phrase("{name} is not offered to all customers and projects", name=name)

    def write_event(self, tx: Tx, event: str, kind: OfferKind, object_id: str, name: str) -> None:
        """Record that an object was offered or withdrawn."""
        if self.project:
            text = event_text(f"{event}.project", kind=kind, name=name, project=self.project)
        elif self.customer:
            text = event_text(f"{event}.customer", kind=kind, name=name, customer=get_customer(tx, self.customer).name)
        else:
            text = event_text(event, kind=kind, name=name)
        tx.event(event, "offer", object_id, text)


class _OfferCommand(Command, frozen=True, kw_only=True):
    plans: Annotated[_Names, field("A plan for new VMs.", resource="plan", flag="plan", separated=True)] = ()
    images: Annotated[
        _Names, field("An image to install, or an ISO image to boot.", resource="image", flag="image", separated=True)
    ] = ()
    networks: Annotated[
        _Names, field("A network for new VMs.", resource="network", flag="network", separated=True)
    ] = ()
    destinations: Annotated[
        _Names, field("A destination for backups.", resource="destination", flag="destination", separated=True)
    ] = ()
    pools: Annotated[
        _Names,
        field(
            "A storage pool. Tenants' VMs go into their default pool if it is offered, or else into the first "
            "offered pool.",
            resource="pool",
            flag="pool",
            separated=True,
        ),
    ] = ()
    services: Annotated[
        tuple[Service, ...],
        field("vpc-gateway: tenants' VPCs may have a gateway to the internet.", flag="service", max_length=1, since=2),
    ] = ()
    customer: Annotated[
        str,
        field(
            "The customer. If you name no customer and no project: all customers and all projects.",
            resource="customer",
            max_length=63,
        ),
    ] = ""
    devices: Annotated[
        _Names,
        field(
            "A device mapping that teams get with a plan that includes it.",
            resource="device-mapping",
            flag="device",
            separated=True,
            since=3,
        ),
    ] = ()
    customers: Annotated[_Names, field("Several customers.", resource="customer", separated=True, since=3)] = ()
    projects: Annotated[
        _Names, field("A project, for its team.", resource="project", flag="project", separated=True, since=3)
    ] = ()

    def validate(self) -> None:
        objects = sum(len(getattr(self, f"{kind}s")) for kind in KINDS)
        if not objects:
            raise Invalid(
                "body-invalid", phrase("name at least one plan, image, network, destination, pool, device or service")
            )
        if "" in (*self.customers, *self.projects):  # a script's empty variable must not make an offer to everybody
            raise Invalid("body-invalid", phrase("the name of a customer or a project is empty"))
        if self.services and self.projects:
            detail = phrase("a service is offered to customers, not to projects")
            raise Invalid("body-invalid", detail, errors=(field_error("/services", detail),))
        if objects * (len(self.customers) + len(self.projects)) > _MAX_OFFERS:
            raise Invalid("body-invalid", phrase("name at most {count} offers in one request", count=_MAX_OFFERS))

    def objects(self, tx: Tx) -> Iterator[tuple[OfferKind, str, str]]:
        """Yield kind, ID and name of each object. Raises NotFound if one was deleted meanwhile."""
        for kind in KINDS:
            for object_id in dict.fromkeys(getattr(self, f"{kind}s")):
                if (name := name_of(tx, kind, object_id)) is None:
                    detail = phrase("{resource} {value} does not exist", resource=kind, value=repr(object_id))
                    raise NotFound(f"{kind}-missing", detail)
                yield kind, object_id, name

    def recipients(self, tx: Tx) -> list[_Recipient]:
        """Return the named customers and projects, or everybody if there are none."""
        customers = dict.fromkeys(filter(None, (self.customer, *self.customers)))
        projects = dict.fromkeys(get_project(tx, project).name for project in self.projects)
        named = [*(_Recipient(customer=each) for each in customers), *(_Recipient(project=each) for each in projects)]
        return named or [_Recipient()]


@action(
    "POST /v1/offers",
    cli="offer add",
    permission="offer.change",
    summary="Let tenants and teams use plans, images, networks, pools, devices or destinations",
    audit="add offers",
    response=dict[str, int],
    levels=(3, 4, 5),
    examples=(
        "girginosvm offer create --plan small,large --image almalinux-10 --network pub-eu",
        "girginosvm offer create --destination s3-prod --pool fast --customer acme",
        "girginosvm offer create --network lan --pool default --project shop,blog",
    ),
)
class AddOffers(_OfferCommand, frozen=True, kw_only=True):
    """Tenants and teams can read all that an offered image contains, so it must hold no secrets."""

    def apply(self, tx: Tx) -> dict[str, int]:
        added, recipients = 0, self.recipients(tx)
        for kind, object_id, name in self.objects(tx):
            if kind == "network" and (project := get_network(tx, object_id).project):
                detail = phrase(
                    "cannot offer the network {name}: only the project {project} may use it", name=name, project=project
                )
                raise Conflict("offer-private", detail)
            for recipient in recipients:
                if kind == "image":
                    recipient.require_usable_image(tx, object_id)
                if recipient.insert(tx, kind, object_id):
                    recipient.write_event(tx, "offer.added", kind, object_id, name)
                    added += 1
        return {"added": added}


@action(
    "POST /v1/offers/withdraw",
    cli="offer rm",
    permission="offer.change",
    summary="Withdraw offers",
    audit="withdraw offers",
    response=dict[str, int],
    levels=(3, 4, 5),
    examples=("girginosvm offer delete --image debian-12", "girginosvm offer delete --network lan --project blog"),
)
class RemoveOffers(_OfferCommand, frozen=True, kw_only=True):
    """VMs keep what they have, and keep running. Offers to single customers and projects stay unless you name them."""

    def apply(self, tx: Tx) -> dict[str, int]:
        objects, recipients, removed = list(self.objects(tx)), self.recipients(tx), 0
        for kind, object_id, name in objects:
            had_it = [recipient for recipient in recipients if recipient.delete(tx, kind, object_id)]
            if not had_it:
                raise NotFound("offer-missing", recipients[0].lacks(name), hint="girginosvm offer list")
            for recipient in had_it:
                recipient.write_event(tx, "offer.removed", kind, object_id, name)
            removed += len(had_it)
        return {"removed": removed}
