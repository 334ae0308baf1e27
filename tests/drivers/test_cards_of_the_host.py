"""No VM gets a network card that the host is set up to use. NetworkManager is real, and the PCI device a directory."""

from __future__ import annotations

import pytest

from girginosvm.hypervisor.passthrough import driver as passthrough
from tests.drivers.test_host_network_changes import host, hosts, lab  # noqa: F401 - fixtures
from tests.support.lab.namespaces import wait_until
from tests.unit.hypervisor.passthrough.test_offered_devices import add

pytestmark = pytest.mark.host


def test_replication_card_is_not_offered_while_its_switch_restarts(lab, host, tmp_path, monkeypatch):  # noqa: F811
    add(tmp_path, "0000:02:00.0", "0200", driver="ixgbe", child="net/eth1")
    monkeypatch.setattr(passthrough, "SYSFS", tmp_path)
    running = passthrough.SysfsPassthrough()

    def reason(driver, *, detaches):
        (found,) = host.node.call(lambda: driver.scan("", detaches=detaches))
        return str(found.device.reason)

    host.change("eth1", address="10.20.0.11/24")
    try:
        assert reason(running, detaches=True) == "the host uses its interface eth1"
        lab.outside.ip(f"link set {host.port}b down")
        wait_until(lambda: not host.devices()["eth1"][1], 30, "NetworkManager to take the address away")
        wait_until(lambda: "inet" not in host.node.ip("address show eth1"), 30, "the end of all addresses")
        assert "host's driver ixgbe;" in reason(passthrough.SysfsPassthrough(), detaches=False)
        assert reason(running, detaches=True) == "the host uses its interface eth1"
    finally:
        lab.outside.ip(f"link set {host.port}b up")
        wait_until(lambda: host.devices()["eth1"][1], 30, "the address")
        host.change("eth1", address="")
        host.node.nmcli("connection delete eth1")
