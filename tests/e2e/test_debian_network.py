"""Follows the advice of the manual and of `doctor` on a node with ifupdown, ufw and nftables.service."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab import debian_packages, installable
from tests.support.lab.debian_host import DebianHost
from tests.support.lab.namespaces import wait_until
from tests.support.lab.systemd_host import SystemdHost

pytestmark = pytest.mark.lab

ROOT = Path(__file__).parents[2]
INTERFACES = "auto eno1\niface eno1 inet static\n    address 192.0.2.11/24\n    gateway 192.0.2.1\n"
# A card whose cable leads to a router.
CABLE = """
ip netns add router
ip link add eno1 type veth peer name lan netns router
ip -n router address add 192.0.2.1/24 dev lan
ip -n router link set lan up
"""


@pytest.fixture(scope="module")
def add_programs(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The script that adds the programs which the target system lacks to a host."""
    work = tmp_path_factory.mktemp("programs")
    packages = ("ifupdown", "bridge-utils", "ufw")
    debian_packages.unpack(work, debian_packages.DEBIAN_13, packages)
    copies = "".join(f"tar -C {work / name} -c . | tar -x --keep-directory-symlink\n" for name in packages)
    return f"{copies}cp usr/share/ufw/ufw.conf usr/share/ufw/iptables/*.rules etc/ufw\n"


def connect_with_ifupdown(host: SystemdHost) -> None:
    (host.files / "etc/network/interfaces").write_text(INTERFACES)
    host.run("sh", "-ec", f"{CABLE}mkdir -p /run/network; ifup eno1")


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory, add_programs: str) -> Iterator[DebianHost]:
    package = installable.build_package(tmp_path_factory.mktemp("package"), kind="deb")
    with DebianHost(prepare=add_programs) as started:
        connect_with_ifupdown(started)
        started.address = "192.0.2.11"
        started.install(package)
        started.start_services({})
        yield started


def findings(host: DebianHost) -> dict[str, dict[str, str]]:
    """Return the warnings of `doctor` about ports, by their code."""
    checks = json.loads(host.run("girginosvm", "doctor", "-f", "json", check=False).stdout)["checks"]
    return {check["code"]: check for check in checks if check["name"] == "ports" and check["state"] != "ok"}


def reaches_api(host: DebianHost) -> bool:
    connect = ("timeout", "2", "bash", "-c", ": </dev/tcp/192.0.2.11/1996")
    return not host.run("ip", "netns", "exec", "router", *connect, check=False).returncode


def test_change_of_the_network_is_refused_with_the_way_to_switch(host: DebianHost) -> None:
    change = ("node", "interface", "set", "br0", "--bridge-port", "eno1", "--all", "--yes")
    refusal = host.run("girginosvm", *change, check=False)
    assert refusal.returncode
    assert "package network-manager: girginosvm explain interface-unmanaged" in " ".join(refusal.stderr.split())


def test_bridge_of_the_manual_keeps_the_address_and_carries_a_network(host: DebianHost) -> None:
    section = (ROOT / "docs/network/host-network.md").read_text().partition("## With ifupdown")[2].partition("\n## ")[0]
    before, interfaces, after = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    host.run("sh", "-ec", before.replace("apt install bridge-utils", "command -v brctl"))
    (host.files / "etc/network/interfaces").write_text(interfaces)
    host.run("sh", "-ec", after)
    assert reaches_api(host)
    assert (host.files / "sys/class/net/br0/address").read_text() == (
        host.files / "sys/class/net/eno1/address"
    ).read_text()
    host.girginosvm("net", "create", "lan", "--bridge", "br0", "--cidr", "192.0.2.0/24", "--gateway", "192.0.2.1")
    assert re.search(r"br0 .*192\.0\.2\.11/24", host.run("girginosvm", "node", "interface", "list").stdout)
    assert re.search(r"192\.0\.2\.1\b.*\bok\b", host.run("girginosvm", "net", "test", "lan").stdout)


def test_doctor_names_the_ports_that_ufw_drops_and_its_advice_opens_them(host: DebianHost) -> None:
    assert findings(host) == {}
    host.run("ufw", "--force", "enable")
    try:
        found = findings(host)
        assert (set(found), reaches_api(host)) == ({"ports.dropped", "ports.no-forwarding"}, False)
        assert "(ufw) drops new connections to these ports: 1996/tcp" in found["ports.dropped"]["says"]
        for finding in found.values():
            host.run("sh", "-ec", finding["next"].partition("with ufw: ")[2])
        assert (findings(host), reaches_api(host)) == ({}, True)
    finally:
        host.run("ufw", "disable")


def test_doctor_warns_of_nftables_service_until_its_reload_leaves_the_rules_of_the_node(host: DebianHost) -> None:
    def handle() -> int:
        listed = host.run("nft", "-j", "list", "table", "bridge", "girginosvm", check=False).stdout
        return json.loads(listed)["nftables"][1]["table"]["handle"] if listed else 0

    host.run("systemctl", "start", "nftables")
    written_again = wait_until(handle, 60, "the rules of the node")
    assert set(findings(host)) == {"ports.flushed"}
    file = host.files / "etc/nftables.conf"
    text = file.read_text().replace("flush ruleset", "destroy table inet filter")
    closed = "hook input priority filter; policy drop; iif lo accept; ct state established,related accept;"
    file.write_text(text.replace("hook input priority filter;", closed))
    host.run("systemctl", "reload", "nftables")
    found = findings(host)
    assert (set(found), reaches_api(host), handle()) == ({"ports.dropped"}, False, written_again)
    assert "(table inet filter)" in found["ports.dropped"]["says"]
    host.run("nft", "add rule inet filter input tcp dport { 22, 1995-1998 } accept")
    assert (findings(host), reaches_api(host)) == ({}, True)


def test_steps_of_the_error_page_give_the_card_to_network_manager(add_programs: str) -> None:
    page = (ROOT / "girginosvm/assets/problems/interface-unmanaged.md").read_text()
    install, *steps, reboot = re.findall(r"^    (\S.*)", page, re.MULTILINE)
    assert (install, reboot) == ("apt install network-manager", "systemctl reboot")
    assert "\n".join((install, *steps, reboot)) in (ROOT / "docs/network/host-network.md").read_text()
    with SystemdHost(prepare=f"{add_programs}systemctl --root=. enable NetworkManager networking\n") as host:
        connect_with_ifupdown(host)
        host.run("systemctl", "restart", "NetworkManager")
        state = ("nmcli", "-g", "GENERAL.STATE", "device", "show", "eno1")
        assert "unmanaged" in host.run(*state).stdout
        for step in steps:
            host.run(*shlex.split(step))
        host.shut_down()
        host.start()
        host.run("sh", "-ec", CABLE)
        wait_until(lambda: host.run(*state, check=False).stdout == "100 (connected)\n", 30, "the profile")
        assert "default via 192.0.2.1 dev eno1" in host.run("ip", "route").stdout
        assert host.run("systemctl", "is-active", "networking", check=False).stdout == "active\n"
