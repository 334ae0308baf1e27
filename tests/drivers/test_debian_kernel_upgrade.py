"""A new Debian 13 installs another kernel through the packaged service, and its own GRUB boots that once.

Both kernels are one image. GRUB adds the name of the file that it has loaded to the command line.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.host.package_types import JobResult, Package, PackageJob
from girginosvm.hypervisor.packages.protocol import Order
from tests.drivers.test_kernel_upgrade import SEND
from tests.support.lab import deb_repository
from tests.support.lab.namespaces import wait_until
from tests.support.lab.new_debian_bundle import compiled_package
from tests.support.lab.new_debian_host import TIMEOUT_S, NewDebianHost, new_debian_hosts

pytestmark = [pytest.mark.lab, pytest.mark.soak]

NEW_KERNEL = "6.12.999+deb13-amd64"
META, IMAGE = deb_repository.with_images([Package(deb_repository.META, "6.12.999-1", "amd64", is_security=True)])
ADD_KERNEL = f"""#!/bin/sh -e
for file in vmlinuz initrd.img; do ln /boot/$file-$(uname -r) /boot/$file-{NEW_KERNEL}; done
DEB_MAINT_PARAMS="$*" /etc/kernel/postinst.d/zz-update-grub {NEW_KERNEL}
"""
# Only the files of the deb are needed. Its installation would take minutes here.
PREPARE = """
tar --extract --file /srv/girginosvm.tar --directory /
systemd-tmpfiles --create girginosvm.conf
systemctl start girginosvm-packages.socket
echo 'deb [trusted=yes] file:/srv/repository trixie-security main' >/etc/apt/sources.list
rm -r /var/lib/apt/lists/*
"""


def send(host: NewDebianHost, order: Order) -> None:
    host.run("python3", "-I", "-S", "-c", SEND, stdin=msgspec.json.encode(order).decode() + "\n", timeout=TIMEOUT_S)


def run_job(host: NewDebianHost, job: PackageJob) -> JobResult:
    send(host, Order("request", job))
    file = f"/var/lib/girginosvm/packages/jobs/{job.id}"
    wait = f"until [ -e {file}.result ]; do sleep 2; done; cat {file}.result"
    result = msgspec.json.decode(host.run("sh", "-c", wait, timeout=TIMEOUT_S).stdout, type=JobResult)
    assert result.state == "done", result.reason + host.run("cat", f"{file}.log", check=False).stdout
    return result


def write_repository(root: Path) -> Path:
    deb_repository.build_deb(root, IMAGE, {"DEBIAN/postinst": ADD_KERNEL}, root / "srv/debs")
    deb_repository.build_deb(root, META, {}, root / "srv/debs")
    deb_repository.write_repository(root, [IMAGE, META])
    return root / "srv"


def test_new_kernel_is_booted_once_and_a_power_failure_brings_the_old_one_back(tmp_path):
    files = write_repository(tmp_path)
    with (files / "girginosvm.tar").open("wb") as archive:
        subprocess.run(["dpkg-deb", "--fsys-tarfile", compiled_package()], stdout=archive, check=True)
    with new_debian_hosts() as (host,):
        host.install_grub()
        host.copy_in(files, "/srv")
        host.run("sh", "-ec", PREPARE, timeout=TIMEOUT_S)
        old_kernel = host.run("uname", "-r").stdout.strip()
        software = run_job(host, PackageJob("install", "install", (IMAGE, META))).software
        assert (software.default_kernel, software.newest_kernel, software.damage) == (old_kernel, NEW_KERNEL, "")
        send(host, Order("reboot", kernel=NEW_KERNEL, boot_id=software.boot_id))
        wait_until(lambda: not host.pids(), TIMEOUT_S, "the reboot")
        for expected in (NEW_KERNEL, old_kernel):
            host.power_off()
            host.start()
            assert host.run("cat", "/proc/cmdline").stdout.split()[0] == f"BOOT_IMAGE=/boot/vmlinuz-{expected}"
