"""A VM that takes the place of a lost one has its settings, or the answer names what it lacks."""

from __future__ import annotations

import contextlib
import json

import pytest
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Problem
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.backup.cluster_restore.origin import RecordOrigin
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_backup import vm_spec
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup, CompleteBackup, ReportVmBackup
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks, RestoreBackup
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.network.firewall.api_access import AllowApiAccess, DenyApiAccess
from girginosvm.features.network.firewall.service import has_api_access
from girginosvm.features.network.ipam.port_forward_commands import AddForward
from girginosvm.features.network.ipam.port_forward_queries import ListForwards
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.ipam.reverse_dns_queries import ListReverseNames
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.tenants.suspension.commands import SuspendVm, UnsuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.records import has_delete_protection
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import ADMIN, Engine
from tests.support.member_records import FIRST, THIRD, add_member
from tests.support.node_records import add_pool, create_vm
from tests.support.policy_cluster import PolicyCluster
from tests.unit.features.backup.cluster_restore.test_expected_vms import RESTORE, restore, status

# The network that a setting needs, the command that makes it, and a function that tells whether the VM has it.
SETTINGS = {
    "port forward": (
        "default",
        lambda vm: AddForward(vm=vm, port=2222, vm_port=22),
        lambda reader, _: [each.port for each in ListForwards().fetch(reader).items] == [2222],
    ),
    "range of ports": (
        "default",
        lambda vm: AddForward(vm=vm, port=2222, count=10),
        lambda reader, _: [each.name for each in ListForwards().fetch(reader).items] == ["tcp-2222-2231"],
    ),
    "reverse DNS name": (
        "public",
        lambda vm: SetReverseName(vm=vm, name="mail.example.com"),
        lambda reader, _: [each.name for each in ListReverseNames().fetch(reader).items] == ["mail.example.com"],
    ),
    "delete protection": ("default", lambda vm: ChangeVm(vm=vm, delete_protection=True), has_delete_protection),
    "suspension": ("default", lambda vm: SuspendVm(vm=vm), is_suspended),
    "access to the API": ("default", lambda vm: AllowApiAccess(vm=vm), has_api_access),
}
EACH_SETTING = pytest.mark.parametrize(("network", "setting", "is_set"), SETTINGS.values(), ids=SETTINGS)
OPERATOR = Actor(kind="token", id="t", name="ansible", role=Role.OPERATOR)


class Site:
    """A cluster with the VM "mail" and a destination that all nodes can read."""

    def __init__(self, engine, network="default"):
        engine.furnish()
        self.engine, self.policies = engine, PolicyCluster(engine)
        share = DestinationSettings(kind="local", path="/srv/nas", shared=True)
        engine.run(StoreDestination(id=self.policies.destination, name="nas", settings=share))
        engine.run(AddNetwork(name="public", bridge="br0", cidr="203.0.113.0/24", gateway="203.0.113.1"))
        network = self.policies.value("SELECT id FROM network WHERE name = ?", network)
        self.add_node(THIRD, "old")
        self.vm = create_vm(engine, "mail", network=network, node=THIRD)["vm"]
        self.settle()

    def add_node(self, node, name):
        add_member(self.engine, node, name)
        add_pool(self.engine, node)
        image = self.engine.rows("SELECT id, name, source, sha256, size_bytes, virtual_bytes, format FROM image")[0]
        self.engine.run(RecordImage(node=node, state="ready", **image), node=node)

    def settle(self):
        generation, power = self.engine.rows("SELECT generation, power FROM vm")[0].values()
        state = "running" if power == "on" else "stopped"
        self.engine.run(ReportVm(vm=self.vm, node=THIRD, state=state, observed_generation=generation), node=THIRD)

    def back_up(self):
        self.settle()
        self.backup = self.engine.run(RunVmBackup(vm=self.vm, destination=self.policies.destination))["backup"]
        run = {"vm": self.vm, "node": THIRD, "backup": self.backup}
        self.engine.run(BeginVmBackup(**run), node=THIRD)
        spec = vm_spec.load_spec(self.engine.reader, get_vm(self.engine.reader, self.vm))
        place = {"cluster": "test", "repository": f"test/vm/{self.vm}", "key": "k", "snapshot": "0" * 64}
        self.written = CompleteBackup(
            id=self.backup, taken_at_ms=self.engine.now_ms, consistency="frozen", spec=spec, **place
        )
        self.engine.run(ReportVmBackup(**run, result=self.written), node=THIRD)

    def lose_cluster(self, archive_at_ms=None):
        restore(self.engine, replace(RESTORE, backup_at_ms=archive_at_ms or self.engine.now_ms))
        self.engine.run(RecordOrigin(line_s=0), node=FIRST)

    def lose_node(self):
        self.add_node(FIRST, "n2")
        self.engine.run(RemoveMember(member=THIRD, lost=True), node=FIRST)

    def bring_back(self, *, actor=ADMIN, problem=None, **options):
        """Restore the VM from its backup, and return the remarks."""
        started = self.engine.run(RestoreBackup(backup=self.backup, node=FIRST, **options), node=FIRST, actor=actor)
        task = {"vm": started["vm"], "node": FIRST, "task": self.policies.value("SELECT created_index FROM vm_task")}
        self.engine.run(ReportRestoredDisks(**task), node=FIRST)
        self.engine.run(ReportTask(**task, **(problem or {"result": {}})), node=FIRST, actor=ADMIN.through_node())
        return [remark["says"] for remark in started.get("remarks", ())]


