"""Compares measured values with their limits. Pure.

Each function returns findings: their codes, each with a detail that may be empty. ``before`` has the codes of the last
report. A value that hovers at its limit has to get clearly better before its finding ends.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from girginosvm.core.host.disk_types import ScannedArray, SmartValues, Space
from girginosvm.core.parsing.units import GIB, MIB, format_size
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.storage.health.history import DAY_MS, KnownDisk
from girginosvm.features.storage.health.layout import LocalPool

Findings = dict[str, Message | str]

_WORN_PERCENT: Final = 90
_SPARE_MARGIN_PERCENT: Final = 10
_HOT_C: Final = {"hdd": 60, "ssd": 70}  # for a disk that names no limit; NVMe has a warning of its own
_COOLING_C: Final = 5
_MIN_INODES: Final = 100
_LOW_INODES_PERCENT: Final = 5
_METADATA_PERCENT: Final = {"metadata-full": 90, "metadata-low": 80}
_RECOVERY_PERCENT: Final = 110  # of a limit for free space or inodes
# The bits of NVMe's critical warning.
_SPARE_BIT: Final = 1
_TEMPERATURE_BIT: Final = 2
_RELIABILITY_BIT: Final = 4
_OTHER_BITS: Final = {
    _RELIABILITY_BIT: phrase("its reliability is degraded"),
    8: phrase("it is read-only"),
    16: phrase("its protection against power loss has failed"),
}
_GAPS: Final = {
    "no-program": "smartctl-missing",
    "timeout": "smart-timeout",
    "unreadable": "smart-unreadable",
    "unsupported": "smart-unsupported",
}


def check_disk(known: KnownDisk, arrays: Collection[ScannedArray], now_ms: int, before: Collection[str]) -> Findings:
    """Return the findings of a disk. What its last SMART values have shown stays until there are new ones."""
    disk = known.disk
    if known.is_missed:
        return {"missing": ""}
    found = _check_smart(known.smart, disk.media, before) if known.smart else {}
    if disk.is_offline:
        found["offline"] = ""
    if known.io_errors:
        found["io-errors"] = str(known.io_errors)
    if names := [array.name for array in arrays if disk.name in array.faulty_disks]:
        found["raid-faulty"] = ", ".join(names)
    if disk.smart_gap == "asleep":
        if not known.smart or now_ms - known.smart_at_ms >= DAY_MS:
            found["asleep"] = ""
    elif disk.smart_gap and (disk.media != "virtual" or known.smart or disk.smart_gap == "timeout"):
        found[_GAPS[disk.smart_gap]] = disk.smart_error
    return found


def _check_smart(smart: SmartValues, media: str, before: Collection[str]) -> Findings:
    found: Findings = {}
    bits = smart.critical_warning or 0
    if smart.passed is False and not bits:  # NVMe fails it for each warning, also for heat
        found["smart-failed"] = ""
    other_bits = bits & ~(_SPARE_BIT | _TEMPERATURE_BIT)
    if other_bits and not (other_bits == _RELIABILITY_BIT and _is_only_worn(smart)):
        texts = [text for bit, text in _OTHER_BITS.items() if bit & bits]
        found["critical-warning"] = clauses(texts) if texts else hex(other_bits)
    spare, minimum = smart.spare_percent or 0, smart.min_spare_percent or 0
    if bits & _SPARE_BIT or spare < minimum:
        found["spare-exhausted"] = f"{spare} %"
    elif _has_few_spares(smart):
        found["spare-low"] = f"{spare} %"
    if (smart.used_percent or 0) >= _WORN_PERCENT:
        found["worn"] = phrase("{percent} % used", percent=smart.used_percent)
    counts = {
        "pending-sectors": smart.pending_sectors,
        "media-errors": smart.media_errors,
        "reallocated-sectors": smart.reallocated_sectors,
    }
    found |= {code: str(count) for code, count in counts.items() if count}
    limit, temperature = smart.max_temperature_c or _HOT_C.get(media), smart.temperature_c
    if bits & _TEMPERATURE_BIT or (limit and temperature and temperature >= limit - _COOLING_C * ("hot" in before)):
        found["hot"] = f"{temperature} °C" if temperature else ""
    return found


def _has_few_spares(smart: SmartValues) -> bool:
    minimum = smart.min_spare_percent or 0  # some makers set it to 99
    return bool(minimum) and (smart.spare_percent or 0) < min(minimum + _SPARE_MARGIN_PERCENT, 50)


def _is_only_worn(smart: SmartValues) -> bool:
    """Return whether wear alone explains that an NVMe disk reports degraded reliability, as many do at 100 %."""
    return (smart.used_percent or 0) >= 100 and smart.media_errors == 0 and not _has_few_spares(smart)


def check_array(array: ScannedArray) -> Findings:
    """Return the findings of a RAID array."""
    if array.has_failed:
        return {"raid-failed": ""}
    if array.missing:
        return {"raid-rebuilding" if array.is_rebuilding else "raid-degraded": ""}
    return {}


def check_pool(pool: LocalPool, space: Space, before: Collection[str]) -> Findings:
    """Return the findings of a pool's space. The volumes of a volume group have all their space from the beginning, so
    a full one stops no VM."""
    full_bytes = space.capacity_bytes // 100 if kind_of(pool.path).is_thin else 0
    return _check_space(space, full_bytes, space.capacity_bytes * pool.reserve_percent // 100, before)


def check_database(space: Space, before: Collection[str]) -> Findings:
    """Return the findings of the file system with the database. The limits are those of `doctor`."""
    return _check_space(space, 64 * MIB, max(GIB, space.capacity_bytes // 20), before)


def _check_space(space: Space, full_bytes: int, low_bytes: int, before: Collection[str]) -> Findings:
    def first_below(free: int, limits: dict[str, int], detail: Message | str) -> Findings:
        for code, limit in limits.items():
            if free * 100 < limit * (_RECOVERY_PERCENT if code in before else 100):
                return {code: detail}
        return {}

    found = first_below(space.free_bytes, {"space-full": full_bytes, "space-low": low_bytes}, free_space(space))
    if space.inodes:
        limits = {"inodes-full": _MIN_INODES, "inodes-low": space.inodes * _LOW_INODES_PERCENT // 100}
        found |= first_below(space.free_inodes, limits, phrase("{count} inodes are free", count=space.free_inodes))
    if (percent := space.metadata_percent) is not None:
        limits = {code: 100 - limit for code, limit in _METADATA_PERCENT.items()}
        found |= first_below(100 - percent, limits, phrase("{percent} % used", percent=percent))
    if space.is_read_only:
        found["read-only"] = ""
    return found


def free_space(space: Space) -> Message:
    """Return the text for the free space."""
    return phrase("{free} of {all} free", free=format_size(space.free_bytes), all=format_size(space.capacity_bytes))
