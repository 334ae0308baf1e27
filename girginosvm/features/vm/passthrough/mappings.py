"""Commands that create, change and delete the names under which VMs ask for devices."""

from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.passthrough import mapping_checks as checks
from girginosvm.features.vm.passthrough.queries import DeviceMapping, describe_mapping
from girginosvm.features.vm.passthrough.records import MappingRef, find_mapping, get_mapping
from girginosvm.state.tx import Tx

MAX_MAPPINGS: Final = 1000
_Places = Annotated[tuple[Annotated[str, msgspec.Meta(max_length=300)], ...], msgspec.Meta(max_length=256)]
_ONLY: Final = "Only these devices, each as NODE or NODE/ADDRESS; a card stands for its virtual functions"


def insert_mapping(tx: Tx, name: str, hardware_id: str, network: str, places: Iterable[str]) -> None:
    """Insert a mapping, and write its event."""
    tx.insert("device_mapping", name=name, created_index=tx.index, hardware_id=hardware_id, network=network, places="")
    store_places(tx, name, places)
    text = event_text("device-mapping.created", name=name, id=hardware_id)
    tx.event("device-mapping.created", "device-mapping", name, text)


def store_places(tx: Tx, name: str, places: Iterable[str]) -> None:
    """Replace the places of a mapping. Its VMs that lack a device may then get one."""
    text = msgspec.json.encode(sorted(set(places))).decode()
    tx.execute("UPDATE device_mapping SET places = ? WHERE name = ?", (text, name))
    tx.execute("INSERT OR IGNORE INTO device_check SELECT vm FROM vm_device WHERE mapping = ?", (name,))


@action(
    "POST /v1/device-mappings",
    cli="device mapping create",
    permission="passthrough.change",
    summary="Give identical devices on all nodes one name",
    audit="create device mapping {name}",
    response=DeviceMapping,
    status=201,
    levels=(4,),
    positionals=("name",),
    examples=(
        "girginosvm node device mapping create gpu --product-id 10de:2235",
        "girginosvm node device mapping create fast --product-id 8086:10ca --network vlan20 --host-device "
        "h1/0000:01:00.0",
    ),
)
class CreateDeviceMapping(Command, frozen=True, kw_only=True):
    """VMs and plans ask for a device by this name, and get any free one on their node. Devices that a host uses are
    left out. Several mappings may have the same devices, such as virtual functions for different networks."""

    name: Annotated[Name, field("Name of the mapping.")]
    hardware_id: Annotated[
        str, field("Vendor and product, such as 10de:2235.", flag="product-id", former_flag="id", max_length=32)
    ]
    network: Annotated[
        str, field("For virtual functions: the network whose VLAN they get.", resource="network", max_length=63)
    ] = ""
    only: Annotated[_Places, field(f"{_ONLY}.", flag="host-device", former_flag="only", separated=True)] = ()

    def apply(self, tx: Tx) -> DeviceMapping:
        if find_mapping(tx, self.name):
            raise Conflict("device-mapping-exists", phrase("there is already a device mapping {name}", name=self.name))
        if tx.one("SELECT 1 FROM device_mapping LIMIT 1 OFFSET ?", (MAX_MAPPINGS - 1,)):
            raise Invalid("body-invalid", phrase("there are {count} mappings, which is the limit", count=MAX_MAPPINGS))
        hardware_id = checks.parse_hardware_id(self.hardware_id)
        checks.check_kind(tx, hardware_id, self.network)
        places = [checks.find_place(tx, text, hardware_id) for text in self.only]
        insert_mapping(tx, self.name, hardware_id, self.network, places)
        mapping = describe_mapping(tx, get_mapping(tx, self.name))
        if not mapping.devices:
            raise checks.all_unusable(tx, self.name)
        return mapping


@action(
    "POST /v1/device-mappings/{mapping}/settings",
    cli="device mapping set",
    permission="passthrough.change",
    summary="Choose which devices belong to a mapping",
    audit="change device mapping {mapping}",
    response=DeviceMapping,
    levels=(4,),
    examples=("girginosvm node device mapping set gpu --host-device h1,h2/0000:41:00.0",),
)
class ChangeDeviceMapping(Command, frozen=True, kw_only=True):
    """A device that is booked for a VM cannot be left out. For another ID or network, create another mapping."""

    mapping: MappingRef
    only: Annotated[
        _Places | None, field(f'{_ONLY}; "": all.', flag="host-device", former_flag="only", separated=True)
    ] = None

    def validate(self) -> None:
        if self.only is None:
            raise Invalid("body-invalid", phrase("nothing to change"), hint="girginosvm node device mapping set --help")

    def apply(self, tx: Tx) -> DeviceMapping:
        before = get_mapping(tx, self.mapping)
        places = [
            text if text in before.only else checks.find_place(tx, text, before.hardware_id) for text in self.only or ()
        ]
        store_places(tx, self.mapping, places)
        checks.require_bookings_inside(tx, self.mapping)
        text = event_text("device-mapping.changed", name=self.mapping)
        tx.event("device-mapping.changed", "device-mapping", self.mapping, text, only=", ".join(places))
        return describe_mapping(tx, get_mapping(tx, self.mapping))


@action(
    "DELETE /v1/device-mappings/{mapping}",
    cli="device mapping rm",
    permission="passthrough.change",
    summary="Delete a device mapping",
    audit="delete device mapping {mapping}",
    response=dict[str, str],
    levels=(4,),
)
class RemoveDeviceMapping(Command, frozen=True, kw_only=True):
    """No VM and no plan may use it."""

    mapping: MappingRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_mapping(tx, self.mapping).name
        checks.require_unused(tx, name)
        tx.execute("DELETE FROM device_mapping WHERE name = ?", (name,))
        tx.event("device-mapping.removed", "device-mapping", name, event_text("device-mapping.removed", name=name))
        return {"mapping": name}
