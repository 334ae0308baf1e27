"""The Raft port accepts members only. That does not lock out a node that joins, or a member with a new address."""

import json
from ipaddress import ip_address
from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def has_closed_raft(host: LabHost) -> bool:
    return "1995" in host.run("nft", "list set inet girginosvm_nodes closed_raft", check=False).stdout


def change_address(host: LabHost, new: str) -> None:
    links = json.loads(host.run("ip", "-j", "address", "show", "to", host.address).stdout)
    (link,) = (link for link in links if link.get("ifname"))
    length = next(each["prefixlen"] for each in link["addr_info"] if each.get("local") == host.address)
    host.run("ip", "address", "delete", f"{host.address}/{length}", "dev", link["ifname"])
    host.run("ip", "address", "add", f"{new}/{length}", "dev", link["ifname"])
    host.address = new


def test_node_joins_and_changes_its_address_while_the_raft_port_is_closed(tiny: Path) -> None:
    with LabCluster() as cluster:
        cluster.start_nodes(tiny)
        first, second, third = cluster.hosts.values()
        cluster.join("h2")
        wait_until(lambda: has_closed_raft(first) and has_closed_raft(second), 60, "two nodes to close the port")
        cluster.join("h3")
        cluster.wait_for_voters(3)
        wait_until(lambda: all(map(has_closed_raft, cluster.hosts.values())), 60, "three nodes to close the port")
        cluster.nodes["h3"].kill_all()
        change_address(third, str(ip_address(third.address) + 50))
        cluster.nodes["h3"].start(GIRGINOSVM_ADDRESS=third.address)

        def accepts_new_address() -> bool:
            return third.address in first.run("nft", "list chain inet girginosvm_nodes members_only").stdout

        wait_until(accepts_new_address, 90, "h1 to accept the new address")
        wait_until(lambda: all(map(has_closed_raft, cluster.hosts.values())), 60, "the port to be closed again")
        assert cluster.nodes["h3"]("token", "create", "moved", "--role", "viewer")["id"]
