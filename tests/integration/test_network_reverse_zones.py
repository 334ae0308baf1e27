"""BIND loads the records of `net rdns list --zone-file` into the zones that the manual names, and ignores none
of them."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.ipam.reverse_dns_queries import ShowReverseZone
from girginosvm.features.network.ipam.reverse_dns_service import names_of
from girginosvm.features.network.network.commands import AddNetwork
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm

HEAD = "$TTL 1h\n@ SOA ns.example.com. root.example.com. 1 1h 1h 1w 1h\n@ NS ns.example.com.\n"
NETWORKS = {"a": ("203.0.113.64/26", "2001:db8::/64"), "b": ("203.0.112.0/24", "2001:db9::/64")}


@pytest.fixture(scope="module")
def engine() -> Iterator[Engine]:
    """The VM a has the name a.example.com for its addresses in the network a, and so has b."""
    engine = Engine()
    engine.furnish()
    for name, (cidr, cidr6) in NETWORKS.items():
        network = engine.run(AddNetwork(name=name, bridge=f"br-{name}", cidr=cidr, cidr6=cidr6))["network"]
        vm = create_vm(engine, name, network=network)["vm"]
        for address in names_of(engine.reader, vm):
            engine.run(SetReverseName(vm=vm, address=address, name=f"{name}.example.com"))
    yield engine
    engine.close()


@pytest.mark.parametrize(
    ("cidr", "zone", "names"),
    [
        ("203.0.113.64/26", "64/26.113.0.203.in-addr.arpa", "a"),
        ("203.0.113.64/26", "64-127.113.0.203.in-addr.arpa", "a"),
        ("203.0.113.64/26", "rev.example.net", "a"),
        ("203.0.112.0/22", "112.0.203.in-addr.arpa", "b"),
        ("203.0.112.0/22", "0.203.in-addr.arpa", "ab"),
        ("2001:db8::/29", "8.b.d.0.1.0.0.2.ip6.arpa", "a"),
        ("2001:db8::/29", "9.b.d.0.1.0.0.2.ip6.arpa", "b"),
    ],
)
def test_bind_loads_each_record(engine: Engine, tmp_path: Path, cidr: str, zone: str, names: str) -> None:
    records = ShowReverseZone(cidr=cidr, zone=zone).fetch(engine.reader).records
    (tmp_path / "records").write_text("".join(f"{record}\n" for record in records))
    (tmp_path / "zone").write_text(f"{HEAD}$INCLUDE records\n")
    # Without "-i local" it would look the name server up.
    command = ("named-checkzone", "-i", "local", "-D", zone, "zone")
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "out-of-zone" not in ended.stdout + ended.stderr
    loaded = [line.split()[-1] for line in ended.stdout.splitlines() if "PTR" in line.split()]
    assert sorted(loaded) == [f"{name}.example.com." for name in names]
