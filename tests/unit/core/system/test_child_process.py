"""How the compiled program finds its own file."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from girginosvm.core.system.child_process import own_command


def test_program_is_found_after_rpm_has_replaced_its_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The agent keeps running if its files are repaired, or if an update is undone before its restart."""
    program = tmp_path / "girginosvm.bin"
    shutil.copy("/bin/sh", program)
    with subprocess.Popen([program], stdin=subprocess.PIPE) as running:
        Path(shutil.copy("/bin/sh", tmp_path / "new")).replace(program)
        link = Path(f"/proc/{running.pid}/exe").readlink()
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "girginosvm.__main__", SimpleNamespace(__compiled__=True))
        patch.setattr(os, "readlink", lambda _: str(link))
        command = own_command("worker")
    assert command == [str(program), "worker"]
