"""``girginosvm selftest``, run from the source tree."""

import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from girginosvm.daemon import selftest

ROOT = Path(__file__).parents[3]


@pytest.fixture
def folder() -> Iterator[Path]:
    """An empty directory. The path of a Unix socket in it may have 107 characters, so ``tmp_path`` is too long."""
    with TemporaryDirectory() as name:
        yield Path(name)


def test_selftest_covers_every_required_package() -> None:
    lines = (ROOT / "requirements/run.in").read_text(encoding="utf-8").splitlines()
    packages = {re.split("[=<>]", line)[0].strip() for line in lines if line.strip() and not line.startswith("#")}
    modules = {"argon2-cffi": "argon2", "libvirt-python": "libvirt", "markdown-it-py": "markdown_it", "pyyaml": "yaml"}
    required = {modules.get(name, name.replace("-", "_")) for name in packages}
    assert required - {name.partition(".")[0] for name in selftest.THIRD_PARTY} == set()


def test_compiler_settings_cover_every_package() -> None:
    settings = (ROOT / "build/nuitka.spec").read_text(encoding="utf-8")
    for name in {name.partition(".")[0] for name in selftest.THIRD_PARTY if not name.startswith("_")}:
        assert f"--noinclude-custom-mode={name}:bytecode" in settings


@pytest.mark.soak
def test_selftest_passes_from_source_and_leaves_no_files(
    folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(folder))
    assert selftest.main([]) == 0, capsys.readouterr().out
    assert list(folder.iterdir()) == []


def test_selftest_names_missing_module(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(selftest.selftest_node, "check", lambda root: None)
    assert selftest.main(["girginosvm.core.parsing.units", "girginosvm.core.left_out"]) == 1
    assert "modules: FAILED: cannot import girginosvm.core.left_out" in capsys.readouterr().out


def test_selftest_without_libvirt_on_the_host_passes(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def import_module(name: str) -> object:
        if "libvirt" in name:
            raise ImportError("libvirt.so.0: cannot open shared object file: No such file or directory")
        return original(name)

    original = selftest.import_module
    monkeypatch.setattr(selftest, "import_module", import_module)
    monkeypatch.setattr(selftest.selftest_node, "check", lambda root: None)
    assert selftest.main([]) == 0
    assert "libvirt: not installed on this host" in capsys.readouterr().out


def test_selftest_fails_if_the_libvirt_of_the_host_cannot_be_loaded(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    reason = "libssl.so.3: version `OPENSSL_3.2.0' not found (required by /lib64/libvirt.so.0)"

    def import_module(name: str) -> object:
        if "libvirt" in name:
            raise ImportError(reason)
        return original(name)

    original = selftest.import_module
    monkeypatch.setattr(selftest, "import_module", import_module)
    monkeypatch.setattr(selftest.selftest_node, "check", lambda root: None)
    assert selftest.main([]) == 1
    assert f"libvirt: FAILED: {reason}" in capsys.readouterr().out


@pytest.mark.soak
def test_terminated_selftest_leaves_no_files_and_processes(folder: Path) -> None:
    command = [sys.executable, "-m", "girginosvm", "selftest"]
    process = subprocess.Popen(command, cwd=ROOT, env={"PATH": "/usr/bin:/bin", "TMPDIR": str(folder)})
    while not list(folder.glob("*/node/run/girginosvm/raft.sock")):
        assert process.poll() is None
        time.sleep(0.05)
    process.send_signal(signal.SIGTERM)
    assert process.wait(40) == 128 + signal.SIGTERM
    assert list(folder.iterdir()) == []
    assert subprocess.run(["pgrep", "-f", str(folder)], check=False).returncode == 1
