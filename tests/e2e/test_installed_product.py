"""The RPM on two hosts with systemd: services, a cluster, a VM, backups, a reboot, upgrade and removal."""

from __future__ import annotations

import gzip
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.disk_files import EFI_PARTITION, gpt_disk
from tests.support.lab.almalinux_host import AlmaLinuxHost, build_requirements
from tests.support.lab.installable import package_tree
from tests.support.lab.lab_node import NETWORK_OPTIONS
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import run_command, wait_until

pytestmark = pytest.mark.build

UNITS = ("girginosvm-raft", "girginosvm")
MAX_EXPOSURE = {
    "girginosvm-raft": 2.6,
    "girginosvm-guard": 2.6,
    # Of it, 0.2 for the raw sockets that announce addresses, 0.1 for killing a QEMU that hangs, and 0.2 for reading
    # uploads as another user.
    "girginosvm": 4.2,
}  # of systemd-analyze security, from 0 to 10
# Like a database with a write cache, the guest keeps its record in memory (/www), and flushes it when it shuts down.
USER_DATA = """#!/bin/sh
sed -i '1a cp /www/record /disk/record' /bin/power-off
cp /disk/record /www/previous
head -c 16 /dev/urandom | md5sum >/www/record
"""


@pytest.fixture
def switch() -> Iterator[Switch]:
    with Switch() as running:
        yield running


@pytest.fixture
def hosts(switch: Switch) -> Iterator[tuple[AlmaLinuxHost, AlmaLinuxHost]]:
    with AlmaLinuxHost("h1", switch=switch) as first, AlmaLinuxHost("h2", switch=switch) as second:
        yield first, second


def check_restrictions(host: AlmaLinuxHost) -> None:
    """Compare the rights of the services with the limits of the design."""
    for unit, limit in MAX_EXPOSURE.items():
        report = host.run("systemd-analyze", "security", "--no-pager", unit).stdout
        exposure = re.search(r"exposure level for .*: ([\d.]+)", report)
        assert exposure is not None, report
        assert float(exposure[1]) <= limit, report


def check_upload(host: AlmaLinuxHost) -> None:
    """The restrictions let the service unpack and convert an upload as a user without rights."""
    (host.files / "root/disk.gz").write_bytes(gzip.compress(gpt_disk(EFI_PARTITION)))
    host.girginosvm("image", "upload", "packed", "--file", "/root/disk.gz")
    assert host.girginosvm("image", "show", "packed")["firmware"] == "uefi"
    host.girginosvm("image", "rm", "packed", "--yes")


def add_destination(host: AlmaLinuxHost) -> None:
    """A server on the host itself, which workers reach with rclone."""
    host.run("mkdir", "/srv/dav")
    host.run("systemd-run", "rclone", "serve", "webdav", "--addr", "127.0.0.1:8080", "--config=/dev/null", "/srv/dav")
    wait_until(lambda: host.run("ss", "-Hltn", "sport = 8080").stdout, 60, "the WebDAV server")
    options = ("--kind", "webdav", "--endpoint", "http://127.0.0.1:8080", "--insecure")
    host.girginosvm("backup", "destination", "add", "dav", *options)


def check_backups(host: AlmaLinuxHost, vm: str) -> None:
    """The restrictions allow a backup of a running VM, its restore, and backups of the stopped copy and the center."""
    (host.files / "root/key").write_text(host.girginosvm("backup", "key", "show")["key"])

    def back_up(name: str) -> Any:
        return host.girginosvm("vm", "backup", "show", host.girginosvm("vm", "backup", "run", name)["backup"])

    def checksum(backup: Any) -> str:
        restic = f"restic --no-cache -p /root/key -r /srv/dav/{backup['repository']}"
        return host.run("bash", "-o", "pipefail", "-c", f"{restic} dump latest /disk0.raw | cksum").stdout

    running = back_up(vm)
    host.girginosvm("vm", "backup", "restore", running["id"], "--name", "copy", "--node", host.name)
    stopped = back_up("copy")
    assert (stopped["consistency"], checksum(stopped)) == ("stopped", checksum(running))
    host.girginosvm("vm", "delete", "copy", "--purge", "--yes")

    host.run("rm", "-rf", "/var/backups")  # AlmaLinux has none
    archive = host.girginosvm("backup", "run", "--destination", "dav")["name"]
    host.girginosvm("backup", "download", archive, "--destination", "dav")
    host.girginosvm("restore", f"/var/backups/{archive}", "--key-file", "/root/key", "--replace-cluster", "--dry-run")
    assert int(host.run("systemctl", "show", "-P", "NAccepted", "girginosvm-worker.socket").stdout) >= 5


def check_watchdog(host: AlmaLinuxHost) -> None:
    """A service that no longer responds is restarted."""
    folder = host.files / "run/systemd/system/girginosvm.service.d"
    folder.mkdir(parents=True)
    (folder / "watchdog.conf").write_text("[Service]\nWatchdogSec=2\n")
    host.run("systemctl", "daemon-reload")
    host.run("systemctl", "restart", "girginosvm")
    before = host.main_process("girginosvm")
    host.run("kill", "-STOP", str(before))
    wait_until(lambda: host.main_process("girginosvm") not in (0, before), 60, "a restart by the watchdog")
    (folder / "watchdog.conf").unlink()
    host.run("systemctl", "daemon-reload")
    host.run("systemctl", "restart", "girginosvm")


