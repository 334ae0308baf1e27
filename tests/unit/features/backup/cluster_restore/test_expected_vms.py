"""The database after a restore of the center: what ends, what stays reserved, and how VMs return."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Problem
from girginosvm.core.holdings import Delete
from girginosvm.core.host.host_types import ObservedDomain, ObservedNic, PowerState
from girginosvm.core.registry import Feature, Registry
from girginosvm.features.access.auth.token_commands import RecordToken, RevokeToken
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.backup.cluster_restore.arrival import Return
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.cluster_restore.queries import ShowRestore
from girginosvm.features.cluster.node.commands import SetFailureDomain
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.ipam.differences import find_differences
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.records import network_named
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.vm.expected_vm.service import take_over
from girginosvm.features.vm.schedule.commands import AddSchedule, RunSchedule
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from girginosvm.features.vm.vm.rows import insert_vm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_cluster, create_vm

RESTORE = RestoreCluster(member=FIRST, name="h1", restore="one", backup="b", backup_at_ms=1, backup_index=1)
RUNS, IS_OFF = Return(generation=1, has_guest=True), Return(generation=1, has_guest=False, may_resume=True)


@action("POST /v1/from-backup", permission="vm.create", summary="Restore", audit="restore", levels=(3,))
class RestoreFromBackup(Command, frozen=True, kw_only=True):
    """What the restore of a VM does with an expected one."""

    id: str

    def apply(self, tx):
        take_over(tx, self.id)
        size = {"vcpu": 1, "memory_bytes": 1, "firmware": "bios", "created_at_ms": 0}
        insert_vm(tx, self.id, name="web", project="shop", node=FIRST, generation=1000, power="off", **size)


@pytest.fixture
def engine():
    engine = Engine(Registry((*REGISTRY.features, Feature(name="from_backup", actions=(RestoreFromBackup,)))))
    yield engine
    engine.close()


@pytest.fixture
def web(engine):
    """The command with which the running VM "web" would return. Its node is the second one."""
    create_cluster(engine, "n2")
    lan = engine.run(AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24", cidr6="2001:db8::/64"))["network"]
    vm = create_vm(engine, "web", node=NODE, project="shop", network=lan, tags=("paid",), external_id="4711")["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    engine.run(SetFirewall(vm=vm, default_in="drop"))
    engine.run(AddSchedule(vm=vm, what="snapshot", cron="* * * * *"))
    return replace(joining_vms(engine.reader, REGISTRY.holdings, NODE, str)[0], node=SECOND, returns=RUNS)


def restore(engine, command=RESTORE):
    engine.run(command, node=FIRST)
    for member, name in ((FIRST, "h1"), (SECOND, "new")):
        add_member(engine, member, name)
        add_pool(engine, member)
    image = engine.rows("SELECT id, name, source, sha256, size_bytes, virtual_bytes, format FROM image")[0]
    engine.run(RecordImage(node=FIRST, state="ready", **image), node=FIRST)


def create(engine, name, **fields):
    network = network_named(engine.reader, "lan").id
    return create_vm(engine, name, **{"project": "shop", "network": network, "node": FIRST} | fields)["vm"]


def refusal(function, *arguments, **fields):
    with pytest.raises(Problem) as caught:
        function(*arguments, **fields)
    return caught.value.code


def bring(engine, vm, **changes):
    engine.run(vm := replace(vm, **changes), node=vm.node)


def status(engine):
    return ShowRestore().fetch(engine.reader)


def column(engine, sql):
    return engine.reader.column(sql)


def domain_of(vm, power=PowerState.RUNNING):
    nic = vm.nics[0]
    nics = (ObservedNic(nic.mac, "br0", tap_name(vm.id, 0), addresses=(nic.address, nic.address6)),)
    return ObservedDomain(id=vm.id, name="web-1234", managed=True, power=power, generation=3, nics=nics, vcpu=1)


def test_nothing_remains_that_a_host_would_act_on(engine, web):
    engine.run(CreateSnapshot(vm=web.id, name="unfinished"))
    engine.run(DestroyVm(vm=create_vm(engine, "doomed")["vm"], purge=True, force=True))
    replicated = create_vm(engine, "replicated", node=NODE)["vm"]
    engine.run(ReportVm(vm=replicated, node=NODE, state="running", observed_generation=1))
    engine.run(CreateReplicas(vm=replicated, secret="s"))
    engine.run(RESTORE, node=FIRST)
    ended = [
        holding.table
        for holding in REGISTRY.holdings
        if holding.restore is None
        and any(isinstance(r, Delete) for r in (*holding.rules("vm"), *holding.rules("node")))
    ]
    assert {"vm", "vm_task", "vm_migration", "replica", "disk_kept", "vm_leftover"} <= set(ended)
    left = [table for table in (*ended, "replica_set", "replica_disk") if engine.rows(f"SELECT 1 FROM {table}")]
    assert left == ["node_away"]
    assert column(engine, "SELECT id FROM operation WHERE state = 'running'") == []
    found = {vm.name: vm.found for vm in status(engine).missing}
    assert (found, status(engine).absent_nodes) == (
        {"doomed": "was-being-deleted", "replicated": "", "web": ""},
        ("n2",),
    )


def test_operations_that_ran_during_the_backup_are_not_shown_as_failed(engine, web):
    engine.run(StopVm(vm=web.id))
    engine.run(StartVm(vm=web.id))
    ended = engine.rows("SELECT id, state FROM operation WHERE state <> 'running' ORDER BY id")
    assert column(engine, "SELECT kind FROM operation WHERE state = 'failed'") == ["vm.stop"]
    assert "vm.start" in column(engine, "SELECT kind FROM operation WHERE state = 'running'")
    engine.run(RESTORE, node=FIRST)
    assert engine.rows("SELECT id, state FROM operation ORDER BY id") == ended


def test_first_entry_has_no_effect_when_it_is_repeated(engine, web):
    restore(engine)
    bring(engine, web)
    assert engine.run(RESTORE, node=FIRST) == {"recorded": False}
    assert column(engine, "SELECT name FROM vm") == ["web"]


def test_host_that_restores_keeps_its_settings(engine, web):
    engine.run(SetFailureDomain(node=NODE, domain="rack1"))
    restore(engine)
    assert engine.rows("SELECT * FROM node_domain") == [{"node": FIRST, "domain": "rack1", "from_place": 0}]


def test_name_and_addresses_are_reserved_until_the_confirmation(engine, web):
    restore(engine)
    nic = web.nics[0]
    assert refusal(create, engine, "web") == "name-taken"
    assert refusal(create, engine, "other", address=nic.address) == "address-taken"
    assert refusal(create, engine, "other", address6=nic.address6) == "address-taken"
    create(engine, "other")
    assert nic.address not in column(engine, "SELECT address FROM vm_nic")
    assert list(find_differences(engine.reader, network_named(engine.reader, "lan"), (), is_complete=True)) == []
    assert refusal(engine.run, ConfirmRestore()) == "confirm-missing"
    assert engine.run(ConfirmRestore(confirm=True))["vms_missing"] == 1
    assert refusal(engine.run, ConfirmRestore(confirm=True)) == "restore-not-pending"
    assert column(engine, "SELECT DISTINCT vm_name || external_id FROM lease_history") == ["web4711"]
    create(engine, "web", address=nic.address, address6=nic.address6)


def test_reserved_addresses_go_with_their_network(engine, web):
    restore(engine)
    engine.run(RemoveNetwork(network=network_named(engine.reader, "lan").id))
    assert column(engine, "SELECT text FROM lease UNION SELECT text FROM lease6") == []


def test_vm_that_arrives_wins_name_and_addresses_from_a_missing_one(engine, web):
    restore(engine)
    bring(engine, web, id=(other := "99999999-2222-4333-8444-555555555555"))
    assert column(engine, "SELECT vm FROM lease UNION SELECT vm FROM lease6") == [other]
    assert ([vm.id for vm in status(engine).missing], status(engine).changed[0].changes) == ([web.id], "new")


def test_schedules_wait_for_the_confirmation(engine, web):
    restore(engine)
    bring(engine, web)
    engine.ahead_ms += 61_000
    run = RunSchedule(schedule=web.schedules[0].id, node=SECOND)
    assert (is_paused(engine.reader), engine.run(run, node=SECOND)) == (True, {"result": "busy"})
    engine.run(ConfirmRestore(confirm=True))
    assert (is_paused(engine.reader), engine.run(run, node=SECOND)) == (False, {"result": "done"})


def test_vm_that_is_older_than_the_backup_stays_off(engine, web):
    engine.run(StartVm(vm=web.id))
    restore(engine)
    bring(engine, web, returns=IS_OFF)
    assert engine.run(ConfirmRestore(confirm=True)) == {"vms_started": 0, "vms_left_off": 1, "vms_missing": 0}
    assert [vm.at_confirmation for vm in status(engine).stopped] == ["older-than-backup"]
    engine.run(StartVm(vm=web.id))
    assert status(engine).stopped == ()


def test_vm_is_not_started_while_another_host_runs_it_unmanaged(engine, web):
    restore(engine)
    bring(engine, web, returns=IS_OFF)
    engine.run(ReportUnmanagedVms(node=FIRST, domains=(domain_of(web),)), node=FIRST)
    assert engine.run(ConfirmRestore(confirm=True))["vms_started"] == 0
    assert refusal(engine.run, StartVm(vm=web.id)) == "foreign-twice"


def test_adoption_takes_name_project_and_firewall_from_the_backup(engine, web):
    policy = column(engine, "SELECT policy FROM firewall")
    restore(engine)
    engine.run(ReportUnmanagedVms(node=FIRST, domains=(domain_of(web),)), node=FIRST)
    assert [(vm.found, vm.found_on) for vm in status(engine).missing] == [("unmanaged", "h1")]
    assert refusal(engine.run, RestoreFromBackup(id=web.id)) == "foreign-twice"
    engine.run(AdoptVm(vm=web.id))
    row = engine.rows("SELECT name, project, tags, external_id FROM vm")[0]
    assert tuple(row.values()) == ("web", "shop", msgspec.json.encode(["paid"]).decode(), "4711")
    assert column(engine, "SELECT policy FROM firewall") == policy
    assert (column(engine, "SELECT text FROM lease"), status(engine).missing) == ([web.nics[0].address], ())


@pytest.mark.parametrize(
    ("requests", "found", "winner", "loser"),
    [
        pytest.param((), IS_OFF, SECOND, FIRST, id="never started"),
        pytest.param((StartVm,), RUNS, FIRST, SECOND, id="in service"),
        pytest.param((StartVm, StopVm), IS_OFF, FIRST, SECOND, id="has been in service"),
    ],
)
@pytest.mark.parametrize("is_in_backup", [True, False])
def test_vm_from_its_backup_and_its_original_never_both_run(engine, web, requests, found, winner, loser, is_in_backup):
    web = web if is_in_backup else replace(web, id="99999999-2222-4333-8444-555555555555")
    restore(engine)
    engine.run(RestoreFromBackup(id=web.id))
    engine.run(ConfirmRestore(confirm=True))
    for request in requests:
        engine.run(request(vm=web.id))
    for _ in range(2 if winner == FIRST else 1):  # an interrupted import is repeated
        bring(engine, web, returns=found)
    assert (column(engine, "SELECT node FROM vm"), column(engine, "SELECT node FROM vm_leftover")) == (
        [winner],
        [loser],
    )
    paths = column(engine, "SELECT path FROM vm_disk UNION ALL SELECT path FROM disk_kept WHERE NOT deleting")
    assert paths == [web.disks[0].path]


def test_original_can_return_after_the_vm_from_its_backup_was_deleted(engine, web):
    restore(engine)
    engine.run(RestoreFromBackup(id=web.id))
    engine.run(DestroyVm(vm=web.id))
    engine.run(ReportVm(vm=web.id, node=FIRST, state="gone", observed_generation=1001), node=FIRST)
    assert status(engine).vms_missing == 1
    bring(engine, web)
    assert column(engine, "SELECT node FROM vm") == [SECOND]


def test_vms_stay_expected_in_a_backup_from_before_the_confirmation(engine, web):
    restore(engine)
    engine.run(replace(RESTORE, member=(third := "third"), restore="two"), node=third)
    assert [vm.name for vm in status(engine).missing] == ["web"]
    assert column(engine, "SELECT vm FROM lease") == [web.id]


def test_only_tokens_of_the_backup_that_work_are_listed(engine, web):
    def add(name):
        return engine.run(RecordToken(name=name, role="viewer", token_hash=name[0] * 64))["token"]

    add("billing")
    engine.run(RevokeToken(token=add("closed")))
    assert status(engine).state == "never-restored"
    restore(engine)
    add("added")
    assert [token.name for token in status(engine).tokens] == ["billing"]