@EACH_SETTING
@pytest.mark.parametrize("loss", [Site.lose_cluster, Site.lose_node])
def test_lost_vm_gets_a_setting_from_after_its_backup(engine, network, setting, is_set, loss):
    site = Site(engine, network)
    site.back_up()
    engine.run(setting(site.vm))
    loss(site)
    assert not is_set(engine.reader, site.vm)
    site.bring_back(actor=OPERATOR)
    assert is_set(engine.reader, site.vm)
    assert engine.rows("SELECT * FROM lost_settings") == []


@EACH_SETTING
def test_backup_that_is_newer_than_the_archive_brings_the_setting(engine, network, setting, is_set):
    site = Site(engine, network)
    engine.run(setting(site.vm))
    site.back_up()
    site.lose_cluster(archive_at_ms=1)
    site.bring_back()
    assert is_set(engine.reader, site.vm)


def test_setting_that_had_ended_before_the_loss_does_not_return(engine):
    site = Site(engine)
    engine.run(SuspendVm(vm=site.vm))
    site.back_up()
    engine.run(UnsuspendVm(vm=site.vm))
    site.lose_cluster()
    assert site.bring_back() == []
    assert not is_suspended(engine.reader, site.vm)


def test_suspended_vm_stays_off_although_the_restore_would_start_it(engine):
    site = Site(engine)
    site.back_up()
    engine.run(SuspendVm(vm=site.vm))
    site.lose_cluster()
    assert site.bring_back(start=True) == ["it is suspended, as it was before; girginosvm vm unsuspend ends that"]
    assert engine.rows("SELECT power FROM vm") == [{"power": "off"}]


def test_copy_gets_no_setting_of_its_original(engine):
    site = Site(engine)
    engine.run(ChangeVm(vm=site.vm, delete_protection=True))
    site.back_up()
    site.lose_cluster()
    site.bring_back(name="copy")
    assert engine.rows("SELECT * FROM vm_delete_protection") == []


def test_settings_outlast_a_restore_that_fails(engine):
    site = Site(engine)
    site.back_up()
    engine.run(ChangeVm(vm=site.vm, delete_protection=True))
    site.lose_cluster()
    site.bring_back(problem={"problem_code": "destination-failed", "problem": "it is away"})
    generation = engine.reader.value("SELECT generation FROM vm")
    engine.run(ReportVm(vm=site.vm, node=FIRST, state="gone", observed_generation=generation), node=FIRST)
    assert status(engine).vms_missing == 1
    site.bring_back()
    assert has_delete_protection(engine.reader, site.vm)


def test_answer_and_events_name_what_the_vm_lacks(engine):
    site = Site(engine)
    site.back_up()
    engine.run(AddForward(vm=site.vm, port=2222, vm_port=22))
    engine.run(CreateSnapshot(vm=site.vm, name="before"))
    task = engine.reader.value("SELECT created_index FROM vm_task")
    engine.run(
        ReportTask(vm=site.vm, node=THIRD, task=task, result={"consistency": "crash", "allocated_bytes": 1}), node=THIRD
    )
    site.lose_cluster()
    engine.run(AddForward(vm=create_vm(engine, "other", node=FIRST)["vm"], port=2222))
    remarks = site.bring_back()
    assert remarks == [
        "it lacks the forward of tcp-2222 to its port 22: tcp-2222 is already forwarded to VM other",
        "it had snapshots, which no backup contains",
    ]
    assert engine.event_texts("vm.return-remark") == [f"VM mail has returned; {remark}" for remark in remarks]


def test_operator_gets_no_setting_of_administrators_from_a_backup_alone(engine):
    site = Site(engine)
    engine.run(AllowApiAccess(vm=site.vm))
    site.back_up()
    engine.run(DenyApiAccess(vm=site.vm))
    site.lose_cluster(archive_at_ms=1)
    assert site.bring_back(actor=OPERATOR) == [
        "it lacks its access to the API, which only an administrator can restore"
    ]
    assert not has_api_access(engine.reader, site.vm)


@pytest.mark.parametrize(
    "settings", [{"port_forward": [{"protocol": "icmp", "port": 1, "nic": 0, "vm_port": 1}]}, {"token": [{"id": "x"}]}]
)
def test_rows_of_a_backup_that_do_not_fit_are_named_and_not_stored(engine, monkeypatch, settings):
    site = Site(engine)
    monkeypatch.setattr(vm_spec, "read_settings", lambda *_: {site.vm: settings})
    site.back_up()
    site.lose_cluster(archive_at_ms=1)
    (table,) = settings
    assert site.bring_back() == [f"it lacks its settings in {table}, which this release cannot read"]
    assert engine.rows(f"SELECT * FROM {table}") == []


def test_list_of_backups_at_level_3_has_no_field_that_the_older_release_drops():
    with contextlib.closing(Engine(level=3)) as engine:
        Site(engine).back_up()
        assert not {"settings", "was_on", "line_s"} & set(json.loads(engine.reader.value("SELECT spec FROM vm_backup")))


@pytest.mark.parametrize("loss", [Site.lose_cluster, Site.lose_node])
def test_no_quota_refuses_the_return_of_a_lost_vm_but_a_copy(engine, loss):
    site = Site(engine)
    site.back_up()
    project = engine.reader.value("SELECT id FROM project WHERE name = 'default'")
    engine.run(SetQuota(project=project, vms=0))
    loss(site)
    site.bring_back()
    with pytest.raises(Problem, match="quota"):
        site.bring_back(name="copy")
