"""A host is patched to a new minor release with real dnf, and goes back by the commands of the manual."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.package_host import PackageHost
from tests.support.lab.package_repository import CORRECTED_MODULE, INSTALLED, KERNELS, package
from tests.support.node_processes import LocalApi

pytestmark = [pytest.mark.lab, pytest.mark.soak]

PAGE = Path(__file__).parents[2] / "docs/operate/host-upgrades.md"
OLD, NEW = KERNELS[:2]


def documented_steps() -> list[str]:
    """Return the commands of the manual, for this host, its old kernel, and that kernel's minor release."""
    section = PAGE.read_text().partition("## Go back to the old kernel")[2].partition("\n## ")[0]
    text = "".join(re.findall(r"```sh\n(.*?)```", section.partition("### On AlmaLinux")[2], re.DOTALL))
    text = re.sub(r"el10_\d+", OLD.split(".")[-2], text)
    return re.sub(r"vmlinuz-\S+", f"vmlinuz-{OLD}", text).replace(" h2", " h1").splitlines()


class PatchedHost:
    def __init__(self, cluster: LabCluster, system: PackageHost) -> None:
        self.node, self.system, self.api = cluster.nodes["h1"], system, LocalApi(cluster.hosts["h1"].root)
        self.node.write_settings({})
        self._start()

    def type(self, line: str) -> Any:
        """Run a command as an administrator does. Returns the status of the last run, once that rests."""
        program, *words = shlex.split(line)
        if program != "girginosvm":
            self.system.run(program, *words, stdin="y\n")
        else:
            self.node.run_text(*words, *["--no-wait"] * (words[1] in ("reboot", "upgrade")))
        return wait_until(self._rested_run, 240, line)

    def _rested_run(self) -> Any:
        if self.system.has_shut_down:
            self.node.host.power_off()
            self.system.finish_reboot()
            self.node.host.start()
            self._start()
        status = self.api.call("GET", "/v1/host-run")
        return status if status["state"] in ("stopped", "done", "cancelled") else None

    def _start(self) -> None:
        self.system.serve(self.node.host)
        self.node.start()


def test_documented_steps_lead_back_from_a_minor_release():
    with LabCluster(1) as cluster, PackageHost() as system:
        host = PatchedHost(cluster, system)
        installed = ("sh", "-c", "rpm -qa | sort")
        before = system.run(*installed).stdout
        system.publish(*(package(name, 0) for name in INSTALLED), CORRECTED_MODULE)
        system.publish(*map(package, ("glibc", "htop", "kernel-core", "kmod-drbd9x", "openssl")))
        status = host.type("girginosvm node upgrade h1")
        assert (status["state"], system.kernel) == ("done", NEW), status
        assert [each["names"] for each in status["hosts"][0]["left_out"]] == [["htop"]]

        first, downgrade, *others = documented_steps()
        host.type(first)
        assert "protected packages" in system.run("dnf", "-y", "history", "undo", "last", check=False).stderr
        status = host.type("girginosvm node reboot h1")
        assert (status["code"], downgrade in status["why"]) == ("kernel-lacks-drbd", True), status
        host.node.run_text("node", "upgrade", "cancel")

        for line in (downgrade, *others):
            assert (status := host.type(line))["state"] != "stopped", status
        assert (system.kernel, system.run(*installed).stdout) == (OLD, before)
        assert "weak-updates" in system.run("modinfo", "--set-version", OLD, "--field", "filename", "drbd").stdout

        status = host.type("girginosvm node upgrade h1")
        left_out = {name for each in status["hosts"][0]["left_out"] for name in each["names"]}
        assert (status["state"], system.kernel, left_out) == ("done", OLD, {"htop", "kernel-core", "kmod-drbd9x"})
