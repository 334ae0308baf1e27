"""Paths of pools and disks: directories, volume groups and thin pools."""

import apsw
import pytest

from girginosvm.core.host import pool_paths
from girginosvm.core.storage.disks import is_drbd_device, is_drbd_device_sql
from girginosvm.core.storage.kinds import kind_of

VM = "0a1b2c3d-0000-4000-8000-000000000001"


@pytest.mark.parametrize(
    ("pool", "kind", "disk"),
    [
        ("/srv/fast", "directory", f"/srv/fast/{VM}-0.qcow2"),
        ("/dev/vg0", "lvm", f"/dev/vg0/{VM}-0"),
        ("/dev/vg0/tp0", "lvm-thin", f"/dev/vg0/{VM}-0"),
    ],
)
def test_path_tells_the_kind_of_a_pool(pool: str, kind: str, disk: str) -> None:
    disk_format = kind_of(pool).format
    assert kind_of(pool).name == kind
    assert pool_paths.disk_path(pool, f"{VM}-0", disk_format) == disk
    assert pool_paths.format_of(disk) == disk_format


def test_only_files_are_below_another_root() -> None:
    assert pool_paths.path_on_host("/srv/fast", "/tmp/node") == "/tmp/node/srv/fast"
    assert pool_paths.path_on_host("/dev/vg0/tp0", "/tmp/node") == "/dev/vg0/tp0"


def test_volume_group_cannot_be_named_as_a_directory() -> None:
    assert "name the volume group" in str(pool_paths.reserved_reason("/dev/vg0"))


@pytest.mark.parametrize(
    ("path", "is_device"),
    [("/dev/drbd1000", True), ("/dev/drbdpool/disk", False), ("/dev/drbd0/disk", False), ("/dev/drbd", False)],
)
def test_volume_group_whose_name_begins_with_drbd_is_no_replicated_disk(path: str, is_device: bool) -> None:
    in_sql = apsw.Connection(":memory:").execute(f"SELECT {is_drbd_device_sql('?1')}", (path,)).get
    assert (is_drbd_device(path), bool(in_sql)) == (is_device, is_device)
