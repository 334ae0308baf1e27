"""States in which nothing fails, and yet no backup would help, are alerts and are not `ok`."""

from unittest.mock import patch

import pytest

from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, RunBackupPolicy
from girginosvm.features.backup.policy.status import ListBackupStatus, own_disk_policies
from tests.support.alert_watch import DAY_S, HOUR_S, AlertWatch
from tests.support.policy_cluster import PolicyCluster
from tests.unit.features.backup.policy.test_policy_copies import make_copies, run_night
from tests.unit.features.monitoring.alert.test_backup_alerts import keep_rules


@pytest.fixture
def watch(engine, tmp_path):
    engine.furnish()
    keep_rules(engine, "backup-no-policy", "backup-policy-disabled", "backup-on-own-disk")
    return AlertWatch(engine, tmp_path)


async def listed_after_a_day(watch):
    await watch.wait(HOUR_S, step_s=HOUR_S)
    await watch.wait(DAY_S + HOUR_S, step_s=DAY_S)
    return watch.listed()


def states(engine):
    return {vm.name: vm.state for vm in ListBackupStatus(with_ok=True).fetch(engine.reader).items}


async def test_vm_that_no_policy_selects_unless_that_is_wanted_or_the_cluster_uses_none(engine, watch):
    cluster = PolicyCluster(engine, shared=True)
    web = cluster.create_vm("web", tags=("no-backup",))
    cluster.create_vm("forgotten")
    cluster.create_vm("scratch", tags=("no-backup",))
    assert await listed_after_a_day(watch) == []
    cluster.set(vms=(web,))
    cluster.run_window()
    assert await listed_after_a_day(watch) == [("backup-no-policy", "forgotten")]
    assert states(engine) == {"web": "ok", "forgotten": "no-policy", "scratch": "not-wanted"}
    assert [vm.name for vm in ListBackupStatus().fetch(engine.reader).items] == ["forgotten"]


async def test_policy_that_is_disabled_or_deleted(engine, watch):
    cluster = PolicyCluster(engine, shared=True)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    cluster.set(enabled=False)
    assert await listed_after_a_day(watch) == [("backup-policy-disabled", "nightly")]
    engine.run(RemoveBackupPolicy(policy="nightly"))
    assert await listed_after_a_day(watch) == [("backup-no-policy", "web")]


async def test_vm_that_has_left_its_policy_because_it_is_adopted_now(engine, watch):
    cluster = PolicyCluster(engine, shared=True)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    with patch.object(RemoveBackupPolicy, "apply", lambda _, tx: tx.execute("UPDATE vm SET adopted = 1 WHERE true")):
        engine.run(RemoveBackupPolicy(policy="nightly"))
    assert (await listed_after_a_day(watch), states(engine)) == ([("backup-no-policy", "web")], {"web": "unsupported"})


async def test_backups_on_the_own_disk_raise_an_alert(engine, watch):
    cluster = PolicyCluster(engine)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    assert await listed_after_a_day(watch) == [("backup-on-own-disk", "nightly")]


@pytest.mark.parametrize("remedy", ["copy", "second policy"])
async def test_backups_on_the_own_disk_until_they_are_somewhere_else_too(engine, watch, remedy):
    cluster = PolicyCluster(engine)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    assert own_disk_policies(engine.reader) == (("nightly", "nas"),)
    assert states(engine) == {"web": "own-disk"}
    remote = cluster.add_destination("remote", shared=True)
    if remedy == "copy":
        cluster.set(copy_to=remote)
    else:
        cluster.set("second", destination=remote, all_vms=True)
    assert states(engine) == {"web": "own-disk"}
    assert own_disk_policies(engine.reader) == (("nightly", "nas"),)
    engine.run(RunBackupPolicy(policy="nightly" if remedy == "copy" else "second"))
    cluster.work()
    make_copies(cluster)
    assert (await listed_after_a_day(watch), states(engine)) == ([], {"web": "ok"})


def test_backups_are_on_the_own_disk_again_while_their_copies_fail(engine, watch):
    cluster = PolicyCluster(engine)
    cluster.create_vm("web")
    cluster.set(all_vms=True, copy_to=cluster.add_destination("remote", shared=True))
    for fails, state in ((False, "ok"), (True, "own-disk"), (False, "ok")):
        run_night(cluster, fails=fails)
        assert (states(engine), bool(own_disk_policies(engine.reader))) == ({"web": state}, fails)


def test_center_is_on_the_own_disk_until_an_archive_is_copied(engine, watch):
    cluster = PolicyCluster(engine)
    cluster.set(center=True)
    cluster.run_window()
    cluster.set(copy_to=cluster.add_destination("remote", shared=True))
    assert own_disk_policies(engine.reader) == (("nightly", "nas"),)
    run_night(cluster)
    assert own_disk_policies(engine.reader) == ()
