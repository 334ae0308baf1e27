"""The output of smartctl for ATA, SCSI and NVMe, in the format of smartmontools 7, and a smartctl that hangs."""

from __future__ import annotations

import fcntl
import json
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.host.disk_types import ScannedDisk, SmartValues
from girginosvm.hypervisor import process
from girginosvm.hypervisor.disks.smart import parse_smartctl, read_smart

DISK = ScannedDisk(key="k", name="sdzz", model="WDC WD40EFRX-68N", media="hdd", size_bytes=1)


def parse(**report: Any) -> ScannedDisk:
    return parse_smartctl(DISK, json.dumps({"json_format_version": [1, 0], **report}))


def attribute(number: int, name: str, value: int, raw: int, text: str = "", **more: Any) -> dict[str, Any]:
    fields = {"when_failed": "", "flags": {"prefailure": False}, "raw": {"value": raw, "string": text or str(raw)}}
    return {"id": number, "name": name, "value": value, "worst": value, "thresh": 10, **fields, **more}


def messages(text: str) -> dict[str, Any]:
    return {"version": [7, 4], "messages": [{"string": text, "severity": "error"}], "exit_status": 2}


def test_ata_counts_are_unpacked_and_found_by_name() -> None:
    table = [
        attribute(1, "Raw_Read_Error_Rate", 83, 203_444_120),  # large on healthy disks of some makers
        attribute(5, "Reallocated_Sector_Ct", 99, 131_072_008, "8 (2000 0)"),
        attribute(187, "Reported_Uncorrect", 98, 2),
        attribute(190, "Airflow_Temperature_Cel", 9, 91, when_failed="now"),
        attribute(197, "Current_Pending_Sector", 100, 16),
        attribute(198, "Offline_Uncorrectable", 100, 3),
        attribute(233, "NAND_GB_Written_TLC", 1, 4000),
    ]
    disk = parse(
        model_name="WDC WD40EFRX-68N32N0",
        smart_status={"passed": True},
        ata_smart_attributes={"revision": 16, "table": table},
        temperature={"current": 38},
        power_on_time={"hours": 41_002},
    )
    assert (disk.model, disk.smart_gap) == ("WDC WD40EFRX-68N32N0", "")
    assert disk.smart == SmartValues(
        passed=True,
        reallocated_sectors=8,
        pending_sectors=16,
        media_errors=2,
        temperature_c=38,
        power_on_hours=41_002,
    )


CRUCIAL = ("Crucial/Micron Client SSDs", "CT1000MX500SSD1")
WD = ("WD Blue / Red / Green SSDs", "WDC  WDS100T1R0A-68A4W0")
INTEL = ("Intel 520 Series SSDs", "INTEL SSDSC2CW120A3")
UNKNOWN = ("", "SuperMicro SSD")
WEAROUT = "Media_Wearout_Indicator"


@pytest.mark.parametrize(
    ("disk", "values", "standard", "used"),
    [
        (CRUCIAL, (202, "Percent_Lifetime_Remain", 195, 161), None, 161),
        (CRUCIAL, (202, "Percent_Lifetime_Remain", 60, 296), None, 296),
        (CRUCIAL, (202, "Percent_Lifetime_Remain", 93, 93), None, 7),  # the BX500 has no used life in the raw value
        (CRUCIAL, (202, "Percent_Lifetime_Remain", 0, 100), 130, 130),
        (CRUCIAL, (202, "Percent_Lifetime_Remain", 182, 174), 2, 174),
        (WD, (230, WEAROUT, 2, 0x020A01140210), None, None),
        (WD, (230, WEAROUT, 2, 0x020A01140210), 1, 1),
        (WD, (230, WEAROUT, 100, 0x6D076A466D07), 106, 106),
        (INTEL, (233, WEAROUT, 94, 0), 255, 6),
        (("", "INTEL SSDSC2KW256G8"), (233, WEAROUT, 5, 0), None, None),
        (("Dell Certified Intel S3520 Series SSDs", "SSDSC2BB480G7R"), (245, "Percent_Life_Remaining", 8, 8), None, 92),
        (("", "Samsung SSD 860 EVO 1TB"), (177, "Wear_Leveling_Count", 93, 140), None, 7),
        (("", "Samsung SSD 860 EVO 1TB"), (177, "Wear_Leveling_Count", 200, 140), None, None),
        (UNKNOWN, (177, "Wear_Leveling_Count", 0, 0), None, None),
        (UNKNOWN, (177, "Wear_Leveling_Count", 100, 0), 255, None),
        (UNKNOWN, (177, "Wear_Leveling_Count", 0, 0), 0, 0),
    ],
)
def test_wear_is_the_standard_figure_or_an_attribute_whose_sense_is_known(
    disk: tuple[str, str], values: tuple[int, str, int, int], standard: int | None, used: int | None
) -> None:
    entry = {"offset": 8, "size": 1} | ({} if standard is None else {"value": standard})
    pages = [None, {"number": 1, "table": [{"offset": 8, "value": 77}]}, {"number": 7, "table": [entry]}]
    report = {"ata_smart_attributes": {"table": [attribute(*values)]}, "ata_device_statistics": {"pages": pages}}
    assert parse(model_family=disk[0], model_name=disk[1], **report).smart.used_percent == used


