"""Which block devices have a guest's data. ``tests/drivers/test_guest_raid_on_lvm_and_drbd.py`` has real ones."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.hypervisor.disks import guest_devices, scan
from girginosvm.hypervisor.process import ProcessResult
from tests.unit.hypervisor.disks.test_scan import write_attributes

VM = "0194a1b2-7c3d-7e4f-8a5b-6c7d8e9f0a1b"
MAPPED = VM.replace("-", "--")
RULE = Path(__file__).parents[4] / "packaging/rpm" / guest_devices.RULE


def stack(sysfs: Path, holder: str, *slaves: str) -> None:
    for slave in slaves:
        for link, target in ((f"{holder}/slaves/{slave}", slave), (f"{slave}/holders/{holder}", holder)):
            (sysfs / "block" / link).parent.mkdir(parents=True, exist_ok=True)
            (sysfs / "block" / link).symlink_to(sysfs / "block" / target)
        if holder.startswith("md"):
            write_attributes(sysfs, holder, {f"md/dev-{slave}/state": "in_sync"})


@pytest.fixture
def sysfs(tmp_path: Path) -> Path:
    """md0 is the host's. md127 is a guest's, with a volume. A guest's disk has got into md1 of the host."""
    for number in range(3):
        write_attributes(tmp_path, f"dm-{number}", {"dm/name": f"vg0-{MAPPED}--{number}"})
    write_attributes(tmp_path, "dm-8", {"dm/name": "vg1-root"})
    write_attributes(tmp_path, "loop0", {"loop/backing_file": f"/srv/{VM}-0.raw"})
    write_attributes(tmp_path, "loop1", {"loop/backing_file": "/srv/pool.raw"})
    for holder, *slaves in (
        ("md0", "sda", "sdb"),
        ("md127", "dm-0", "dm-1"),
        ("dm-9", "md127"),
        ("md1", "sdc", "dm-2"),
        ("dm-8", "md1"),
        ("drbd1000", "loop0"),
    ):
        stack(tmp_path, holder, *slaves)
    return tmp_path


@pytest.mark.parametrize(
    ("device", "attribute", "text", "expected"),
    [
        ("dm-1", "dm/name", f"vg0-{MAPPED}--0", True),
        ("dm-1", "dm/name", f"my--vg---{MAPPED}--0--snap6c7d8e9f0a1b", True),
        ("dm-1", "dm/name", f"vg0-{DRILL_VM.replace('-', '--')}--0", True),
        ("dm-1", "dm/name", "almalinux-root", False),
        ("dm-1", "dm/name", f"vg0-{MAPPED}", False),
        ("dm-1", "dm/name", f"ceph--{MAPPED}-osd--block--{MAPPED}", False),
        ("dm-1", "dm/name", f"luks-{VM}", False),
        ("loop1", "loop/backing_file", f"/srv/my vms/{VM}-0-3.raw", True),
        ("loop1", "loop/backing_file", f"/srv/{VM}-0.raw (deleted)", True),
        ("loop1", "loop/backing_file", "/srv/pool.raw", False),
    ],
)
def test_rule_and_agent_recognize_the_same_devices(
    tmp_path: Path, device: str, attribute: str, text: str, expected: bool
) -> None:
    write_attributes(tmp_path, device, {attribute: text})
    patterns = re.findall(rf'ATTRS?{{{attribute}}}=="([^"]+)"', RULE.read_text())
    assert any(fnmatchcase(text, pattern) for pattern in patterns) is expected
    assert guest_devices.is_guest_device(tmp_path / "block" / device) is expected


def test_storage_health_has_each_array_with_a_disk_of_the_host_and_no_other(sysfs: Path) -> None:
    assert [array.name for array in scan.arrays_of_host(sysfs)] == ["md0", "md1"]


def test_doctor_learns_of_all_that_holds_a_disk_except_drbd(sysfs: Path) -> None:
    assert [holder for holder, _ in guest_devices.list_holders(sysfs)] == ["md127", "md127", "md1"]


def test_only_what_is_built_on_guests_alone_is_stopped_from_the_top(sysfs: Path) -> None:
    found = [[holder.name for holder in guest_devices._holders_of(sysfs / "block" / name)] for name in ("dm-0", "dm-2")]
    assert found == [["dm-9", "md127"], []]


def test_rule_is_missed_only_where_udev_runs_and_also_if_it_is_masked(tmp_path: Path) -> None:
    assert not guest_devices.lacks_rule(tmp_path)
    found = []
    for name, text in (("run/udev/control", ""), ("usr/lib/udev/rules.d/", "rule"), ("etc/udev/rules.d/", "")):
        file = tmp_path / (name + guest_devices.RULE * name.endswith("/"))
        file.parent.mkdir(parents=True)
        file.write_text(text)
        found.append(guest_devices.lacks_rule(tmp_path))
    assert found == [True, False, True]


@pytest.mark.parametrize(
    ("own", "kept"), [("", ""), ('global_filter=["r|/dev/sdb|","a|.*|"]\n', ', "r|/dev/sdb|","a|.*|"')]
)
async def test_lvm_ignores_devices_of_guests_and_keeps_its_filter_unless_it_has_a_devices_file(
    sysfs: Path, monkeypatch: pytest.MonkeyPatch, own: str, kept: str
) -> None:
    async def lvmconfig(*_: str) -> ProcessResult:
        return ProcessResult(0 if own else 5, own, "", 1)

    for name, value in {"SYSFS": sysfs, "_LVM_SETTINGS": sysfs, "run": lvmconfig, "_own_filters": {}}.items():
        monkeypatch.setattr(guest_devices, name, value)
    expected = f'devices {{ global_filter = [ "r#^/dev/(drbd1000|loop0)$#"{kept} ] }}'
    assert await guest_devices.lvm_options() == ("--config", expected)
    (sysfs / "devices").mkdir()
    (sysfs / "devices/system.devices").touch()
    assert await guest_devices.lvm_options() == ()


async def test_lvm_ignores_the_luns_of_pools_and_never_one_that_the_host_uses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lvmconfig(*_: str) -> ProcessResult:
        return ProcessResult(5, "", "", 1)

    devices = {
        "dm-0": {"dm/name": "san", "dm/uuid": "mpath-3600a", "slaves/sdb/device/state": "running"},
        "dm-1": {"dm/name": "gvm.gate.3600a"},
        "dm-2": {"dm/name": "cut-off", "dm/uuid": "mpath-3600b", "slaves/sdc/device/state": "blocked"},
        "dm-3": {"dm/name": "system", "dm/uuid": "mpath-3600c", "holders/dm-9": ""},
        "dm-4": {"dm/name": "spare", "dm/uuid": "mpath-3600d", "slaves/sdd/device/state": "running"},
    }
    for device, files in devices.items():
        for name, text in files.items():
            (file := tmp_path / "block" / device / name).parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
    for name, value in {"SYSFS": tmp_path, "_LVM_SETTINGS": tmp_path, "run": lvmconfig, "_own_filters": {}}.items():
        monkeypatch.setattr(guest_devices, name, value)
    pattern = (await guest_devices.lvm_options())[1].split("#")[1]
    hidden = ["dm-0", "dm-1", "dm-2", "mapper/san", "mapper/gvm.gate.3600a", "disk/by-id/wwn-0x600a"]
    shown = ["dm-3", "dm-4", "dm-10", "mapper/system", "mapper/san2", "disk/by-id/wwn-0x600c", "sda"]
    assert [name for name in hidden + shown if re.search(pattern, f"/dev/{name}")] == hidden
