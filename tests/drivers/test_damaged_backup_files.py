"""Single files of a backup with a changed byte, with real libguestfs."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from girginosvm.core.parsing.units import MIB
from tests.integration.test_damaged_backup_places import add_far_destination, girginosvm, largest, states
from tests.integration.test_vm_backups import BackupNode
from tests.support.guest_disks import back_up_disks, make_disk, run_files
from tests.support.repositories import change_byte, files_of

pytestmark = [pytest.mark.host, pytest.mark.soak]

LARGE = random.Random(1).randbytes(12 * MIB)


@pytest.mark.parametrize("has_copy", [True, False])
def test_damage_is_reported_and_what_is_intact_can_be_read(tmp_path: Path, has_copy: bool) -> None:
    (files := tmp_path / "files").mkdir()
    (files / "large").write_bytes(LARGE)
    (files / "a-small-one").write_text("intact")
    disk = make_disk(tmp_path / "disk.raw", files, label="data", is_partitioned=False)
    with BackupNode(tmp_path / "n1", tmp_path / "share") as node:
        backup = back_up_disks(node.set_up(), "web", [disk])
        if has_copy:
            add_far_destination(node)
            girginosvm(node, "backup copy nas --to far")
        pack = largest(files_of(node.share / backup["repository"], "data"))
        change_byte(pack, pack.stat().st_size // 2)
        # A download that has begun ends at the damage. Its repetition gets the next place.
        first, second = (run_files(node, backup, "/large", "--output", "-") for _ in range(2))
        assert first.returncode != 0 or first.stdout == LARGE
        assert (second.returncode == 0, second.stdout == LARGE) == (has_copy, has_copy), second.stderr
        assert run_files(node, backup, "/a-small-one", "--output", "-").stdout == b"intact"
        assert ("nas", "damaged") in states(node, backup["vm"])
