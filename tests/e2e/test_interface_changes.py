"""The interface of a running guest changes, with real libvirt and QEMU."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]
MAC = "00:50:56:00:01:02"


def test_running_guest_gets_other_addresses_mac_address_and_network(tiny: Path) -> None:
    with LabCluster(1) as cluster:
        cluster.start_nodes(tiny)
        node, host = cluster.nodes["h1"], cluster.hosts["h1"]
        node("vm", "create", "web", "--image", "tiny", "--memory", "192", "--network", "lab", "--mac", "001122334455")
        guest = Guest(node)
        guest.wait_for_boot()
        assert guest.run("ip addr add 10.78.0.150/24 dev eth0; cat /sys/class/net/eth0/address") == "00:11:22:33:44:55"
        assert not host.answers_ping("10.78.0.150")
        node("vm", "address", "add", "web", "10.78.0.150")
        wait_until(lambda: host.answers_ping("10.78.0.150"), 20, "the secondary address")

        qemu = host.qemu_pids()
        node("vm", "nic", "set", "web", "--network", "default", "--mac", MAC)
        guest.wait_for("cat /sys/class/net/eth*/address", MAC)
        shown = node("vm", "show", "web")
        (nic,), gateway = shown["nics"], node("net", "show", "default")["gateway"]
        guest.run(f"ip link set eth0 up; ip addr add {nic['address']}/24 dev eth0")
        guest.wait_for(f"ping -c 1 {gateway} >/dev/null; echo $?", "0")
        assert (host.qemu_pids(), shown["restart_needed"]) == (qemu, False)

        node("vm", "nic", "set", "web", "--network", "lab", "--address", "10.78.0.160", "--reset-network")
        wait_until(lambda: host.answers_ping("10.78.0.160"), 180, "the address from the new seed")
