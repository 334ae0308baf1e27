"""``LvmVolumes`` on a real volume group and thin pool, in a virtual host whose kernel has device mapper."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.parsing.units import MIB
from tests.support.lab.kernel_host import DATA_DISKS, KernelHosts
from tests.support.volume_scenarios import VM

pytestmark = pytest.mark.lab
REPO = Path(__file__).parents[2]
CONTENT = b"boot" + bytes(MIB) + b"end"


@pytest.fixture(scope="module")
def seen(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """What ``tests/support/lvm_scenario.py`` has seen in the host."""
    folder = tmp_path_factory.mktemp("image")
    (folder / "raw").write_bytes(CONTENT)
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", folder / "raw", folder / "qcow2"], check=True)
    command = (sys.executable, "-m", "tests.support.lvm_scenario", DATA_DISKS[0], folder / "qcow2")
    with KernelHosts(1) as hosts:
        return json.loads(hosts.hosts[0].run("env", f"PYTHONPATH={REPO}", *command, timeout=200).stdout)


@pytest.mark.parametrize("pool", ["/dev/vg0", "/dev/vg0/tp0"])
def test_new_disk_has_its_image_and_no_old_data(seen: Any, pool: str) -> None:
    assert seen["contents"][pool].encode("latin-1") == CONTENT


@pytest.mark.parametrize("pool", ["/dev/vg0", "/dev/vg0/tp0"])
def test_restored_disk_has_no_old_data_where_the_backup_has_zeros(seen: Any, pool: str) -> None:
    assert seen["restored"][pool] == [f"{9 * MIB} b'restored'"]


@pytest.mark.parametrize("pool", ["/dev/vg0", "/dev/vg0/tp0"])
def test_enlarged_disk_keeps_its_data_and_has_no_old_data(seen: Any, pool: str) -> None:
    size_bytes, content = seen["grown"][pool]
    assert (size_bytes, len(content)) == (16 * MIB, len(CONTENT))
    assert content.encode("latin-1") == CONTENT


def test_own_complete_disks_are_listed_with_rounded_size(seen: Any) -> None:
    """Thin disks use no space of the volume group itself."""
    disks = [(disk["path"], disk["size_bytes"], disk["allocated_bytes"]) for disk in seen["observed"]]
    assert disks == [(f"/dev/vg0/{VM}-0", 8 * MIB, 8 * MIB), (f"/dev/vg0/{VM}-1", 8 * MIB, 0)]


def test_thin_pool_reports_its_own_space(seen: Any) -> None:
    facts = seen["thin_pool"]
    assert (facts["problem"], facts["capacity_bytes"]) == ("", 32 * MIB)
    assert 24 * MIB < facts["free_bytes"] < 32 * MIB


def test_deleted_disks_are_gone_and_other_volumes_stay(seen: Any) -> None:
    assert seen["leftovers"] == [f"/dev/vg0/{VM}-7"]
    assert "home" in seen["devices"]
    assert not [name for name in seen["devices"] if VM in name]
