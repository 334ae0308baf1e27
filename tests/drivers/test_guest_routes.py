"""The boot hook adds the routes that cloud-init's converters lose. A network namespace stands for the guest."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from girginosvm.core.host.host_types import SeedSpec
from girginosvm.features.vm.vm.desired_state import DesiredNic
from girginosvm.features.vm.vm.on_host.cloud_init import fragile_routes
from girginosvm.hypervisor.boot_hooks import vendor_hook
from tests.support.network_lab import Namespace


def static(number: int, **ipv4: object) -> DesiredNic:
    ipv6 = {"assigned6": f"fd00:{number}::/64", "address6": f"fd00:{number}::1/64", "gateway6": "fe80::1"}
    return DesiredNic(f"52:54:00:00:00:0{number}", "", "", 1500, **ipv4, **ipv6)


NICS = (
    static(1, address="10.1.0.9", prefix=24, gateway="10.1.0.1"),
    static(2, address="203.0.113.9", prefix=32, gateway="169.254.0.1", secondary=("203.0.113.10",)),
    DesiredNic("52:54:00:00:00:03", "", "", 1500),
)


@pytest.fixture
def guest() -> Iterator[Namespace]:
    """A guest with all addresses, and no default route but that of DHCP on its last interface."""
    with ExitStack() as stack:
        guest = Namespace(stack)
        for n, nic in enumerate(NICS):
            addresses = (f"{nic.address}/{nic.prefix}", nic.address6) if nic.address else ("10.3.0.9/24",)
            guest.ip(
                f"link add eth{n} address {nic.mac} type veth peer name peer{n}",
                *(f"link set {name}{n} up" for name in ("peer", "eth")),
                *(f"address add {address} dev eth{n}" for address in addresses),
            )
        guest.ip("route add default via 10.3.0.1", "address add 203.0.113.10/32 dev eth1")
        yield guest


def run_hook(guest: Namespace, instance: Path, *markers: str) -> None:
    for file in ("boothooks/part-001", *(f"sem/{marker}" for marker in markers)):
        (instance / file).parent.mkdir(parents=True, exist_ok=True)
        (instance / file).write_text(
            vendor_hook(SeedSpec(machine="m", hostname="", path="", routes=fragile_routes(NICS)))
        )
    guest.run("sh", str(instance / "boothooks/part-001"))


def way(guest: Namespace, packet: str) -> str:
    """Return the gateway, if there is one, and the interface that a packet takes."""
    words = guest.ip(f"route get {packet}").split()
    return " ".join(words[words.index(key) + 1] for key in ("via", "dev") if key in words)


def test_replies_leave_through_the_interface_that_has_their_address(guest: Namespace, tmp_path: Path) -> None:
    run_hook(guest, tmp_path / "m")
    rules = guest.ip("rule")
    run_hook(guest, tmp_path / "m", "config_set_hostname")
    assert guest.ip("rule") == rules
    expected = {
        "192.0.2.1": "10.1.0.1 eth0",
        "192.0.2.1 from 10.1.0.9": "10.1.0.1 eth0",
        "192.0.2.1 from 203.0.113.9": "169.254.0.1 eth1",
        "192.0.2.1 from 203.0.113.10": "169.254.0.1 eth1",
        "10.1.0.7 from 203.0.113.9": "169.254.0.1 eth1",
        "192.0.2.1 from 10.3.0.9": "10.3.0.1 eth2",
        "10.3.0.7 from 10.3.0.9": "eth2",
        "2001:db8::1": "fe80::1 eth0",
        "2001:db8::1 from fd00:2::77": "fe80::1 eth1",
    }
    assert {packet: way(guest, packet) for packet in expected} == expected


def test_routes_that_were_changed_after_the_first_boot_stay(guest: Namespace, tmp_path: Path) -> None:
    before = guest.ip("rule", "route")
    run_hook(guest, tmp_path / "m", "config_set_hostname")
    assert guest.ip("rule", "route") == before