def test_wear_of_scsi_is_found_under_its_newer_name() -> None:
    assert parse(smart_status={"passed": True}, endurance_used={"current_percent": 4}).smart.used_percent == 4


def test_failing_attribute_replaces_a_missing_self_assessment() -> None:
    failing = attribute(5, "Reallocated_Sector_Ct", 2, 4011, when_failed="now", flags={"prefailure": True})
    assert parse(ata_smart_attributes={"table": [failing]}).smart.passed is False


def test_scsi_has_defects_and_uncorrected_errors() -> None:
    log = {"read": {"total_errors_corrected": 900, "total_uncorrected_errors": 2}}
    disk = parse(
        smart_status={"passed": False, "scsi": {"asc": 93, "ascq": 50}},
        temperature={"current": 41, "drive_trip": 65},
        scsi_grown_defect_list=14,
        scsi_percentage_used_endurance_indicator=4,
        scsi_error_counter_log={**log, "write": {"total_uncorrected_errors": 1}},
    )
    assert disk.smart == SmartValues(
        passed=False, used_percent=4, reallocated_sectors=14, media_errors=3, temperature_c=41, max_temperature_c=65
    )


def test_nvme_has_its_log_also_with_counters_of_128_bits() -> None:
    log = {"critical_warning": 5, "available_spare": 4, "available_spare_threshold": 10, "percentage_used": 255}
    disk = parse(smart_status={"passed": False}, nvme_smart_health_information_log={**log, "media_errors": 2**100})
    assert disk.smart == SmartValues(
        passed=False, critical_warning=5, spare_percent=4, min_spare_percent=10, used_percent=255, media_errors=2**53
    )


@pytest.mark.parametrize(
    ("report", "gap"),
    [
        ({"smartctl": messages("Device is in STANDBY mode, exit(2)")}, "asleep"),
        ({"smartctl": messages("Device is in STANDBY BY TIMER mode, exit(2)")}, "asleep"),
        ({"smartctl": messages("/dev/sdzz: Unknown USB bridge [0x152d:0x0578 (0x214)]")}, "unsupported"),
        ({"smartctl": messages("DELL or MegaRaid controller, please try adding '-d megaraid,N'")}, "unsupported"),
        ({"smart_support": {"available": False}, "temperature": {"current": 0}}, "unsupported"),
        ({"smart_support": {"available": True, "enabled": False}}, "unsupported"),
        # The volume of a RAID controller passes, whatever its disks do.
        ({"smart_support": {"available": False}, "smart_status": {"passed": True}}, "unsupported"),
        ({"smartctl": messages("Smartctl open device: /dev/sdzz failed: Permission denied")}, "unreadable"),
        ({"smart_status": "?", "temperature": []}, "unreadable"),
    ],
)
def test_report_without_values_says_why(report: dict[str, Any], gap: str) -> None:
    disk = parse(**report)
    assert (disk.smart, disk.smart_gap) == (None, gap)


@pytest.mark.parametrize("output", ["", "=======> UNRECOGNIZED OPTION: json", '{"smart_status": {"pas', "[]"])
def test_output_that_is_no_report_is_unreadable(output: str) -> None:
    assert parse_smartctl(DISK, output).smart_gap == "unreadable"


async def test_smartctl_that_is_missing_or_hangs_gives_no_values(tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.setitem(process._ENVIRONMENT, "PATH", str(tmp_path))
    assert (await read_smart(DISK, tmp_path, 30)).smart_gap == "no-program"
    program = tmp_path / "smartctl"
    program.write_text('#!/bin/sh\necho "$@" >"$0.arguments"\n')
    program.chmod(0o755)
    with (tmp_path / DISK.name).open("w") as lock:  # that of an earlier one, which could not be killed
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert (await read_smart(DISK, tmp_path, 30)).smart_gap == "timeout"
        assert not (tmp_path / "smartctl.arguments").exists()
    await read_smart(DISK, tmp_path, 30)
    assert "--nocheck standby" in (tmp_path / "smartctl.arguments").read_text()
    await read_smart(replace(DISK, media="ssd"), tmp_path, 30)
    assert "--log ssd" in (tmp_path / "smartctl.arguments").read_text()
    program.write_text("#!/bin/sh\nexec /bin/sleep 600\n")
    assert (await read_smart(DISK, tmp_path, 0.1)).smart_gap == "timeout"
