"""A Debian guest with cloud-init has the right routes, name servers, identity and time, on each interface and boot.

There are three boots: the first one, one after ``network-reset``, and that of a clone, which does not use netplan.
"""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from tests.e2e.test_cloud_init import create_key_pair, ssh
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

USER_DATA = """\
#cloud-config
hostname: chosen
ssh_genkeytypes: [ed25519]
bootcmd:
- echo boot >>/var/tmp/runs
runcmd:
- echo once >>/var/tmp/runs
"""
# In the order of the guest's interfaces.
NETWORKS = {
    "single": ("single", "--kind", "routed", "--bridge", "br-single", "--address", "10.79.0.5,10.79.0.6"),
    "lab": NETWORK_OPTIONS,
    "six": ("six", "--kind", "routed", "--bridge", "br-six", "--cidr6", "fd00:79::/48"),
    "dhcp": ("dhcp", "--bridge", "br-dhcp"),
}
FAR_ADDRESS = "10.80.0.1"  # behind the routers of the networks lab and dhcp
# Each login takes seconds without hardware acceleration, so one prints all.
FACTS = {
    "runs": "cat /var/tmp/runs",
    "hostname": "hostname",
    "machine ID": "cat /etc/machine-id",
    "host key": "cat /etc/ssh/ssh_host_ed25519_key.pub",
    "errors": "tr -d ' \\n' </run/cloud-init/result.json | grep -o 'errors.:[^]]*]'",
    "links": "networkctl list --no-legend 'eth*' | awk '{print $5}'",
    "netplan": "ls /etc/netplan",
    "IPv4 route": "ip route get 192.0.2.1",
    "IPv6 route": "ip route get 2001:db8::1",
    "IPv6 servers": "resolvectl dns eth2",
    "DHCP address": "ip -4 -o address show eth3 | grep -o '10.81.0.[0-9]*' | head -1",
}
WITHOUT_NETPLAN = (
    "echo 'system_info: {network: {renderers: [networkd]}}' | sudo tee /etc/cloud/cloud.cfg.d/99_renderer.cfg"
    " && sudo rm /etc/netplan/* && sudo systemctl enable systemd-networkd && sync"
)


class Guest:
    """A VM, which the tests reach through its second interface."""

    def __init__(self, node: LabNode, name: str, key: Path) -> None:
        self.node, self.name, self.key, self.boots = node, name, key, 0
        self.row = node("vm", "show", name)
        self.address = next(address for address in self.row["addresses"] if address.startswith("10.78."))

    def run(self, command: str) -> str:
        completed = ssh(self.node.host, self.key, self.address, command)
        assert completed.returncode == 0, completed.stderr
        return completed.stdout

    def facts_of_next_boot(self) -> dict[str, str]:
        """Wait for the end of cloud-init, and return the output of each command in ``FACTS``."""
        log = self.node.host.root / f"var/lib/girginosvm/serial/{self.row['id']}.log"
        self.boots += 1
        wait_until(lambda: log.exists() and log.read_bytes().count(b" finished at ") >= self.boots, 600, "the boot")
        wait = "until [ -e /run/cloud-init/result.json ]; do sleep 1; done; "
        outputs = self.run(wait + "".join(f"{command}; echo @@@; " for command in FACTS.values())).split("@@@")
        return {name: " ".join(output.split()) for name, output in zip(FACTS, outputs, strict=False)}

    def clock_lag_s(self) -> float:
        """Return how far the guest's clock is behind at least."""
        asked_s = time.time()
        seconds = self.node.host.run("virsh", "domtime", self.row["id"]).stdout.split()[-1]
        return asked_s - int(seconds) - 1


def connect_outside(host: LabHost, folder: Path) -> None:
    """Give the host name servers and an uplink, and the outside ``FAR_ADDRESS`` and a DHCP server."""
    (folder / "resolv.conf").write_text("nameserver 192.0.2.53\nnameserver 2001:db8::53\n")
    host.run("mount", "--bind", str(folder / "resolv.conf"), "/etc/resolv.conf")
    outside = (host.state / "outside.pid").read_text().strip()
    host.run("sh", "-c", "echo 0 >/proc/sys/net/ipv6/conf/default/disable_ipv6")
    host.run("sh", "-c", f"ip link add uplink up type veth peer name eth2 netns {outside}")
    host.run("sh", "-c", "ip link add br-dhcp up type bridge")
    host.run("sh", "-c", f"ip link add dhcp up master br-dhcp type veth peer name eth1 netns {outside}")
    host.run_outside("sh", "-c", "ip link set eth2 up && ip link set eth1 up && ip address add 10.81.0.1/24 dev eth1")
    host.run_outside("ip", "address", "add", FAR_ADDRESS, "dev", "lo")
    options = ("--conf-file=/dev/null", "--port=0", "--no-ping", "--pid-file=", "--user=root", "--interface=eth1")
    host.run_outside("dnsmasq", *options, "--dhcp-range=10.81.0.10,10.81.0.99", f"--dhcp-leasefile={folder}/leases")


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("guest")


