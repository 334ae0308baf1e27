"""The acceptance test of the installed RPM on three hosts with systemd, firewalld and NetworkManager.

These hosts have no DRBD and no LVM; ``test_selftest_with_kernels.py`` has those steps.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.acceptance import Acceptance, kinds, lines
from tests.support.lab.almalinux_host import AlmaLinuxHost, build_requirements
from tests.support.lab.installable import package_tree
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.build


@pytest.fixture
def hosts() -> Iterator[list[AlmaLinuxHost]]:
    with Switch() as switch, contextlib.ExitStack() as stack:
        yield [stack.enter_context(AlmaLinuxHost(name, switch=switch)) for name in ("h1", "h2", "h3")]


def form_cluster(hosts: list[AlmaLinuxHost]) -> None:
    first = hosts[0]
    for count, host in enumerate(hosts[1:], 2):
        token = first.girginosvm("membership", "token", "create")["token"]
        host.girginosvm(
            "membership", "join", "--center", f"https://{first.address}:1996", "--token", token, "--confirm"
        )
        wait_until(lambda count=count: len(first.girginosvm("node", "list")) == count, 60, f"{count} nodes")
    wait_until(lambda: first.girginosvm("membership", "status")["voters"] == 3, 120, "three voters")


def restart(host: AlmaLinuxHost) -> None:
    host.run("systemctl", "restart", "girginosvm-raft", "girginosvm", timeout=120)


def test_installed_product_passes_within_15_minutes_and_names_five_faults(
    compiled_build: Path, tmp_path: Path, hosts: list[AlmaLinuxHost]
) -> None:
    package = package_tree(compiled_build, tmp_path, 1)
    requirements = build_requirements(tmp_path / "requirements", package)
    for host in hosts:
        host.install(*requirements, package)
        host.start_services({})
    form_cluster(hosts)
    acceptance = Acceptance(hosts, lambda _: ("girginosvm",))
    acceptance.set_up()

    result = acceptance.run()
    assert (result["state"], lines(result, "failed", "postponed")) == ("passed", [])
    assert kinds(result, "left-out") <= {"replication", "handover"}
    acceptance.require_clean()

    acceptance.plant_faults(restart)
    acceptance.require_named_faults(acceptance.run())
    acceptance.require_clean()
