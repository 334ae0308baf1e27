"""Raw files below replicated disks."""

from __future__ import annotations

from pathlib import Path

from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.drbd import backing


def test_extended_file_gets_back_the_end_with_its_metadata(tmp_path: Path) -> None:
    volume = tmp_path / "0.raw"
    block = b"\1" * 60 + b"\x83\x74\x02\x6b" + b"\0" * 4032
    volume.write_bytes(bytes(4 * MIB - 4096) + block)
    with volume.open("r+b") as file:
        file.truncate(8 * MIB)
    assert not backing.has_metadata(str(volume))
    backing.restore_end(str(volume))
    assert volume.stat().st_size == 4 * MIB
    assert backing.has_metadata(str(volume))


def test_file_without_metadata_keeps_its_size(tmp_path: Path) -> None:
    volume = tmp_path / "0.raw"
    for content in (b"", b"\1" * 8192):
        volume.write_bytes(content)
        with volume.open("r+b") as file:
            file.truncate(4 * MIB)
        backing.restore_end(str(volume))
        assert volume.stat().st_size == 4 * MIB
        assert not backing.has_metadata(str(volume))


def test_new_disk_whose_image_ends_like_metadata_keeps_its_size(tmp_path: Path) -> None:
    volume = tmp_path / "0.raw"
    volume.write_bytes(bytes(4 * MIB - 4096) + b"\1" * 60 + b"\x83\x74\x02\x6b" + b"\0" * 4032)
    with volume.open("r+b") as file:
        file.truncate(8 * MIB)
    backing.restore_end(str(volume), after_bytes=4 * MIB)
    assert volume.stat().st_size == 8 * MIB
    assert backing.read_sizes(str(volume)) == (0, 8 * MIB)
