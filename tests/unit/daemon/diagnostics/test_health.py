"""Problems that `health` reports."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from girginosvm.core.settings import Settings
from girginosvm.daemon.diagnostics import health
from girginosvm.features.monitoring.diagnostics.facts import DATA_DIRECTORIES


def test_full_file_system_is_reported_for_every_data_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = Settings(root=str(tmp_path))
    for name in DATA_DIRECTORIES:
        config.path(name).mkdir(parents=True)
    full = SimpleNamespace(f_bavail=1, f_frsize=4096, f_files=10, f_favail=5)
    monkeypatch.setattr(os, "statvfs", lambda path: full)
    assert health.full_filesystems(config) == [
        f"the disk of {config.path(name)} is full: 4 KiB free" for name in DATA_DIRECTORIES
    ]
    assert "storage" in DATA_DIRECTORIES
