"""Addresses, network and MAC address of an interface: what is stored, and what is refused."""

import json

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.network.ipam.history import ListLeaseHistory
from girginosvm.features.network.ipam.reservations import ReserveAddress
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.ipam.reverse_dns_service import names_of
from girginosvm.features.network.ipam.sync import CompareAddresses
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES
from girginosvm.features.tenants.self_service.vm_answers import describe_vm
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.interface.commands import (
    AddVmAddress,
    ChangeInterface,
    CommitInterfaceChange,
    RemoveVmAddress,
)
from girginosvm.features.vm.interface.queries import ListVmAddresses
from girginosvm.features.vm.vm.desired_state import DesiredNic
from girginosvm.features.vm.vm.on_host.cloud_init import fragile_routes, network_config
from girginosvm.features.vm.vm.queries import ListVms
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.node_records import create_vm

MAC = "00:50:56:ab:cd:ef"
PRIMARY = ["203.0.113.1", "2001:db8::10"]


class RunningVm:
    """A VM whose node reports each task as done."""

    def __init__(self, engine, name, **fields):
        self.engine, self.id = engine, create_vm(engine, name, **fields)["vm"]
        self._report()

    def _report(self):
        generation = self.engine.reader.value("SELECT generation FROM vm WHERE id = ?", (self.id,))
        self.engine.run(ReportVm(vm=self.id, node=NODE, state="running", observed_generation=generation))

    def finish(self):
        task = self.engine.reader.value("SELECT created_index FROM vm_task WHERE vm = ?", (self.id,))
        for _ in range(2):  # as after an answer that was lost
            self.engine.run(CommitInterfaceChange(vm=self.id, node=NODE, task=task))
        self.engine.run(ReportTask(vm=self.id, node=NODE, task=task, result={}))
        self._report()

    def do(self, kind, **fields):
        self.engine.run(kind(vm=self.id, **fields))
        self.finish()

    def refusal(self, kind, **fields):
        with pytest.raises(Problem) as caught:
            self.engine.run(kind(vm=self.id, **fields))
        return caught.value.code

    def listed(self, column="address"):
        return [getattr(each, column) for each in ListVmAddresses(vm=self.id).fetch(self.engine.reader).items]


def add_network(engine, name, **fields):
    return engine.run(AddNetwork(name=name, bridge=f"br-{name}", **{"firewall": "open"} | fields))["network"]


@pytest.fixture
def public(engine):
    engine.furnish()
    return add_network(engine, "public", cidr="203.0.113.0/24", cidr6="2001:db8::/64")


@pytest.fixture
def web(engine, public):
    return RunningVm(engine, "web", network=public, mac=MAC)


def test_secondary_addresses_are_listed_everywhere_and_kept_from_others(engine, public, web):
    for fields in ({"address": "2001:DB8::0005"}, {}, {"ipv6": True}):
        web.do(AddVmAddress, **fields)
    added = ["203.0.113.2", "2001:db8::5", "2001:db8::11"]
    assert web.listed() == PRIMARY + added
    assert sorted(ListVms().fetch(engine.reader).items[0].addresses) == sorted(PRIMARY + added)
    engine.run(CreateCustomer(name="acme", email="it@acme.example"))
    in_portal = describe_vm(engine.reader, engine.reader.value("SELECT id FROM customer"), web.id)
    assert list(in_portal.interfaces[0].secondary_addresses) == added
    assert not engine.run(CompareAddresses(repairs=True))["differences"]
    other = RunningVm(engine, "other", network=public)
    for address in added:
        assert other.refusal(AddVmAddress, address=address) == "address-taken"
        with pytest.raises(Problem, match="already assigned"):
            engine.run(ReserveAddress(network=public, address=address))


def test_removed_address_enters_the_history_loses_its_name_and_is_assigned_last(engine, web):
    web.do(AddVmAddress)
    engine.run(SetReverseName(vm=web.id, address="203.0.113.2", name="mail.example.com"))
    web.do(RemoveVmAddress, address="203.0.113.2")
    assert [each.address for each in ListLeaseHistory().fetch(engine.reader).items if each.until] == ["203.0.113.2"]
    web.do(AddVmAddress)
    web.do(AddVmAddress, address="203.0.113.2")
    assert names_of(engine.reader, web.id) == dict.fromkeys([*PRIMARY, "203.0.113.3", "203.0.113.2"], "")


def test_primary_address_is_replaced_by_a_free_or_a_secondary_one(web):
    web.do(AddVmAddress, address="203.0.113.9")
    web.do(ChangeInterface, address=PRIMARY[0], mac=MAC)
    assert web.listed() == [*PRIMARY, "203.0.113.9"]
    web.do(ChangeInterface, address="auto", address6="auto")
    assert web.listed() == ["203.0.113.2", "2001:db8::11", "203.0.113.9"]
    web.do(ChangeInterface, address="203.0.113.9")
    assert web.listed() == ["203.0.113.9", "2001:db8::11"]


