"""The rows of sites, racks, devices and cables as records."""

from __future__ import annotations

import functools
import unicodedata
from typing import Final, Literal

from girginosvm.core.parsing.text import fold_case
from girginosvm.state.records import Record

DeviceKind = Literal["server", "switch", "power-strip", "other"]
Face = Literal["both", "front", "rear", "left", "right"]
CableKind = Literal["network", "power", "management"]

DEFAULT_UNITS: Final = 42
MAX_UNITS: Final = 100
HALF_WIDTHS: Final = ("left", "right")  # these take the whole depth


class Stored(Record, frozen=True, kw_only=True):
    """What all four tables have in common."""

    id: str
    created_index: int = 0  # 0 until the row is written


class StoredSite(Stored, frozen=True, kw_only=True):
    """A data center or a server room."""

    name: str
    key: str
    address: str = ""
    description: str = ""


class StoredRack(Stored, frozen=True, kw_only=True):
    """A rack, whose units are counted from 1 at the bottom. Room and row are labels."""

    site: str
    name: str
    key: str
    room: str = ""
    row: str = ""
    units: int = DEFAULT_UNITS
    description: str = ""


class StoredDevice(Stored, frozen=True, kw_only=True):
    """A device in a rack. ``unit`` is its lowest one, or 0 if it takes none. ``node`` is the name of a node."""

    rack: str
    name: str
    key: str
    kind: DeviceKind = "server"
    unit: int = 0
    height: int = 1
    face: Face = "both"
    node: str = ""
    manufacturer: str = ""
    model: str = ""
    serial: str = ""
    description: str = ""

    @property
    def top_unit(self) -> int:
        """The highest unit that the device takes, or 0."""
        return self.unit and self.unit + self.height - 1

    @property
    def units_text(self) -> str:
        """The units as administrators write them: ``U12``, ``U12-13``, or nothing."""
        return "" if not self.unit else f"U{self.unit}" if self.height == 1 else f"U{self.unit}-{self.top_unit}"

    def overlaps(self, other: StoredDevice) -> bool:
        """Return whether two devices of one rack need the same space."""
        shares_units = bool(self.unit) and self.unit <= other.top_unit and other.unit <= self.top_unit
        return shares_units and {self.face, other.face} not in ({"front", "rear"}, {"left", "right"})


class StoredCable(Stored, frozen=True, kw_only=True):
    """A cable between two ports. Power flows from end B to end A."""

    kind: CableKind
    a_device: str
    a_port: str
    b_device: str
    b_port: str
    label: str = ""


def clean_text(text: str) -> str:
    """Return a text in one line, with single blanks and in Unicode's composed form."""
    return unicodedata.normalize("NFC", " ".join(text.split()))


@functools.lru_cache(maxsize=4096)
def key_of(name: str) -> str:
    """Return a name in the form in which names are compared."""
    return fold_case(clean_text(name))
