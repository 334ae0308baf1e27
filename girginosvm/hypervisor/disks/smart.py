"""Asks smartctl for the SMART values of a disk (smartctl(8)), and reads its JSON for ATA, SCSI and NVMe."""

from __future__ import annotations

import asyncio
import fcntl
import re
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.disk_types import ScannedDisk, SmartValues
from girginosvm.hypervisor import process
from girginosvm.hypervisor.disks import block_devices, wear

_ASLEEP: Final = re.compile(r"Device is in .+ mode, exit")
_UNSUPPORTED: Final = re.compile(r"Unknown USB bridge|Unable to detect device type|please try adding|requires option")
# Makers give one number of an ATA attribute several meanings, so the name from smartctl's database decides.
_REALLOCATED: Final = ("Reallocated_Sector_Ct", "Reallocate_NAND_Blk_Cnt", "Retired_Block_Count")
_PENDING: Final = ("Current_Pending_Sector", "Offline_Uncorrectable")
_UNCORRECTED: Final = ("Reported_Uncorrect", "Uncorrectable_Error_Cnt")


async def read_smart(disk: ScannedDisk, locks: Path, timeout_s: float) -> ScannedDisk:
    """Return the disk with its SMART values, or with the reason why there are none.

    A smartctl that waits for a dead disk cannot be killed. It keeps a lock in ``locks``, so that no other joins it.
    """
    if disk.name.startswith(("vd", "xvd", "mmcblk")):
        return replace(disk, smart_gap="unsupported")
    if block_devices.is_suspended(disk.name):
        return replace(disk, smart_gap="asleep")
    protocol = block_devices.protocol_of(disk.name)
    options: tuple[str, ...] = (
        ("--device", protocol) if protocol else ("--log", "error")
    )  # SCSI has its counters in that log
    if disk.media == "ssd":  # only the page with the wear: others would replace the temperature and its limit
        options += ("--log", "ssd")
    argv = ("smartctl", "--json", "--nocheck", "standby", "--info", "--health", "--attributes", *options)
    with (locks / disk.name).open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return replace(disk, smart_gap="timeout")
        running = asyncio.ensure_future(
            process.run(*argv, f"/dev/{disk.name}", timeout_s=timeout_s, descriptors=(lock.fileno(),))
        )
        await asyncio.wait([running], timeout=timeout_s + 1)
    try:
        return parse_smartctl(disk, running.result().out) if running.done() else replace(disk, smart_gap="timeout")
    except HostError as error:
        return replace(disk, smart_gap="no-program" if error.code == "program-missing" else "timeout")


def parse_smartctl(disk: ScannedDisk, output: str) -> ScannedDisk:
    """Add the output of smartctl to a disk. The exit code is no help: it also has bits for errors of years ago."""
    try:
        report = msgspec.json.decode(output, type=dict[str, Any])
    except msgspec.MsgspecError:
        return replace(disk, smart_gap="unreadable", smart_error=" ".join(output.split())[-200:])
    # The kernel has only 16 characters of an ATA disk's model.
    disk = replace(disk, model=str(report.get("model_name") or disk.model))
    values = _read_values(report)
    is_off = False in (_get(report, "smart_support", "available"), _get(report, "smart_support", "enabled"))
    # The volume of a RAID controller has no SMART and still passes, whatever its disks do.
    if values.passed is False or (values.passed and not is_off) or _get(report, "ata_smart_attributes", "table"):
        return replace(disk, smart=values)
    said = "; ".join(str(_get(entry, "string")) for entry in _get(report, "smartctl", "messages") or ())
    if _ASLEEP.search(said):
        return replace(disk, smart_gap="asleep")
    is_unsupported = is_off or _UNSUPPORTED.search(said)
    return replace(disk, smart_gap="unsupported" if is_unsupported else "unreadable", smart_error=said[:200])


def _read_values(report: dict[str, Any]) -> SmartValues:
    passed = _get(report, "smart_status", "passed")
    common = SmartValues(
        passed=passed if isinstance(passed, bool) else None,
        temperature_c=_number(report, "temperature", "current") or None,
        max_temperature_c=_number(report, "temperature", "op_limit_max")
        or _number(report, "temperature", "drive_trip")
        or None,
        power_on_hours=_number(report, "power_on_time", "hours"),
    )
    if log := report.get("nvme_smart_health_information_log"):
        return replace(
            common,
            critical_warning=_number(log, "critical_warning"),
            spare_percent=_number(log, "available_spare"),
            min_spare_percent=_number(log, "available_spare_threshold"),
            used_percent=_number(log, "percentage_used"),
            media_errors=_number(log, "media_errors"),
        )
    if table := _get(report, "ata_smart_attributes", "table"):
        common = replace(common, used_percent=wear.used_percent(report))
        return _add_ata_values(common, {_get(attribute, "name"): attribute for attribute in table})
    logs = (_get(report, "scsi_error_counter_log", kind) for kind in ("read", "write", "verify"))
    errors = [count for log in logs if (count := _number(log, "total_uncorrected_errors")) is not None]
    used = _number(report, "scsi_percentage_used_endurance_indicator")  # newer releases have another name for it
    return replace(
        common,
        used_percent=_number(report, "endurance_used", "current_percent") if used is None else used,
        reallocated_sectors=_number(report, "scsi_grown_defect_list"),
        media_errors=sum(errors) if errors else None,
    )


def _add_ata_values(common: SmartValues, attributes: dict[str, Any]) -> SmartValues:
    def count(names: tuple[str, ...]) -> int | None:
        # The raw value may pack several numbers. Its text begins with the count: "0 (2000 0)".
        matches = (re.match(r"\d+", str(_get(attributes, name, "raw", "string"))) for name in names)
        return max((int(match[0]) for match in matches if match), default=None)

    # Some bridges cannot pass the self-assessment on. A pre-failure attribute at its threshold means the same.
    is_failing = any(_get(a, "when_failed") == "now" and _get(a, "flags", "prefailure") for a in attributes.values())
    return replace(
        common,
        passed=False if is_failing else common.passed,
        reallocated_sectors=count(_REALLOCATED),
        pending_sectors=count(_PENDING),
        media_errors=count(_UNCORRECTED),
    )


def _get(value: Any, *keys: str) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _number(value: Any, *keys: str) -> int | None:
    """NVMe's counters have 128 bits."""
    number = _get(value, *keys)
    return min(number, 2**53) if isinstance(number, int) else None