def test_mac_address_changes_in_any_spelling_and_keeps_the_addresses(engine, web):
    web.do(AddVmAddress)
    for last, text in enumerate(("02-AA-00-00-00-00", "02aa.0000.0001", " 02AA00000002 ")):
        web.do(ChangeInterface, mac=text)
        assert web.listed("mac") == [f"02:aa:00:00:00:0{last}"] * 3
    assert len(ListLeaseHistory(address="203.0.113.2").fetch(engine.reader).items) == 4


def test_address_from_slaac_follows_the_mac_address(engine, web):
    web.do(ChangeInterface, network=add_network(engine, "six", cidr6="2001:db8:6::/64", slaac=True))
    web.do(AddVmAddress)
    web.do(ChangeInterface, mac="02:00:00:00:00:07")
    assert web.listed() == ["2001:db8:6::ff:fe00:7", "2001:db8:6::10"]


def test_wrong_mac_address_is_refused_by_all_commands(engine, public, web):
    other = RunningVm(engine, "other")
    wrong = ("01:00:5e:00:00:01", "ff" * 6, "00" * 6, "fe:50:56:ab:cd:ef", "02:67:76:00:00:01", "00:50:56", "x; drop")
    for mac, code in (dict.fromkeys(wrong, "mac-invalid") | {MAC.upper(): "mac-taken"}).items():
        assert other.refusal(ChangeInterface, mac=mac) == other.refusal(AddInterface, network=public, mac=mac) == code
        with pytest.raises(Problem, match="MAC address"):
            create_vm(engine, "third", mac=mac)


def test_wrong_requests_change_nothing(engine, web):
    foreign = add_network(engine, "foreign", cidr="10.1.0.0/24", project="acme")
    locked = add_network(engine, "locked", cidr="10.2.0.0/24", firewall="locked")
    for kind, fields, code in (
        (ChangeInterface, {}, "body-invalid"),
        (ChangeInterface, {"number": 1, "mac": "auto"}, "interface-missing"),
        (ChangeInterface, {"address": PRIMARY[1]}, "address-invalid"),
        (ChangeInterface, {"network": foreign}, "network-invalid"),
        (ChangeInterface, {"network": locked}, "firewall-missing"),
        (AddVmAddress, {"address": "10.1.0.5"}, "address-outside"),
        (AddVmAddress, {"address": PRIMARY[0]}, "address-taken"),
        (RemoveVmAddress, {"address": PRIMARY[1]}, "address-primary"),
        (RemoveVmAddress, {"address": "none"}, "address-unassigned"),
    ):
        assert (web.refusal(kind, **fields), web.listed()) == (code, PRIMARY)


def test_addresses_have_a_limit_and_all_go_with_their_network(engine, web):
    for _ in range(MAX_SECONDARY_ADDRESSES):
        web.do(AddVmAddress)
    assert web.refusal(AddVmAddress) == "too-many-devices"
    web.do(ChangeInterface, network=add_network(engine, "dhcp"))
    assert (engine.rows("SELECT * FROM lease"), web.refusal(AddVmAddress)) == ([], "address-unmanaged")


def test_quota_holds_at_the_request_and_at_the_commit_but_allows_an_exchange(engine, public, web):
    engine.run(SetQuota(project=engine.reader.value("SELECT id FROM project WHERE name = 'default'"), addresses=2))
    early, late = RunningVm(engine, "early"), RunningVm(engine, "late")
    engine.run(ChangeInterface(vm=early.id, network=public))
    web.do(AddVmAddress)
    assert web.refusal(AddVmAddress) == late.refusal(ChangeInterface, network=public) == "quota-exceeded"
    with pytest.raises(Problem, match="quota"):
        early.finish()
    web.do(ChangeInterface, address="auto")


def test_replies_from_a_secondary_address_leave_through_its_interface():
    first = DesiredNic("02:00:00:00:00:01", "gvm0", "br0", 1500, "10.0.0.2", 24, "10.0.0.1")
    second = DesiredNic(MAC, "gvm1", "br1", 1500, "10.1.0.2", 24, "10.1.0.1", secondary=("10.1.0.3",))
    config = json.loads(network_config((first, second)))["ethernets"]["eth1"]
    assert config["addresses"] == ["10.1.0.2/24", "10.1.0.3/24"]
    assert [rule["from"] for rule in config["routing-policy"] if rule["table"] == 101] == ["10.1.0.2", "10.1.0.3"]
    assert fragile_routes((first, second))[1].secondary == ("10.1.0.3",)
