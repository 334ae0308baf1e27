"""The fields that several requests about sites, racks, devices and cables have."""

from typing import Annotated, Final

from girginosvm.core.fields import field
from girginosvm.features.administration.dcim.records import MAX_UNITS

MAX_NAME: Final = 100  # as in NetBox
MAX_TEXT: Final = 200
_MAX_REFERENCE: Final = 3 * MAX_NAME + 2  # site/device:port

SiteRef = Annotated[str, field("Site, by name or ID.", resource="site", min_length=1, max_length=MAX_NAME)]
RackRef = Annotated[
    str, field("Rack, by name, site/name or ID.", resource="rack", min_length=1, max_length=_MAX_REFERENCE)
]
DeviceRef = Annotated[
    str, field("Device, by name, site/name, node or ID.", resource="device", min_length=1, max_length=_MAX_REFERENCE)
]
CableRef = Annotated[
    str, field("Cable, by one of its ends or its ID.", resource="cable", min_length=1, max_length=_MAX_REFERENCE)
]
EndA = Annotated[str, field("One end, as DEVICE:PORT.", max_length=_MAX_REFERENCE)]
EndB = Annotated[
    str,
    field(
        "The other end. Between two power strips, this is the strip that supplies the power.", max_length=_MAX_REFERENCE
    ),
]

PlaceName = Annotated[str, field("Name; its case does not matter in commands.", min_length=1, max_length=MAX_NAME)]
SiteName = Annotated[str, field("Name of the site; it is added if it is new.", min_length=1, max_length=MAX_NAME)]
Address = Annotated[str, field("Postal address.", flag="postal-address", former_flag="address", max_length=MAX_TEXT)]
Description = Annotated[str, field("Description.", max_length=MAX_TEXT)]
Room = Annotated[str, field("Room in which the rack stands.", max_length=MAX_NAME)]
RackRow = Annotated[str, field("Row in which the rack stands.", max_length=MAX_NAME)]
Units = Annotated[int, field("Height of the rack in units.", ge=1, le=MAX_UNITS)]
Unit = Annotated[int, field("Lowest unit, counted from the bottom; 0: none, as for a power strip.", ge=0, le=MAX_UNITS)]
Height = Annotated[int, field("Height in units.", ge=1, le=MAX_UNITS)]
NodeName = Annotated[str, field("Name of the node or witness that runs on this server; empty: none.", max_length=253)]
Manufacturer = Annotated[str, field("Manufacturer.", max_length=MAX_NAME)]
Model = Annotated[str, field("Model.", max_length=MAX_NAME)]
Serial = Annotated[str, field("Serial number.", max_length=MAX_NAME)]
Label = Annotated[str, field("What is written on the cable.", max_length=MAX_NAME)]
MoveVotes = Annotated[
    bool, field("Allow the cluster to choose other voting nodes if the new failure domains require that.")
]
