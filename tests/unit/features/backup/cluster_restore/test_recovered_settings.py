"""After the loss of all hosts, a VM from its backup has the settings that the archive of the center had for it."""

from __future__ import annotations

import pytest

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks, RestoreBackup
from girginosvm.features.network.ipam.port_forward_commands import AddForward
from girginosvm.features.network.ipam.port_forward_queries import ListForwards
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.ipam.reverse_dns_queries import ListReverseNames
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.records import has_delete_protection
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST
from tests.support.node_records import create_vm
from tests.support.policy_cluster import PolicyCluster
from tests.unit.features.backup.cluster_restore.test_expected_vms import restore, status

# The network that a setting needs, the command that makes it, and a function that tells whether the VM has it.
SETTINGS = {
    "port forward": (
        "default",
        lambda vm: AddForward(vm=vm, port=2222, vm_port=22),
        lambda reader, _: [each.port for each in ListForwards().fetch(reader).items] == [2222],
    ),
    "reverse DNS name": (
        "public",
        lambda vm: SetReverseName(vm=vm, name="mail.example.com"),
        lambda reader, _: [each.name for each in ListReverseNames().fetch(reader).items] == ["mail.example.com"],
    ),
    "delete protection": ("default", lambda vm: ChangeVm(vm=vm, delete_protection=True), has_delete_protection),
    "suspension": ("default", lambda vm: SuspendVm(vm=vm), is_suspended),
}


def recover(engine):
    """Restore the center on a new host, and there the only VM from its backup."""
    restore(engine)
    (missing,) = status(engine).missing
    vm = engine.run(RestoreBackup(backup=missing.backup, node=FIRST), node=FIRST)["vm"]
    task = {"vm": vm, "node": FIRST, "task": engine.reader.value("SELECT created_index FROM vm_task")}
    for report in (ReportRestoredDisks(**task), ReportTask(**task, result={})):
        engine.run(report, node=FIRST)
    engine.run(ConfirmRestore(confirm=True), node=FIRST)


@pytest.mark.xfail(reason="a restored center deletes the setting, and no backup of a VM has it", raises=AssertionError)
@pytest.mark.parametrize(("network", "setting", "is_set"), SETTINGS.values(), ids=SETTINGS)
def test_vm_from_its_backup_has_the_setting_of_its_original(engine, network, setting, is_set):
    engine.furnish()
    cluster = PolicyCluster(engine)
    share = DestinationSettings(kind="local", path="/srv/nas", shared=True)
    engine.run(StoreDestination(id=cluster.destination, name="nas", settings=share))
    engine.run(AddNetwork(name="public", bridge="br0", cidr="203.0.113.0/24", gateway="203.0.113.1"))
    vm = create_vm(engine, "mail", network=cluster.value("SELECT id FROM network WHERE name = ?", network))["vm"]
    engine.run(setting(vm))
    generation, power = engine.rows("SELECT generation, power FROM vm")[0].values()
    state = "running" if power == "on" else "stopped"
    engine.run(ReportVm(vm=vm, node=NODE, state=state, observed_generation=generation))
    cluster.set(all_vms=True)
    cluster.run_window()
    before = is_set(engine.reader, vm)
    recover(engine)
    assert (before, is_set(engine.reader, vm)) == (True, True)
