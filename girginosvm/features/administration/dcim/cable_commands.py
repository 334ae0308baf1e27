"""Commands that add, change and delete cables."""

import re
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import action
from girginosvm.core.fields import field
from girginosvm.features.administration.dcim.change import Changed, Done, LayoutChange, with_values
from girginosvm.features.administration.dcim.fields import CableRef, EndA, EndB, Label
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.names import port_named
from girginosvm.features.administration.dcim.records import CableKind, StoredCable, StoredDevice, key_of

Kind = Annotated[
    CableKind,
    field("Default: management at a port such as ilo, idrac or console; power at a power strip; otherwise network."),
]
# The ports of management controllers and serial consoles, which keep no node connected.
_MANAGEMENT_PORT: Final = re.compile(r"(ilo|idrac|ipmi|bmc|imm|xcc|cimc|irmc|oob|console)(?![a-z])")


def likely_kind(a: StoredDevice, a_port: str, b: StoredDevice, b_port: str) -> CableKind:
    """Return the kind of a cable by its ends."""
    if any(_MANAGEMENT_PORT.match(key_of(port)) for port in (a_port, b_port)):
        return "management"
    return "power" if "power-strip" in (a.kind, b.kind) else "network"


def reverse(cable: StoredCable) -> StoredCable:
    """Return a cable with its ends exchanged."""
    return msgspec.structs.replace(
        cable, a_device=cable.b_device, a_port=cable.b_port, b_device=cable.a_device, b_port=cable.a_port
    )


def with_supply_at_b(layout: Layout, cable: StoredCable) -> StoredCable:
    """Turn a power cable around if only its end A is at a power strip."""
    is_strip = [layout.device(device).kind == "power-strip" for device in (cable.a_device, cable.b_device)]
    return reverse(cable) if cable.kind == "power" and is_strip == [True, False] else cable


def _store(layout: Layout, cable: StoredCable, event: str) -> Done:
    cable = with_supply_at_b(layout, cable)
    layout.cables.put(cable)
    layout.check_cable(cable)
    return Done(event, cable.id, {"name": " - ".join(layout.ends_of(cable))})


@action(
    "POST /v1/dcim/cables",
    cli="dcim cable add",
    permission="dcim.change",
    summary="Connect two ports with a cable",
    audit="add a cable from {a} to {b}",
    response=Changed,
    status=201,
    levels=(3,),
    positionals=("a", "b"),
    examples=("girginosvm dcim cable create h1:eth0 sw1:12", "girginosvm dcim cable create h1:psu1 pdu-a:3"),
)
class AddCable(LayoutChange, frozen=True, kw_only=True):
    """You can name ports freely. Each port takes one cable. `dcim impact` follows network and power cables, but no
    management cables."""

    a: EndA
    b: EndB
    kind: Kind | None = None
    label: Label = ""

    def change(self, layout: Layout) -> Done:
        (a, a_port), (b, b_port) = port_named(layout, self.a, "/a"), port_named(layout, self.b, "/b")
        cable = StoredCable(
            id=layout.new_id(),
            kind=self.kind or likely_kind(a, a_port, b, b_port),
            a_device=a.id,
            a_port=a_port,
            b_device=b.id,
            b_port=b_port,
            **self.given("label"),
        )
        return _store(layout, cable, "cable.added")


@action(
    "PATCH /v1/dcim/cables/{cable}",
    cli="dcim cable set",
    permission="dcim.change",
    summary="Plug a cable into another port, or change its label",
    audit="change cable {cable}",
    response=Changed,
    levels=(3,),
    examples=("girginosvm dcim cable set h1:eth0 --b sw2:12",),
)
class ChangeCable(LayoutChange, frozen=True, kw_only=True):
    """`dcim cable show` says which end is A and which is B."""

    cable: CableRef
    a: EndA | None = None
    b: EndB | None = None
    kind: Annotated[CableKind, field("What it carries.")] | None = None
    label: Label | None = None

    def change(self, layout: Layout) -> Done:
        values = self.given("kind", "label")
        for end, text in self.given("a", "b").items():
            device, port = port_named(layout, text, f"/{end}")
            values |= {f"{end}_device": device.id, f"{end}_port": port}
        return _store(layout, with_values(layout.cable(self.cable), values), "cable.changed")


@action(
    "DELETE /v1/dcim/cables/{cable}",
    cli="dcim cable rm",
    permission="dcim.change",
    summary="Delete a cable",
    audit="delete cable {cable}",
    response=Changed,
    levels=(3,),
    destructive=True,
    examples=("girginosvm dcim cable delete h1:eth0",),
)
class RemoveCable(LayoutChange, frozen=True, kw_only=True):
    """Both of its ports are free afterwards."""

    cable: CableRef

    def change(self, layout: Layout) -> Done:
        name = " - ".join(layout.ends_of(layout.cable(self.cable)))
        layout.cables.delete(self.cable)
        return Done("cable.removed", self.cable, {"name": name})
