"""What counts as evidence that nobody has written to a disk since its QEMU ended."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.hypervisor.backup import write_evidence
from girginosvm.hypervisor.backup.write_evidence import Stamp, clean_end_ns, mark_log, take_stamp, was_last_written_by

START = "2026-01-01 00:00:00.000+0000: starting up libvirt version: 11.3.0\n"
SHUTDOWN = "2026-01-01 00:00:01.250+0000: shutting down, reason=shutdown\n"
END_NS = 1_767_225_601_250_000_000


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ("a warning of QEMU\n", None),
        (SHUTDOWN, END_NS),
        (SHUTDOWN.replace("=shutdown", "=crashed"), 0),
        (SHUTDOWN + START, 0),
        (START + SHUTDOWN, 0),
        (SHUTDOWN + START + SHUTDOWN, 0),
    ],
)
def test_only_the_shutdown_of_the_marked_qemu_is_a_clean_end(tmp_path: Path, later: str, expected: int | None) -> None:
    (log := tmp_path / "web.log").write_text(START)
    mark = mark_log(log)
    log.write_text(START + later)
    assert clean_end_ns(mark) == expected


def test_rotated_log_and_a_clock_that_was_set_leave_a_doubt(tmp_path: Path) -> None:
    (log := tmp_path / "web.log").write_text(START)
    mark = mark_log(log)
    log.write_text(START + SHUTDOWN)
    assert clean_end_ns(replace(mark, clock_offset_ns=mark.clock_offset_ns + 10**8)) == 0
    log.write_text(START.replace("00.000", "00.500") + SHUTDOWN)
    assert clean_end_ns(mark) == 0
    log.unlink()
    assert clean_end_ns(mark) == 0


def test_write_after_the_end_is_noticed_also_with_its_time_set_back() -> None:
    times = [(-1, 10**8), (10**7, 10**7), (-1, 60 * 10**9)]
    stamps = [Stamp((), 0, END_NS + written, END_NS + changed) for written, changed in times]
    assert [was_last_written_by(stamp, END_NS) for stamp in stamps] == [True, False, False]


def test_stamp_changes_with_each_write_and_exists_only_for_local_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert take_stamp("/dev/null") is None
    (disk := tmp_path / "disk").write_bytes(b"a")
    monkeypatch.setattr(write_evidence, "_LOCAL_FILE_SYSTEMS", ())
    assert take_stamp(str(disk)) is None
    monkeypatch.setattr(write_evidence, "_is_local", lambda _: True)
    stamp = take_stamp(str(disk))
    assert stamp is not None
    assert take_stamp(str(disk)) == stamp
    disk.write_bytes(b"b")
    os.utime(disk, ns=(0, stamp.written_ns))
    assert take_stamp(str(disk)) != stamp
