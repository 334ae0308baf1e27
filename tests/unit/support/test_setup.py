"""When ``build/setup.sh`` may end at once. Its ``id`` says that we are nobody: nothing is ever installed here."""

from __future__ import annotations

import hashlib
import re
import shutil
import subprocess
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[3]
TOOLS = ("sh", "dirname", "cat", "ls", "sha256sum", "cut")
OF_DEMO = ("libvirtd", "virsh", "qemu-img", "nft", "cpio")
ONLY_OF_TESTS = (
    *("debootstrap", "rpmbuild", "sshd", "sudo", "pebble", "curl", "jq", "dnf", "createrepo_c", "firewalld"),
    "lintian",
    *("shellcheck", "named-checkzone", "drbdadm", "lvm", "thin_check", "swtpm_setup", "slapd", "ldapsearch"),
    *("oathtool", "busybox", "dhclient", "php", "prometheus", "promtool", "ansible-playbook", "pngquant", "rclone"),
)
NEEDED = (*OF_DEMO, *ONLY_OF_TESTS)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A checkout that is set up, and ``bin``, the only place where commands are found."""
    scripts = (
        ".python-version",
        "build/setup.sh",
        "build/web/copy_libraries.sh",
        "requirements/run.txt",
        "requirements/dev.txt",
    )
    locks = ("build/web/package-lock.json", "tests/panel/package-lock.json")
    for name in (*scripts, *locks):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / name, tmp_path / name)
    for folder in ("bin", ".venv/bin", ".cache", "tests/panel/node_modules", "assets/web/vendor"):
        (tmp_path / folder).mkdir(parents=True)
    for tool in TOOLS:
        (tmp_path / "bin" / tool).symlink_to(shutil.which(tool) or tool)
    for name in (*(f"bin/{one}" for one in NEEDED), ".venv/bin/pytest", ".venv/bin/python", "bin/id"):
        (tmp_path / name).write_text("#!/bin/sh\necho 1000\n")
        (tmp_path / name).chmod(0o755)
    parts = (*scripts, "/etc/os-release", *locks)
    stamp = hashlib.sha256(b"".join((tmp_path / part).read_bytes() for part in parts)).hexdigest()
    (tmp_path / ".cache/setup-tests.stamp").write_text(stamp)
    return tmp_path


def set_up(checkout: Path, *purpose: str) -> subprocess.CompletedProcess[str]:
    script = checkout / "build/setup.sh"
    environment = {"PATH": str(checkout / "bin")}
    return subprocess.run(
        ["sh", str(script), *purpose],
        env=environment,
        executable=shutil.which("sh"),
        capture_output=True,
        text=True,
        check=False,
    )


def test_setup_second_run_does_nothing(checkout: Path) -> None:
    done = set_up(checkout)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.parametrize("gone", [*(f"bin/{one}" for one in NEEDED), ".venv/bin/pytest", ".cache/setup-tests.stamp"])
def test_setup_runs_again_after_removal(checkout: Path, gone: str) -> None:
    (checkout / gone).unlink()
    done = set_up(checkout)
    assert done.returncode == 1
    assert "needs root to install packages" in done.stderr


@pytest.mark.parametrize("folder", ["tests/panel/node_modules", "assets/web/vendor"])
def test_setup_runs_again_without_npm_modules(checkout: Path, folder: str) -> None:
    (checkout / folder).rmdir()
    assert "needs root to install packages" in set_up(checkout).stderr


def test_demo_needs_nothing_after_the_setup_of_the_tests(checkout: Path) -> None:
    assert [set_up(checkout, demo).returncode for demo in ("demo", "demo-failover", "demo-ceph")] == [0, 0, 0]


def test_setup_of_the_demo_is_enough_for_the_demo_but_not_for_the_tests(checkout: Path) -> None:
    (checkout / ".cache/setup-tests.stamp").rename(checkout / ".cache/setup-demo.stamp")
    for name in (*(f"bin/{one}" for one in ONLY_OF_TESTS), ".venv/bin/pytest"):
        (checkout / name).unlink()
    (checkout / "tests/panel/node_modules").rmdir()
    assert [set_up(checkout, *purpose).returncode for purpose in (["demo"], ["demo-failover"], [])] == [0, 1, 1]


def test_readme_names_each_package_that_the_demo_installs() -> None:
    packages = re.search(r'^packages="([^"]+)"', (CHECKOUT / "build/setup.sh").read_text(), re.MULTILINE)[1].split()
    named = re.findall(r"`([\w.-]+)`", (CHECKOUT / "README.md").read_text())
    assert "qemu-utils" in packages
    assert [package for package in packages if package not in named] == []
