"""A file that cannot be read is not taken for a missing one."""

import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.clock import SystemRandomSource
from girginosvm.core.system import path_checks
from girginosvm.daemon.secrets import load_keyring
from girginosvm.hypervisor.drbd.resources import Resources
from girginosvm.hypervisor.shared_storage.nfs.export_files import OWN_DIRECTORY, read_notes
from girginosvm.state.sqlite import open_writer

CHECKS = (path_checks.exists, path_checks.is_dir, path_checks.is_file, path_checks.is_block_device)


def fail(monkeypatch: pytest.MonkeyPatch, function: str, path: Path, code: int = errno.EIO) -> None:
    """Let a function of ``os`` fail for one path."""
    real = getattr(os, function)

    def failing(given: Any, **options: Any) -> Any:
        if str(given) == str(path):
            raise OSError(code, os.strerror(code), str(path))
        return real(given, **options)

    monkeypatch.setattr(os, function, failing)


def test_checks_tell_the_kinds_of_files_apart(tmp_path: Path) -> None:
    (file := tmp_path / "file").touch()
    (loop := tmp_path / "loop").symlink_to("loop")
    assert [check(file) for check in CHECKS] == [True, False, True, False]
    assert [check(tmp_path) for check in CHECKS] == [True, True, False, False]
    assert [path_checks.is_symlink(path) for path in (file, loop)] == [False, True]
    missing = (tmp_path / "missing", file / "below", loop, tmp_path / "a\0b")
    assert not any(check(path) for check in CHECKS for path in missing)


@pytest.mark.parametrize("code", [errno.EIO, errno.ESTALE, errno.EACCES])
@pytest.mark.parametrize("check", CHECKS)
def test_check_of_an_unreadable_path_raises(
    check: Callable[[Path], bool], code: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail(monkeypatch, "stat", tmp_path / "file", code)
    with pytest.raises(OSError, match=os.strerror(code)):
        check(tmp_path / "file")


@pytest.mark.parametrize("pattern", ["*", "*/", "*.json", ".*", "*/*.json", "a/b.json", "a/*", "missing/*", "[[]*"])
def test_glob_finds_what_pathlib_finds(pattern: str, tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    for name in ("a/b.json", "c.json", "D.JSON", ".hidden.json", "[e]"):
        (tmp_path / name).touch()
    assert sorted(path_checks.glob(tmp_path, pattern)) == sorted(tmp_path.glob(pattern))
    assert path_checks.glob(tmp_path / "missing", pattern) == []


def test_glob_skips_a_forbidden_directory_but_not_a_failing_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "a/b").mkdir(parents=True)
    fail(monkeypatch, "listdir", tmp_path / "a", errno.EACCES)
    assert path_checks.glob(tmp_path, "*/*") == []
    fail(monkeypatch, "listdir", tmp_path / "a")
    with pytest.raises(OSError, match="Input/output error"):
        path_checks.glob(tmp_path, "*/*")


def test_unreadable_cluster_key_is_not_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    load_keyring(path := tmp_path / "cluster.key", SystemRandomSource())
    key = path.read_bytes()
    fail(monkeypatch, "stat", path)
    with pytest.raises(OSError, match="Input/output error"):
        load_keyring(path, SystemRandomSource())
    assert path.read_bytes() == key


def test_unreadable_database_keeps_its_wal_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (wal := tmp_path / "state.db-wal").write_bytes(b"commits")
    fail(monkeypatch, "stat", tmp_path / "state.db")
    with pytest.raises(OSError, match="Input/output error"):
        open_writer(tmp_path / "state.db")
    assert wal.read_bytes() == b"commits"


def test_unreadable_fencing_marker_does_not_count_as_off(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    resources = Resources(tmp_path)
    fail(monkeypatch, "stat", resources.path("vm", "fencing"))
    with pytest.raises(OSError, match="Input/output error"):
        resources.has_fencing("vm")


def test_stale_nfs_export_does_not_count_as_one_without_notes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fail(monkeypatch, "stat", tmp_path / OWN_DIRECTORY, errno.ESTALE)
    with pytest.raises(OSError, match="Stale file handle"):
        read_notes(tmp_path)
