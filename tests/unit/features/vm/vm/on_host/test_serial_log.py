"""Serial logs have a size limit that their writer does not know."""

from pathlib import Path

from girginosvm.features.vm.vm.on_host.serial_log import (
    SerialReader,
    moved_path,
    remove,
    remove_orphaned_logs,
    rotate,
    rotated_path,
)


def test_rotated_log_continues_at_its_new_end(tmp_path: Path) -> None:
    log = tmp_path / "web.log"
    with open(log, "ab", buffering=0) as qemu:
        qemu.write(b"a" * 60 + b"b" * 60)
        assert not rotate(log, max_bytes=120)
        qemu.write(b"c")
        assert rotate(log, max_bytes=120)
        qemu.write(b"after")
    assert log.read_bytes() == b"after"
    assert rotated_path(log).read_bytes() == b"\0" * 61 + b"b" * 59 + b"c"


def test_lines_of_the_former_node_stay_until_newer_ones_are_lost(tmp_path: Path) -> None:
    log = tmp_path / "web.log"
    log.write_bytes(b"new")
    moved_path(log).write_bytes(b"old ")
    rotate(log, max_bytes=10)
    assert read_all(SerialReader(log, tail=100)) == b"old new"
    log.write_bytes(b"x" * 11)
    rotate(log, max_bytes=10)
    assert not moved_path(log).exists()
    moved_path(log).write_bytes(b"old ")
    log.with_name("web.log.2").write_bytes(b"renamed by libvirt")
    rotate(log, max_bytes=10)
    assert not moved_path(log).exists()


def test_missing_log_is_not_rotated(tmp_path: Path) -> None:
    assert not rotate(tmp_path / "none.log")


def test_limit_holds_if_earlier_bytes_cannot_be_copied(tmp_path: Path) -> None:
    log = tmp_path / "web.log"
    log.write_bytes(b"x" * 11)
    rotated_path(log).mkdir()
    assert rotate(log, max_bytes=10)
    assert log.read_bytes() == b""


def read_all(reader: SerialReader) -> bytes:
    return b"".join(iter(lambda: reader.read(7), b""))


def rename_like_libvirt(log: Path) -> None:
    """As libvirt's log daemon does."""
    for number in (1, 0):
        if (old := log.with_name(f"{log.name}.{number}")).exists():
            old.rename(log.with_name(f"{log.name}.{number + 1}"))
    log.rename(log.with_name(f"{log.name}.0"))


def test_reader_loses_nothing_when_libvirt_renames_log(tmp_path: Path) -> None:
    log = tmp_path / "web.log"
    log.write_bytes(b"first ")
    reader = SerialReader(log, tail=100)
    assert read_all(reader) == b"first "
    with log.open("ab") as more:
        more.write(b"second ")
    rename_like_libvirt(log)
    assert read_all(reader) == b"second "  # the new file is not there yet
    log.write_bytes(b"third ")
    rename_like_libvirt(log)
    log.write_bytes(b"fourth ")
    assert read_all(reader) == b"third fourth "
    assert read_all(reader) == b""
    reader.close()


def test_reader_loses_nothing_when_log_is_truncated(tmp_path: Path) -> None:
    log = tmp_path / "web.log"
    log.write_bytes(b"a" * 60 + b"b" * 50)
    reader = SerialReader(log, tail=10, max_bytes=100)
    assert read_all(reader) == b"b" * 10
    with log.open("ab") as more:
        more.write(b"unread")
    assert rotate(log, max_bytes=100)
    log.write_bytes(b"after")
    assert read_all(reader) == b"unreadafter"
    reader.close()


def test_tail_covers_several_files(tmp_path: Path) -> None:
    log = tmp_path / "web.log"
    for text in (b"one ", b"two ", b"three "):
        log.write_bytes(text)
        rename_like_libvirt(log)
    log.write_bytes(b"four")
    for tail, text in ((0, b""), (4, b"four"), (8, b"ee four"[-8:]), (100, b"one two three four")):
        reader = SerialReader(log, tail=tail)
        assert read_all(reader).endswith(text)
        reader.close()


def test_deleted_vm_leaves_no_log(tmp_path: Path) -> None:
    for vm in ("a", "b"):
        for ending in ("", ".0", ".1", ".2"):
            (tmp_path / f"{vm}.log{ending}").write_text("secret")
    assert remove_orphaned_logs(tmp_path, {"a"}) == ["b"]
    assert len(list(tmp_path.iterdir())) == 4
    remove(tmp_path / "a.log")
    assert list(tmp_path.iterdir()) == []
