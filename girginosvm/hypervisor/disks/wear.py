"""Tells from the report of smartctl how much of its rated life an ATA SSD has used."""

from __future__ import annotations

import re
from typing import Any, Final

import msgspec

# "Percentage Used Endurance Indicator" in the device statistics of ACS-3. It is one byte.
_SSD_PAGE: Final = 7
_ENDURANCE_OFFSET: Final = 8
_MAX_BYTE: Final = 255
# The attributes whose values count down from 100 to the end of the life, by family and model; the first match counts.
# A name proves nothing: smartctl gives it to unknown disks too, and at WD "Media_Wearout_Indicator" counts upwards.
_LIFE_LEFT: Final = {
    r"Dell Certified Intel|Sandisk SATA Cloudspeed": (245,),
    r"(?:Intel|Solidigm)(?!.*SSDSC.K[FIW])": (233,),  # not those with a controller of Silicon Motion
    r"Samsung|MZ-?7": (177, 173),
    r"Crucial|Micron|CT\d+[BM]X": (202,),
    r"Kingston SSDNow UV|Seagate Nytro|SandForce": (231,),
}
_WRAPPING_ATTRIBUTE: Final = 202


class _Statistic(msgspec.Struct):
    offset: int = 0
    value: int | None = None  # missing while the disk marks it as not valid


class _Page(msgspec.Struct):
    number: int = 0
    table: list[_Statistic] = []


class _Statistics(msgspec.Struct):
    pages: list[_Page | None] = []  # null for a page that is empty


class _Raw(msgspec.Struct):
    value: int = 0


class _Attribute(msgspec.Struct):
    id: int = 0
    value: int | None = None
    raw: _Raw = msgspec.field(default_factory=_Raw)


class _Attributes(msgspec.Struct):
    table: list[_Attribute] = []


class _Report(msgspec.Struct):
    model_family: str = ""
    model_name: str = ""
    ata_device_statistics: _Statistics = msgspec.field(default_factory=_Statistics)
    ata_smart_attributes: _Attributes = msgspec.field(default_factory=_Attributes)


def used_percent(report: dict[str, Any]) -> int | None:
    """Return the percentage of the rated life that is used, or None if it is unknown.

    The standard figure counts, unless the maker's attribute says more: in some disks that figure stays near 0.
    """
    try:
        known = msgspec.convert(report, _Report)
    except msgspec.ValidationError:
        return None
    return max(
        (figure for figure in (_standard_figure(known), _makers_figure(known)) if figure is not None), default=None
    )


def _standard_figure(report: _Report) -> int | None:
    """Disks with a controller of SandForce say 255 at any age, so that value says nothing."""
    pages = (page for page in report.ata_device_statistics.pages if page and page.number == _SSD_PAGE)
    value = next((entry.value for page in pages for entry in page.table if entry.offset == _ENDURANCE_OFFSET), None)
    return None if value == _MAX_BYTE else value


def _makers_figure(report: _Report) -> int | None:
    disk = f"{report.model_family} {report.model_name}".strip()
    numbers = next((numbers for maker, numbers in _LIFE_LEFT.items() if re.match(maker, disk, re.IGNORECASE)), ())
    by_number = {attribute.id: attribute for attribute in report.ata_smart_attributes.table}
    attribute = next((by_number[number] for number in numbers if number in by_number), None)
    if attribute is None or attribute.value is None:
        return None
    # Crucial counts the used life in the raw value. The other value continues below 0: 195 is 161 % used.
    if attribute.id == _WRAPPING_ATTRIBUTE and (100 - attribute.raw.value) % (_MAX_BYTE + 1) == attribute.value:
        return attribute.raw.value
    return 100 - attribute.value if attribute.value <= 100 else None
