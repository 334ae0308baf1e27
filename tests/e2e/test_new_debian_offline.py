"""A bundle brings everything that the compiled deb needs to a new Debian 13 that has no libvirt and no route out.

The host has the kernel of this machine, which unpacks the packages quickly. ``test_new_debian.py`` boots Debian's own.
"""

from __future__ import annotations

import faulthandler
import re
import shutil

import pytest

from tests.support.lab.new_debian_bundle import compiled_bundle
from tests.support.lab.new_debian_system import new_debian
from tests.support.lab.systemd_host import SystemdHost

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_installer_takes_all_required_and_recommended_packages_from_the_bundle() -> None:
    faulthandler.cancel_dump_traceback_later()  # with empty caches, the system and the program are built first
    bundle = compiled_bundle(new_debian() / "packages")
    host = SystemdHost()
    host.system = (new_debian() / "bare").resolve()
    with host:
        host.run("ip", "address", "add", "192.0.2.1/24", "dev", "br-vsw")
        assert not (host.files / "usr/sbin/libvirtd").exists()
        shutil.copy(bundle, host.files / "root/install.sh")

        done = host.run("bash", "/root/install.sh", "--mode=center", timeout=900, stdin="")

        assert "this host runs VMs" in done.stderr
        recommended = re.findall(r"[^, ]+", host.run("dpkg-query", "-Wf", "${Recommends}", "girginosvm").stdout)
        states = host.run("dpkg-query", "-Wf", "${db:Status-Status}\n", *recommended).stdout.split()
        assert states == ["installed"] * len(recommended)
        assert "restic" in recommended
        assert host.run("ss", "-Htuln", "sport = :111").stdout == ""  # that of rpcbind
        assert host.run("dpkg", "--audit").stdout == ""
