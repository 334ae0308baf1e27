"""Commands that add, move and delete devices."""

from typing import Annotated, Final

from girginosvm.core.action import action
from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim import fields
from girginosvm.features.administration.dcim.change import Changed, Done, LayoutChange, with_values
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.names import member_names
from girginosvm.features.administration.dcim.records import (
    HALF_WIDTHS,
    DeviceKind,
    Face,
    StoredDevice,
    clean_text,
    key_of,
)

Kind = Annotated[DeviceKind, field("Kind of device. Record a UPS as a power strip, and a router as a switch.")]
Side = Annotated[
    Face, field("The side of the rack that the device occupies; left and right mean half the width and the full depth.")
]
_COLUMNS: Final = ("kind", "unit", "height", "face", "manufacturer", "model", "serial", "description")


def _node_name(layout: Layout, text: str) -> str:
    """Return the name of the node that a text names by its ID, its name or its host name. It may be empty."""
    names, name = member_names(layout.db), key_of(text).partition(".")[0]
    if text in names or not name or name in names.values():
        return names.get(text, name)
    detail = phrase("node {node} does not exist", node=text)
    raise NotFound("node-missing", detail, hint="girginosvm node list", errors=(field_error("/node", detail),))


def check_node_is_server(device: StoredDevice) -> None:
    """Raise Invalid if a node is recorded as a switch or a power strip."""
    if device.node and device.kind != "server":
        detail = phrase("{name} is node {node}, so it must be a server", name=device.name, node=device.node)
        raise Invalid("body-invalid", detail, errors=(field_error("/kind", detail),))


def _store(layout: Layout, device: StoredDevice, event: str) -> Done:
    check_node_is_server(device)
    layout.devices.put(device)
    layout.check_device(device)
    place = f"{layout.full_name(layout.rack(device.rack))} {device.units_text}".strip()
    return Done(event, device.id, {"name": device.name, "place": place})


@action(
    "POST /v1/dcim/devices",
    cli="dcim device add",
    permission="dcim.change",
    summary="Add a device to a rack",
    audit="add device {name} to rack {rack}",
    response=Changed,
    status=201,
    levels=(3, 4),
    examples=(
        "girginosvm dcim device create --rack R03 --unit 12 --height 2 --node h1",
        "girginosvm dcim device create --rack R03 --unit 47 --name sw1 --kind switch --face rear",
        "girginosvm dcim device create --rack R03 --name pdu-a --kind power-strip",
    ),
)
class AddDevice(LayoutChange, frozen=True, kw_only=True):
    """A node gets the failure domain `site/rack`, unless `node set --domain` has set one. If votes would then move to
    other nodes, the command says so and needs `--move-votes`."""

    rack: fields.RackRef
    name: Annotated[
        str, field("Name, unique in its site. Default: the node, or rack and unit.", max_length=fields.MAX_NAME)
    ] = ""
    kind: Kind = "server"
    unit: fields.Unit = 0
    height: fields.Height = 1
    face: Side = "both"
    node: fields.NodeName = ""
    manufacturer: fields.Manufacturer = ""
    model: fields.Model = ""
    serial: fields.Serial = ""
    description: fields.Description = ""
    move_votes: fields.MoveVotes = False

    def needs_version(self) -> int:
        return 2 if self.face in HALF_WIDTHS else 1

    def change(self, layout: Layout) -> Done:
        rack, node = layout.rack(self.rack), _node_name(layout, self.node)
        name = clean_text(self.name) or node or default_name(rack.name, self.unit, self.face)
        if not name:
            detail = phrase("a device without a unit and without a node needs a name")
            raise Invalid("body-invalid", detail, errors=(field_error("/name", detail),))
        values = self.given(*_COLUMNS)
        device = StoredDevice(id=layout.new_id(), rack=rack.id, name=name, key=key_of(name), node=node, **values)
        return _store(layout, device, "device.added")


def default_name(rack: str, unit: int, face: str) -> str:
    """Return the name of a device that has none: ``R03-U12``, or ``R03-U12-rear``. Without a unit it is empty."""
    side = "" if face in ("both", "front") else f"-{face}"
    return f"{rack[:80]}-U{unit}{side}" if unit else ""


@action(
    "PATCH /v1/dcim/devices/{device}",
    cli="dcim device set",
    permission="dcim.change",
    summary="Move or change a device",
    audit="change device {device}",
    response=Changed,
    levels=(3, 4),
    examples=("girginosvm dcim device set h1 --rack R04 --unit 20",),
)
class ChangeDevice(LayoutChange, frozen=True, kw_only=True):
    """It keeps its cables. The failure domain of its node follows."""

    device: fields.DeviceRef
    rack: fields.RackRef | None = None
    name: fields.PlaceName | None = None
    kind: Kind | None = None
    unit: fields.Unit | None = None
    height: fields.Height | None = None
    face: Side | None = None
    node: fields.NodeName | None = None
    manufacturer: fields.Manufacturer | None = None
    model: fields.Model | None = None
    serial: fields.Serial | None = None
    description: fields.Description | None = None
    move_votes: fields.MoveVotes = False

    def needs_version(self) -> int:
        return 2 if self.face in HALF_WIDTHS else 1

    def change(self, layout: Layout) -> Done:
        before, values = layout.device(self.device), self.given("rack", "name", *_COLUMNS)
        if self.node is not None and self.node != before.node:
            values["node"] = _node_name(layout, self.node)
        return _store(layout, with_values(before, values), "device.changed")


@action(
    "DELETE /v1/dcim/devices/{device}",
    cli="dcim device rm",
    permission="dcim.change",
    summary="Delete a device and its cables",
    audit="delete device {device}",
    response=Changed,
    levels=(3,),
    destructive=True,
)
class RemoveDevice(LayoutChange, frozen=True, kw_only=True):
    """Its node stays in the cluster, and loses the failure domain of the rack."""

    device: fields.DeviceRef
    move_votes: fields.MoveVotes = False

    def change(self, layout: Layout) -> Done:
        device = layout.device(self.device)
        for cable in layout.cables_of(device.id):
            layout.cables.delete(cable.id)
        layout.devices.delete(device.id)
        return Done("device.removed", device.id, {"name": device.name})
