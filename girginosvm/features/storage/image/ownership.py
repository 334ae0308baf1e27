"""An image that is reserved for a customer is kept from all others, because it has that customer's data."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.fields import ImageName, NameOrId, field
from girginosvm.core.host.host_types import DiskBus, GuestOs, NicModel
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_customer
from girginosvm.features.access.customer.service import customer_of_project, get_customer
from girginosvm.features.storage.image.local_images import require_free_name
from girginosvm.features.storage.image.records import Image
from girginosvm.features.storage.image.service import LOGIN_PATTERN, get_image, set_details, set_platform
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_Login = Annotated[str, field("", pattern=rf"^({LOGIN_PATTERN})?$", pattern_help="the name of a user", max_length=64)]


def require_usable_by(db: Database, image: str, customer: str) -> None:
    """Raise Conflict ``image-private`` if an image is reserved, and not for this customer, which may be empty."""
    row = get_image(db, image)
    if row.customer not in ("", customer):
        owner = find_customer(db, row.customer)  # none if the image has come from another cluster
        detail = phrase(
            "image {name} is reserved for customer {customer}",
            name=row.name,
            customer=owner.name if owner else row.customer,
        )
        hint = phrase(
            "if other customers may read all data in the image, end the reservation: "
            'girginosvm image set {name} --customer ""',
            name=row.name,
        )
        raise Conflict("image-private", detail, hint=hint)


def require_usable_in(db: Database, image: str, project: str) -> None:
    """Raise Conflict ``image-private`` unless the VMs of a project may get an image."""
    customer = customer_of_project(db, project)
    require_usable_by(db, image, customer.id if customer else "")


@action(
    "PATCH /v1/images/{image}",
    cli="image set",
    permission="image.change",
    summary="Rename an image, name its system or its login name, or reserve it for a customer",
    audit="change image {image}",
    response=dict[str, str],
    levels=(3, 4),
    examples=("girginosvm image set web-template --name web-2027", 'girginosvm image set web-template --customer ""'),
)
class ChangeImage(Command, frozen=True, kw_only=True):
    """A reserved image can only be used in the projects of its customer, and can only be offered to that customer."""

    image: Annotated[NameOrId, field("Image, by name or ID.", resource="image")]
    name: Annotated[ImageName | None, field("New name.")] = None
    customer: Annotated[
        Annotated[str, msgspec.Meta(max_length=63)] | None,
        field('The customer that it is reserved for; "": none.', resource="customer"),
    ] = None
    os: Annotated[GuestOs | None, field("System in the image. Existing VMs do not change.")] = None
    disk_bus: Annotated[DiskBus | None, field("Disk bus of new VMs; sata needs no virtio driver.")] = None
    nic_model: Annotated[NicModel | None, field("Interface model of new VMs; e1000e needs no virtio driver.")] = None
    login: Annotated[
        _Login | None,
        field('The user who gets the SSH keys from cloud-init; shown in the ssh command of VMs; "": unknown.', since=2),
    ] = None

    def validate(self) -> None:
        if (
            self.customer is None
            and self.login is None
            and not (self.name or self.os or self.disk_bus or self.nic_model)
        ):
            raise Invalid("body-invalid", phrase("nothing to change"), hint="girginosvm image set --help")

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_image(tx, self.image)
        if self.customer is not None and self.customer != row.customer:
            _set_customer(tx, row, self.customer)
        if self.os or self.disk_bus or self.nic_model:
            os, bus, model = self.os or row.os, self.disk_bus or row.disk_bus, self.nic_model or row.nic_model
            set_platform(tx, row.id, os=os, disk_bus=bus, nic_model=model)
            text = event_text("image.platform-set", name=row.name, os=os, bus=bus, model=model)
            tx.event("image.platform-set", "image", row.id, text)
        if self.login is not None:
            set_details(tx, row.id, login=self.login)
            kind = "image.login-set" if self.login else "image.login-set.none"
            tx.event("image.login-set", "image", row.id, event_text(kind, name=row.name, login=self.login))
        if self.name is not None and self.name != row.name:
            require_free_name(tx, self.name)
            rename(tx, row, self.name)
        return {"image": row.id}


def rename(tx: Tx, image: Image, name: str) -> None:
    """Give an image a name that is free."""
    tx.execute("UPDATE image SET name = ? WHERE id = ?", (name, image.id))
    tx.event("image.renamed", "image", image.id, event_text("image.renamed", old=image.name, name=name))


def _set_customer(tx: Tx, image: Image, customer: str) -> None:
    tx.execute("UPDATE image SET customer = ? WHERE id = ?", (customer, image.id))
    if not customer:
        tx.event("image.shared", "image", image.id, event_text("image.shared", name=image.name))
        return
    if tx.one(
        "SELECT 1 FROM offer WHERE kind = 'image' AND object = ? AND customer <> ? LIMIT 1", (image.id, customer)
    ):
        detail = phrase("cannot reserve image {name}: it is offered to other customers", name=image.name)
        raise Conflict("image-private", detail, hint="girginosvm offer list")
    text = event_text("image.reserved", name=image.name, customer=get_customer(tx, customer).name)
    tx.event("image.reserved", "image", image.id, text)
