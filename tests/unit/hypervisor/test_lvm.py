"""What is read from the reports of vgs and lvs. ``tests/drivers/test_lvm.py`` has the driver on real LVM."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.hypervisor.storage import lvm
from girginosvm.hypervisor.storage.lvm_pool import LvmVolumes

VM = "0a1b2c3d-0000-4000-8000-000000000001"
GROUP = {"vg_uuid": "group", "vg_size": str(8 * GIB), "vg_free": str(2 * GIB), "vg_missing_pv_count": "0"}
VOLUME = {
    "vg_name": "vg0",
    "lv_name": "tp0",
    "lv_uuid": "pool",
    "lv_size": str(4 * GIB),
    "lv_tags": "",
    "lv_layout": "thin,pool",
    "lv_role": "private",
    "lv_device_open": "open",
    "pool_lv": "",
    "data_percent": "25.00",
    "metadata_percent": "10.10",
    "zero": "zero",
}


@pytest.fixture
def reports(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[dict[str, str]]]:
    """The rows that vgs and lvs report."""
    rows: dict[str, list[dict[str, str]]] = {"vgs": [GROUP], "lvs": [VOLUME]}

    async def run_checked(program: str, *_: str, **__: Any) -> str:
        report = {program.removesuffix("s"): rows[program]}
        return msgspec.json.encode({"report": [report]}).decode()

    monkeypatch.setattr(lvm, "run_checked", run_checked)
    return rows


async def test_free_space_of_a_thin_pool_is_that_of_its_data(reports: dict[str, Any]) -> None:
    group, thin_pool = await lvm.find_pool("/dev/vg0"), await lvm.find_pool("/dev/vg0/tp0")
    assert (group.capacity_bytes, group.free_bytes, group.filesystem) == (8 * GIB, 2 * GIB, "group")
    assert (thin_pool.capacity_bytes, thin_pool.free_bytes, thin_pool.filesystem) == (4 * GIB, 3 * GIB, "pool")
    assert not group.problem + thin_pool.problem


@pytest.mark.parametrize(
    ("change", "advice"),
    [
        ({"data_percent": "95.01"}, "lvextend -L +100G vg0/tp0"),
        ({"metadata_percent": "90.01"}, "lvextend --poolmetadatasize +1G vg0/tp0"),
        ({"zero": ""}, "lvchange --zero y vg0/tp0"),
        ({"data_percent": ""}, "lvchange -ay vg0/tp0"),
    ],
)
async def test_thin_pool_that_can_take_no_disks_has_a_problem(
    reports: dict[str, Any], change: dict[str, str], advice: str
) -> None:
    reports["lvs"] = [VOLUME | change]
    assert (await lvm.find_pool("/dev/vg0/tp0")).problem.endswith(advice)


async def test_volume_group_with_a_missing_disk_has_a_problem(reports: dict[str, Any]) -> None:
    reports["vgs"] = [GROUP | {"vg_missing_pv_count": "1"}]
    assert "a disk of volume group vg0 is missing" in (await lvm.find_pool("/dev/vg0")).problem


async def test_only_volumes_with_our_name_and_tag_are_listed(reports: dict[str, Any]) -> None:
    ours = VOLUME | {"lv_name": f"{VM}-0", "lv_tags": "backup,girginosvm", "lv_layout": "thin,sparse", "pool_lv": "tp0"}
    reports["lvs"] = [
        ours,
        ours | {"lv_name": f"{VM}-1", "lv_tags": "backup"},
        ours | {"lv_name": "home"},
        ours | {"lv_name": f"{VM}-2", "lv_tags": "girginosvm,girginosvm-incomplete"},
    ]
    volumes = LvmVolumes()
    in_group, in_thin_pool = await volumes.observe("/dev/vg0"), await volumes.observe("/dev/vg0/tp0")
    assert [(volume.path, volume.allocated_bytes) for volume in in_group] == [(f"/dev/vg0/{VM}-0", 0)]
    assert [(volume.path, volume.allocated_bytes) for volume in in_thin_pool] == [(f"/dev/vg0/{VM}-0", GIB)]


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"lv_tags": ""}, "is left alone"),
        ({"lv_role": "public,origin,thickorigin"}, "has snapshots"),
    ],
)
async def test_other_peoples_volumes_are_not_deleted(
    reports: dict[str, Any], change: dict[str, str], reason: str
) -> None:
    reports["lvs"] = [VOLUME | {"lv_name": f"{VM}-0", "lv_tags": "girginosvm", "lv_layout": "linear"} | change]
    with pytest.raises(HostError, match=reason):
        await LvmVolumes().remove(f"/dev/vg0/{VM}-0")