def read_page(switch: Switch, address: str, page: str) -> str:
    """Wait until the guest serves this page, and return it."""
    command = switch.command_inside("curl", "-fsm", "3", "--noproxy", "*", f"http://{address}/{page}")
    return wait_until(lambda: run_command(command, False, 10).stdout, 180, f"the page {page} of {address}")


def guests_unit(host: AlmaLinuxHost) -> list[str]:
    """The state of the unit that shuts guests down, and the id of its present run."""
    return [
        host.run("systemctl", "show", "-P", name, "girginosvm-guests").stdout.strip()
        for name in ("ActiveState", "InvocationID")
    ]


def test_installed_product_runs_vm_through_migration_reboot_upgrade_and_removal(
    compiled_build: Path, tiny: Path, tmp_path: Path, switch: Switch, hosts: tuple[AlmaLinuxHost, AlmaLinuxHost]
) -> None:
    center, node = hosts
    package, upgrade = (package_tree(compiled_build, tmp_path, release) for release in (1, 2))
    requirements = build_requirements(tmp_path / "requirements", package)
    for host in hosts:
        host.install(*requirements, package)
        assert host.main_process("girginosvm") == 0  # the administrator starts it
        host.start_services({"tiny": tiny})
    check_restrictions(center)
    check_upload(center)
    add_destination(center)

    center.girginosvm("center", "promote", "--public-url", f"https://{center.address}:1997")
    token = center.girginosvm("membership", "token", "create")["token"]
    node.girginosvm("membership", "join", "--center", f"https://{center.address}:1997", "--token", token, "--confirm")
    wait_until(lambda: len(node.girginosvm("node", "list")) == 2, 60, "two nodes")

    node.girginosvm("image", "pull", "tiny")
    node.girginosvm("net", "pool", "add", *NETWORK_OPTIONS)
    options = ("--name", "web", "--image", "tiny", "--network", "lab", "--memory", "128")
    (center.files / "root/user-data").write_text(USER_DATA)
    center.girginosvm("vm", "create", *options, "--node", "h1", "--user-data", "/root/user-data")
    address = str(node.wait_for_vm("web", "running")["addresses"][0])

    def answers_ping() -> bool:
        return run_command(switch.command_inside("ping", "-c1", "-W1", address), False, 10).returncode == 0

    record = read_page(switch, address, "record")
    report = node.run("girginosvm", "doctor", check=False)  # warns that there is no KVM
    assert report.returncode == 1, report.stdout
    health = node.run("girginosvm", "storage", "health", "--format", "json", check=False).stdout
    assert ('"kind": "database"' in health, "scan-failed" in health, "unreachable" in health) == (True, False, False)
    assert int(node.run("systemctl", "show", "-P", "NAccepted", "girginosvm-disks.socket").stdout) >= 2
    selftest = center.run("girginosvm", "selftest", "--host", timeout=300).stdout
    assert all(f"{step}: ok" in selftest for step in ("revert", "worker", "updates")), selftest
    check_backups(center, "web")

    assert (len(center.qemu_processes()), node.qemu_processes()) == (1, [])
    center.girginosvm("vm", "migrate", "web", "--target", "h2", timeout=180)
    assert (center.qemu_processes(), len(node.qemu_processes())) == ([], 1)
    assert read_page(switch, address, "record") == record

    node.shut_down()
    node.start()
    assert read_page(switch, address, "record") != record
    assert read_page(switch, address, "previous") == record
    guest, unit = node.qemu_processes(), guests_unit(node)
    assert unit[0] == "active"

    # An installation from before that unit gets it with the upgrade.
    center.run("systemctl", "stop", "girginosvm-guests")
    center.install(upgrade)
    wait_until(lambda: guests_unit(center)[0] == "active", 60, "the upgrade to start the unit")

    check_watchdog(node)
    settings = (node.files / "etc/girginosvm/girginosvm.toml").read_text()
    before = [node.main_process(unit) for unit in UNITS]
    node.install(upgrade)
    assert not set(before) & {node.main_process(unit) for unit in UNITS}
    assert (node.files / "etc/girginosvm/girginosvm.toml").read_text() == settings
    node.wait_for_vm("web", "running")
    assert (node.qemu_processes(), answers_ping()) == (guest, True)
    assert guests_unit(node) == unit

    node.run("systemctl", "stop", *UNITS)
    results = node.run("systemctl", "show", "-P", "Result", *UNITS).stdout.split()
    assert results == ["success", "success"]
    assert node.run("systemctl", "show", "-P", "ActiveState", "girginosvm-guard").stdout.strip() in (
        "active",
        "activating",
    )
    node.run("systemctl", "start", *UNITS)
    node.run("rpm", "-e", "girginosvm")
    assert (node.files / "etc/girginosvm/girginosvm.toml.rpmsave").read_text() == settings
    assert not (node.files / "usr/libexec/girginosvm").exists()
    assert (node.qemu_processes(), answers_ping()) == (guest, True)

    node.install(package)
    node.run("systemctl", "enable", "--now", *UNITS, timeout=120)
    node.wait_for_vm("web", "running")
    assert (node.qemu_processes(), answers_ping()) == (guest, True)
    assert guests_unit(node) == unit
