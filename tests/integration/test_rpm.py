"""Builds the RPM from a small stand-in for the compiled program, and installs, upgrades and removes it.

The packages of AlmaLinux are replaced by an empty one that provides what ours requires. Programs that the scriptlets
call are scripts that record their arguments. So systemd, SELinux and firewalld themselves are not tested.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from girginosvm import __version__
from tests.support.lab.installable import RPM, build_distribution, package_tree, run
from tests.support.node_processes import REPO

pytestmark = pytest.mark.host

RECORDED_PROGRAMS = (
    "usr/sbin/semodule",
    "usr/sbin/restorecon",
    "usr/bin/systemd-tmpfiles",
    "usr/bin/firewall-cmd",
    "usr/lib/systemd/systemd-update-helper",
)
UNITS = "girginosvm-guard.service girginosvm-raft.service girginosvm.service"


def build(folder: Path, release: int) -> Path:
    """Build the package of a program that prints its release."""
    tree = folder / f"tree-{release}"
    tree.mkdir(parents=True)
    program = tree / "girginosvm.bin"
    program.write_text(f"#!/bin/sh\necho {release}\n")
    program.chmod(0o700)
    return package_tree(tree, folder / "rpm", release, XDG_CACHE_HOME=str(folder))


class Host:
    """A directory with a package database, a shell, and programs that record their calls."""

    def __init__(self, root: Path) -> None:
        self.root = root
        libraries = re.findall(r"(/\S+) \(", run("ldd", "/bin/sh"))
        for file in ("/bin/sh", *libraries):
            (root / file[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, root / file[1:])
        (root / "dev").mkdir()
        (root / "dev/null").touch()
        for name in RECORDED_PROGRAMS:
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(f'#!/bin/sh\necho "{name.rpartition("/")[2]} $*" >>/calls\n')
            (root / name).chmod(0o755)

    def rpm(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        """Run rpm on this host."""
        command = (*RPM, "--root", self.root, *arguments)
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def install(self, package: Path) -> None:
        """Install or upgrade a package."""
        result = self.rpm("-U", package)
        assert result.returncode == 0, result.stderr

    def take_calls(self) -> list[str]:
        """Return the recorded calls since the last time."""
        calls = (self.root / "calls").read_text().splitlines()
        (self.root / "calls").unlink()
        return calls


def test_same_input_gives_same_package(tmp_path: Path) -> None:
    packages = [build(tmp_path / name, 1) for name in ("first", "second")]
    assert packages[0].name == f"girginosvm-{__version__}-1.el10.x86_64.rpm"
    assert packages[0].read_bytes() == packages[1].read_bytes()


def test_upgrade_and_removal_keep_settings_data_and_vms(tmp_path: Path) -> None:
    host = Host(tmp_path / "host")
    first, second, third = (build(tmp_path, release) for release in (1, 2, 3))
    assert "libvirt-daemon-driver-qemu is needed" in host.rpm("-U", first).stderr
    host.install(build_distribution(tmp_path / "distribution", first))

    host.install(first)
    assert host.take_calls() == [
        "semodule -X 200 -i /usr/share/selinux/packages/girginosvm.cil",
        "systemd-tmpfiles --create girginosvm.conf",
        "restorecon -R /var/lib/girginosvm /run/girginosvm",
        f"systemd-update-helper install-system-units {UNITS}",
        "firewall-cmd --quiet --reload",
    ]
    assert run("chroot", host.root, "/bin/sh", "/usr/bin/girginosvm-center") == "1\n"
    assert len(list(host.root.glob("usr/lib/systemd/system/girginosvm?worker*"))) == 3
    settings = host.root / "etc/girginosvm/girginosvm.toml"
    settings.write_text('node_name = "h1"\n')
    kept = [host.root / name for name in ("var/lib/girginosvm/storage/disk.qcow2", "run/girginosvm/vm/web01.vnc")]
    for file in kept:
        file.parent.mkdir(parents=True)
        file.touch()

    host.install(second)
    assert run("chroot", host.root, "/bin/sh", "/usr/bin/girginosvm") == "2\n"
    assert settings.read_text() == 'node_name = "h1"\n'
    assert f"systemd-update-helper mark-restart-system-units {UNITS}" in host.take_calls()

    damaged = bytearray(third.read_bytes())
    damaged[-100] ^= 1
    third.write_bytes(damaged)
    assert host.rpm("-U", third).returncode != 0
    assert host.rpm("-q", "girginosvm").stdout == f"girginosvm-{__version__}-2.el10.x86_64\n"
    assert host.rpm("-V", "girginosvm").stdout.split()[1:] == ["c", "/etc/girginosvm/girginosvm.toml"]

    assert host.rpm("-e", "girginosvm").returncode == 0
    assert host.take_calls() == [
        f"systemd-update-helper remove-system-units {UNITS} girginosvm-update.path",
        "systemd-update-helper remove-system-units girginosvm-file-check.timer girginosvm-file-check.service",
        "semodule -X 200 -r girginosvm",
    ]
    assert settings.with_name("girginosvm.toml.rpmsave").read_text() == 'node_name = "h1"\n'
    assert all(file.exists() for file in kept)
    assert not (host.root / "usr/libexec/girginosvm").exists()


def test_upgrade_reloads_firewalld_only_for_other_definitions(tmp_path: Path) -> None:
    """A reload cuts the node off from the others, which may then take its VMs over."""
    host, reload = Host(tmp_path / "host"), "firewall-cmd --quiet --reload"
    first, second = (build(tmp_path, release) for release in (1, 2))
    host.install(build_distribution(tmp_path / "distribution", first))
    (host.root / "var/lib/girginosvm").mkdir(parents=True)
    host.install(first)
    assert reload in host.take_calls()

    host.install(second)
    assert reload not in host.take_calls()

    (host.root / "var/lib/girginosvm/firewalld.loaded").write_text("the checksum of another release\n")
    assert host.rpm("-U", "--oldpackage", first).returncode == 0
    assert reload in host.take_calls()


def test_systemd_accepts_the_units(tmp_path: Path) -> None:
    units = []
    for source in sorted(
        file
        for kind in ("service", "socket", "slice", "path", "timer")
        for file in REPO.glob(f"packaging/rpm/*.{kind}")
    ):
        text = re.sub("^Documentation=.*\n", "", source.read_text(), flags=re.MULTILINE)  # the page is not installed
        units.append(tmp_path / source.name)
        units[-1].write_text(
            re.sub(r"/usr/local/bin/\S+", "/bin/true", text).replace("/usr/bin/girginosvm", "/bin/true")
        )
    result = subprocess.run(["systemd-analyze", "verify", *units], capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