@pytest.fixture(scope="module")
def guest(host: LabHost, debian: Path, folder: Path) -> Guest:
    """A VM that gets three more interfaces and a reset of its network before its first start."""
    connect_outside(host, folder)
    node = LabNode(host)
    node.write_settings({"debian": debian}, uefi=frozenset({"debian"}))
    node.start(GIRGINOSVM_UPLINK="uplink")
    node("image", "pull", "debian")
    for options in NETWORKS.values():
        node("net", "pool", "add", *options)
    key, public_key = create_key_pair(folder, "key")
    (folder / "user-data").write_text(USER_DATA)
    first, *others = NETWORKS
    login = ("--ssh-key", public_key, "--user-data", str(folder / "user-data"))
    node("vm", "create", "web", "--image", "debian", "--network", first, "--memory", "512", "--no-start", *login)
    for network in others:
        node("vm", "nic", "add", "web", "--network", network)
    node("vm", "network-reset", "web")
    node("vm", "start", "web")
    return Guest(node, "web", key)


@pytest.fixture(scope="module")
def first_boot(guest: Guest) -> dict[str, str]:
    return guest.facts_of_next_boot()


@pytest.fixture(scope="module")
def clone(guest: Guest, first_boot: dict[str, str]) -> Guest:
    """A clone whose cloud-init writes the files of systemd-networkd itself. The source is reset while it boots."""
    guest.run(WITHOUT_NETPLAN)
    guest.node("vm", "clone", "web", "copy", timeout=300)
    guest.run("sudo rm /etc/cloud/cloud.cfg.d/99_renderer.cfg && sync")
    guest.node("vm", "network-reset", "web", timeout=300)
    return Guest(guest.node, "copy", guest.key)


def assert_network_works(guest: Guest, facts: dict[str, str]) -> None:
    assert facts["errors"] == 'errors":[]'
    assert facts["links"].split() == ["configured"] * len(NETWORKS)
    assert "via 169.254.0.1 dev eth0" in facts["IPv4 route"]
    assert "via fe80::1 dev eth2" in facts["IPv6 route"]
    assert facts["IPv6 servers"].endswith(": 2001:db8::53")
    for address in (guest.address, facts["DHCP address"]):  # the filter of eth0 would drop the replies
        guest.node.host.run_outside("ping", "-n", "-c1", "-w20", "-I", FAR_ADDRESS, address)


def test_first_boot_after_network_reset_gets_key_and_user_data(first_boot: dict[str, str]) -> None:
    assert (first_boot["runs"], first_boot["hostname"]) == ("boot once", "chosen")


def test_each_interface_works_at_first_boot(guest: Guest, first_boot: dict[str, str], folder: Path) -> None:
    assert_network_works(guest, first_boot)
    _, mac, _, _, client_id = (folder / "leases").read_text().split()
    assert client_id == f"01:{mac}"


def test_clock_is_right_after_a_pause_and_after_a_revert(guest: Guest, first_boot: dict[str, str]) -> None:
    """Fails if the guest's clock is still 2 s or more behind 30 s after a pause of 5 s, or 30 s after a revert."""
    node = guest.node
    node("vm", "snapshot", "create", "web", "--name", "before", "--memory", timeout=300)
    node.host.run("virsh", "suspend", guest.row["id"])
    time.sleep(5)
    node.host.run("virsh", "resume", guest.row["id"])
    wait_until(lambda: guest.clock_lag_s() < 2, 30, "the clock after a pause")
    node("vm", "snapshot", "revert", "web", "--name", "before", "--yes", timeout=300)
    wait_until(lambda: guest.clock_lag_s() < 2, 30, "the clock after a revert")


def test_network_reset_repeats_only_what_runs_at_every_boot(
    guest: Guest, first_boot: dict[str, str], clone: Guest
) -> None:
    facts = guest.facts_of_next_boot()
    assert facts["runs"] == "boot once boot"
    for name in ("hostname", "machine ID", "host key", "netplan"):
        assert facts[name] == first_boot[name]
    assert_network_works(guest, facts)


def test_clone_without_netplan_has_its_own_identity_and_all_routes(clone: Guest, first_boot: dict[str, str]) -> None:
    facts = clone.facts_of_next_boot()
    assert (facts["netplan"], facts["hostname"]) == ("", "copy")
    assert facts["machine ID"] == clone.row["id"].replace("-", "")
    assert facts["host key"] != first_boot["host key"]
    assert facts["DHCP address"] != first_boot["DHCP address"]
    assert_network_works(clone, facts)
