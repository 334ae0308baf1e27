"""Reverse DNS names: of which addresses, in which form, and for how long."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.network.commands import AddNetwork
from girginosvm.features.reverse_dns.commands import SetReverseName
from girginosvm.features.reverse_dns.queries import ShowReverseZone
from girginosvm.features.reverse_dns.service import names_of, normalize_name
from girginosvm.features.vm.commands import DestroyVm
from tests.support.node_records import create_vm
from tests.support.replica_records import report_vm


@pytest.fixture
def vm(engine):
    engine.furnish()
    addresses = {"cidr": "192.0.2.0/24", "gateway": "192.0.2.1", "cidr6": "2001:db8::/64", "gateway6": "2001:db8::1"}
    engine.run(AddNetwork(name="public", bridge="br0", **addresses))
    return create_vm(engine, "mail", network=engine.rows("SELECT id FROM network WHERE name = 'public'")[0]["id"])["vm"]


def zone(engine, cidr):
    return ShowReverseZone(cidr=cidr).fetch(engine.reader).records


def test_names_of_both_families_become_records_of_their_zones(engine, vm):
    ipv4, ipv6 = names_of(engine.reader, vm)
    engine.run(SetReverseName(vm=vm, name="mail.example.com"))
    engine.run(SetReverseName(vm=vm, address=ipv6.upper(), name="six.example.com"))
    assert names_of(engine.reader, vm) == {ipv4: "mail.example.com", ipv6: "six.example.com"}
    assert zone(engine, "192.0.2.0/24") == [f"{ipv4.split('.')[3]}.2.0.192.in-addr.arpa. IN PTR mail.example.com."]
    (record,) = zone(engine, "2001:db8::/32")
    assert record.endswith(".8.b.d.0.1.0.0.2.ip6.arpa. IN PTR six.example.com.")
    engine.run(SetReverseName(vm=vm, name=""))
    assert zone(engine, "192.0.2.0/24") == []


def test_only_own_public_addresses_get_a_name(engine, vm):
    with pytest.raises(Problem, match="choose one of the public addresses"):
        engine.run(SetReverseName(vm=vm, address="192.0.2.1", name="a.example.com"))
    with pytest.raises(Problem, match="has no public address"):
        engine.run(SetReverseName(vm=create_vm(engine, "private")["vm"], name="a.example.com"))


def test_name_ends_with_its_vm(engine, vm):
    engine.run(SetReverseName(vm=vm, name="mail.example.com"))
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    report_vm(engine, vm, "gone")
    assert engine.rows("SELECT * FROM reverse_name") == []


@pytest.mark.parametrize(
    ("text", "name"),
    [(" Mail.Example.COM. ", "mail.example.com"), ("İŞ.example", "xn--i-1ma.example"), ("a.b1", "a.b1")],
)
def test_name_gets_its_form_in_dns(text, name):
    assert normalize_name(text) == name


@pytest.mark.parametrize(
    "text", ["mail", "192.0.2.7", "a..example", "-a.example", "a.example\n@ IN NS evil.example", "a." * 130 + "com"]
)
def test_other_texts_are_no_names(text):
    with pytest.raises(ValueError, match="not a full host name"):
        normalize_name(text)
