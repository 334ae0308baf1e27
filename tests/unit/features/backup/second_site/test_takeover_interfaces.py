"""A VM whose newest backup is damaged gets the data of an older one, and the interfaces that it had last."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.features.administration.batch.restores import RestoreVms
from girginosvm.features.backup.second_site.queries import ListOriginals
from girginosvm.features.backup.vm_backup.manifest import SavedNic
from girginosvm.features.backup.vm_backup.vm_spec import saved_nics
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.rules import PRESETS
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.interface.commands import ChangeInterface, CommitInterfaceChange
from girginosvm.features.vm.vm.options import VmOptions, get_options
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.member_records import FIRST, THIRD
from tests.unit.features.backup.cluster_restore.test_recovered_settings import Site
from tests.unit.features.backup.second_site.test_takeover_plan import Takeover, id_of, says

DB = id_of("db")


@pytest.fixture
def site(engine):
    site = Takeover(engine)
    engine.run(AddNetwork(name="lan", bridge="br-lan", cidr="10.9.0.0/24"))
    return site


def private(number, network="lan"):
    return SavedNic(number=number, network=network, mac=f"52:54:00:99:00:0{number}", address="10.9.0.7")


def find_with_damaged(site, intact, **changes):
    """Let a scan find the backup, and a newer, damaged one that has these changes."""
    newer = replace(site.saved("db"), spec=replace(intact.spec, **changes))
    site.find(intact, newer)
    site.execute("UPDATE vm_backup SET damage = 'a byte has changed' WHERE id = ?", newer.id)


def interfaces(site):
    return [(nic.number, nic.network, nic.address) for nic in saved_nics(site.engine.reader, DB)]


def test_interface_that_was_added_comes_back_with_its_link_and_the_firewall(site):
    intact = site.saved("db", 0, days=1)
    later = {"options": VmOptions(disconnected=(1,)), "firewall": PRESETS["web"]}
    find_with_damaged(site, intact, nics=(*intact.spec.nics, private(1, "inner")), **later)
    site.watch(networks=("public=default", "inner=lan"))
    assert ListOriginals(destination=site.far).fetch(site.engine.reader).networks == ["inner", "public"]
    assert "interface 1 in network lan" in says(site.plan()[DB])
    assert site.take_over() == {DB: ""}
    assert interfaces(site) == [(0, "default", site.address(0)), (1, "lan", "10.9.0.7")]
    assert saved_nics(site.engine.reader, DB)[1].mac == private(1).mac
    assert get_options(site.engine.reader, DB).disconnected == (1,)
    assert find_firewall(site.engine.reader, DB).confirmed_policy == PRESETS["web"]


def test_guest_configures_an_interface_that_its_disks_do_not_know(site):
    intact = site.saved("db", days=1)
    intact = replace(intact, spec=replace(intact.spec, nics=()))
    find_with_damaged(site, intact, nics=(private(0),))
    site.take_over()
    assert (interfaces(site), get_options(site.engine.reader, DB).network_only) == ([(0, "lan", "10.9.0.7")], True)


def test_interface_that_was_removed_stays_away(site):
    intact = site.saved("db", 0, 1, days=1, options=VmOptions(disconnected=(1,)))
    find_with_damaged(site, intact, nics=intact.spec.nics[:1], options=VmOptions())
    assert "interface 1 was removed" in says(site.plan()[DB])
    site.take_over()
    assert interfaces(site) == [(0, "default", site.address(0))]
    assert get_options(site.engine.reader, DB).disconnected == ()


def test_interface_that_was_moved_is_in_its_last_network(site):
    find_with_damaged(site, site.saved("db", 0, days=1), nics=(private(0),))
    assert site.take_over() == {DB: ""}
    assert interfaces(site) == [(0, "lan", "10.9.0.7")]


@pytest.mark.parametrize(
    ("network", "project", "reason"),
    [("inner", "shop", "--map-network"), ("theirs", "shop", "--map-network"), ("lan", "other", "another project")],
)
def test_interface_that_cannot_be_given_is_named_and_the_vm_comes_back(site, network, project, reason):
    site.engine.run(AddNetwork(name="theirs", bridge="br-theirs", cidr="10.8.0.0/24", project="stranger"))
    intact = site.saved("db", 0, days=1)
    find_with_damaged(site, intact, nics=(*intact.spec.nics, private(1, network)), project=project)
    remarks = says(site.plan()[DB])
    assert f"does not get its later interface 1 in network {network} (10.9.0.7)" in remarks
    assert reason in remarks
    assert site.take_over() == {DB: ""}
    assert interfaces(site) == [(0, "default", site.address(0))]


def test_port_forward_and_external_id_are_the_last_ones(site):
    intact = site.saved("db", 0, days=1, port=2222, external_id="order-1")
    find_with_damaged(site, intact, settings=site.saved("db", port=2223).spec.settings, external_id="order-2")
    site.take_over()
    assert site.engine.reader.column("SELECT port FROM port_forward") == [2223]
    assert site.value("SELECT external_id FROM vm") == "order-2"


@pytest.mark.parametrize("change", [AddInterface, ChangeInterface])
def test_missing_vm_has_the_interfaces_of_an_archive_that_is_newer_than_its_backup(engine, change):
    site = Site(engine)
    site.back_up()
    engine.run(change(vm=site.vm, network=engine.reader.value("SELECT id FROM network WHERE name = 'public'")))
    for task in engine.rows("SELECT vm, created_index AS task FROM vm_task"):
        engine.run(CommitInterfaceChange(node=THIRD, **task), node=THIRD)
        engine.run(ReportTask(node=THIRD, **task, result={}), node=THIRD)
    last = saved_nics(engine.reader, site.vm)
    assert "public" in {nic.network for nic in last}
    site.lose_cluster(archive_at_ms=site.written.taken_at_ms + 1000)
    engine.run(RestoreVms(), node=FIRST)
    assert saved_nics(engine.reader, site.vm) == last
