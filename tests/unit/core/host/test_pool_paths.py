"""Paths of pools and disks: directories, volume groups and thin pools."""

import pytest

from girginosvm.core.host import pool_paths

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
    disk_format = pool_paths.default_format(pool)
    assert pool_paths.pool_kind(pool) == kind
    assert pool_paths.disk_path(pool, f"{VM}-0", disk_format) == disk
    assert pool_paths.format_of(disk) == disk_format


def test_only_files_are_below_another_root() -> None:
    assert pool_paths.path_on_host("/srv/fast", "/tmp/node") == "/tmp/node/srv/fast"
    assert pool_paths.path_on_host("/dev/vg0/tp0", "/tmp/node") == "/dev/vg0/tp0"


def test_volume_group_cannot_be_named_as_a_directory() -> None:
    assert "name the volume group" in str(pool_paths.reserved_reason("/dev/vg0"))
