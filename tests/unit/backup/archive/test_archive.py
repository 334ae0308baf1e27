"""The file format of a backup of the center."""

from __future__ import annotations

import hashlib
import io
import struct
import tarfile
from pathlib import Path

import msgspec
import pyrage
import pytest
import zstandard

from girginosvm.backup.archive.archive import open_archive, write_archive
from girginosvm.core.errors import Problem
from tests.support.center_archives import SAMPLE_DATABASE, SAMPLE_FILES, SAMPLE_KEY, SAMPLE_MANIFEST, write_sample

GOLDEN = Path(__file__).parents[3] / "golden/center-archives"
Member = tuple[tarfile.TarInfo, bytes]


def refusal(archive: Path, key: str = SAMPLE_KEY) -> str:
    """Return the code of the error with which an archive is refused."""
    database = archive.with_name("out.db")
    with pytest.raises(Problem) as error:
        open_archive(archive, [key], database)
    database.unlink(missing_ok=True)
    return error.value.code


def unpack(data: bytes) -> list[Member]:
    with tarfile.open(fileobj=zstandard.ZstdDecompressor().stream_reader(data), mode="r|") as tar:
        return [(member, tar.extractfile(member).read()) for member in tar]


def pack(members: list[Member]) -> bytes:
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for header, data in members:
            header.size = len(data)
            tar.addfile(header, io.BytesIO(data))
    return zstandard.compress(content.getvalue())


def rewrite(archive: Path, members: list[Member]) -> Path:
    """Replace the members, with a checksum that is right."""
    data = pack(members)
    archive.write_bytes(data + struct.pack("<II", 0x184D2A50, 32) + hashlib.sha256(data).digest())
    return archive


@pytest.mark.parametrize("name", ["format-1.tar.zst"])
def test_archive_of_each_released_format_opens(tmp_path: Path, name: str) -> None:
    """Never write these files again: add one for a new format."""
    assert open_archive(GOLDEN / name, [SAMPLE_KEY], tmp_path / "db") == (SAMPLE_MANIFEST, SAMPLE_FILES)
    assert (tmp_path / "db").read_bytes() == SAMPLE_DATABASE


def test_any_of_several_keys_opens_it_and_no_secret_is_readable(tmp_path: Path) -> None:
    archive, other = write_sample(tmp_path), str(pyrage.x25519.Identity.generate())
    assert refusal(archive, other) == "archive-key-wrong"
    assert open_archive(archive, [other, SAMPLE_KEY], tmp_path / "db") == (SAMPLE_MANIFEST, SAMPLE_FILES)
    assert (tmp_path / "db").read_bytes() == SAMPLE_DATABASE
    assert sorted(path.name for path in tmp_path.iterdir()) == [archive.name, "db"]
    visible = b"".join(data for _, data in unpack(archive.read_bytes()))
    public_key = str(pyrage.x25519.Identity.from_str(SAMPLE_KEY).to_public())
    assert not any(secret in visible for secret in (*msgspec.structs.astuple(SAMPLE_FILES), public_key.encode()))


def test_every_changed_missing_or_added_byte_is_refused(tmp_path: Path) -> None:
    archive = write_sample(tmp_path)
    data = archive.read_bytes()
    flipped = (data[:n] + bytes([data[n] ^ 1]) + data[n + 1 :] for n in range(len(data)))
    for damaged in (*flipped, *(data[:n] for n in range(len(data))), data + b"\0"):
        archive.write_bytes(damaged)
        assert refusal(archive) == "archive-damaged"


def test_changed_ciphertext_with_a_right_checksum_is_refused(tmp_path: Path) -> None:
    archive = write_sample(tmp_path)
    label, (header, data) = unpack(archive.read_bytes())
    for n in range(0, len(data), 7):
        rewrite(archive, [label, (header, data[:n] + bytes([data[n] ^ 1]) + data[n + 1 :])])
        assert refusal(archive) in ("archive-damaged", "archive-key-wrong")
    assert refusal(rewrite(archive, [label, (header, data[:-20])])) == "archive-damaged"


def test_only_the_two_regular_members_are_accepted(tmp_path: Path) -> None:
    archive = write_sample(tmp_path)
    label, state = unpack(archive.read_bytes())
    link = tarfile.TarInfo(state[0].name)
    link.type, link.linkname = tarfile.SYMTYPE, "manifest.json"
    for members in (
        [state, label],
        [label],
        [label, state, label],
        [label, (tarfile.TarInfo("other/state.tar.zst.age"), state[1])],
        [label, (link, b"")],
        [(label[0], label[1] + b" " * 2**20), state],
        [(label[0], b"[]"), state],
        [(label[0], label[1].replace(b'"level": 3', b'"level": 2')), state],
    ):
        assert refusal(rewrite(archive, members)) == "archive-damaged"
    assert open_archive(rewrite(archive, [label, state]), [SAMPLE_KEY], tmp_path / "db")[0] == SAMPLE_MANIFEST


def test_newer_format_is_refused(tmp_path: Path) -> None:
    (tmp_path / "db").write_bytes(SAMPLE_DATABASE)
    manifest = msgspec.structs.replace(SAMPLE_MANIFEST, format=2)
    write_archive(tmp_path / "new", manifest, SAMPLE_FILES, tmp_path / "db", key=SAMPLE_KEY, scratch=tmp_path)
    assert refusal(tmp_path / "new") == "level-newer"
