"""A new VM gets the address that has been free for the longest time."""

import pytest

from girginosvm.core.errors import ResourceExhausted
from girginosvm.features.network.ipam.reservations import ReserveAddress
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.node_records import create_vm


class Pool:
    """A network with four IPv4 addresses. VMs are known by the last digit of theirs."""

    def __init__(self, engine):
        engine.furnish()
        fields = {"cidr": "192.0.2.0/24", "range_start": "192.0.2.10", "range_end": "192.0.2.13"}
        self.network = engine.run(AddNetwork(name="lan", bridge="br-lan", cidr6="2001:db8::/64", **fields))["network"]
        self._engine, self._vms = engine, {}

    def create(self, **fields):
        vm = create_vm(self._engine, f"vm{len(self._engine.log)}", network=self.network, **fields)["vm"]
        (nic,) = interfaces_of(self._engine.reader, vm)
        self._vms[int(nic.address[-1])] = vm
        return nic

    def delete(self, digit):
        vm = self._vms.pop(digit)
        self._engine.run(DestroyVm(vm=vm, force=True, purge=True))
        self._engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2), node=NODE)


def test_unused_addresses_come_first_and_then_the_one_released_first(engine):
    pool = Pool(engine)
    for _ in range(3):
        pool.create()
    for digit in (2, 0, 1):
        pool.delete(digit)
    nics = [pool.create() for _ in range(4)]
    assert [nic.address for nic in nics] == [f"192.0.2.{number}" for number in (13, 12, 10, 11)]
    assert [nic.address6 for nic in nics] == [f"2001:db8::{number}" for number in (13, 14, 15, 16)]
    with pytest.raises(ResourceExhausted):
        pool.create()


def test_released_address_can_be_requested_and_is_not_assigned_once_taken_or_reserved(engine):
    pool = Pool(engine)
    for _ in range(4):
        pool.create()
    for digit in (0, 1, 2):
        pool.delete(digit)
    pool.create(address="192.0.2.10")
    engine.run(ReserveAddress(network=pool.network, address="192.0.2.11"))
    assert pool.create().address == "192.0.2.12"
    with pytest.raises(ResourceExhausted):
        pool.create()


def test_routed_prefix_that_was_released_first_is_assigned_when_none_is_unused(engine):
    pool = Pool(engine)
    fields = {"kind": "routed", "cidr": "203.0.113.0/29", "cidr6": "2001:db8:2::/62"}
    pool.network = engine.run(AddNetwork(name="pub", bridge="br-pub", **fields))["network"]
    nics = [pool.create() for _ in range(3)]
    for nic in (nics[2], nics[0]):
        pool.delete(int(nic.address[-1]))
    assert [pool.create().address6 for _ in range(2)] == [nics[2].address6, nics[0].address6]
    with pytest.raises(ResourceExhausted):
        pool.create()
