"""A cluster watches the destination of another one, and takes its VMs over."""

from __future__ import annotations

import uuid

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Problem
from girginosvm.features.administration.batch.restores import PreviewRestores, RestoreVms
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.backup.second_site.commands import RemoveSecondSite, SetSecondSite
from girginosvm.features.backup.second_site.queries import ListOriginals, ListSecondSites, ListSiteVms, unready_sites
from girginosvm.features.backup.second_site.steps import due_steps
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, SavedNic, VmSpec
from girginosvm.features.backup.vm_backup.reports import CompleteBackup, Failure
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.alert_watch import HOUR_S, AlertWatch
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster
from tests.unit.features.monitoring.alert.test_backup_alerts import keep_rules, listed_after

MAPPING = {"networks": ("public=default",), "pools": ("fast=default",)}


class SecondSite(PolicyCluster):
    """The first site has its VMs in the network "public" and the pool "fast", which this one lacks."""

    def __init__(self, engine):
        engine.furnish()
        super().__init__(engine)
        settings = DestinationSettings(kind="local", path="/srv/far", shared=True, read_only=True)
        self.far = engine.run(StoreDestination(name="far", settings=settings))["destination"]

    def watch(self, **options):
        self.engine.run(SetSecondSite(destination=self.far, **options))

    def steps(self):
        return list(due_steps(self.engine.reader, NODE, self.now_ms))

    def backup(self, name, *, age_ms=0, **changes):
        vm = str(uuid.uuid5(uuid.NAMESPACE_DNS, name))
        nic = SavedNic(number=0, network="public", mac=f"52:54:00:00:00:{vm[:2]}", address="203.0.113.9")
        disk = SavedDisk(number=0, size_bytes=2**30, pool="fast")
        size = {"vcpu": 1, "memory_bytes": 2**28, "firmware": "bios", "disks": (disk,), "nics": (nic,)}
        spec = replace(VmSpec(id=vm, name=name, project="shop", was_on=True, line_s=0, **size), **changes)
        place = {"cluster": "first", "repository": f"first/vm/{vm}", "key": "k", "snapshot": uuid.uuid4().hex * 2}
        return CompleteBackup(
            id=str(uuid.uuid4()), taken_at_ms=self.now_ms - age_ms, consistency="frozen", spec=spec, **place
        )

    def scan(self, *found, failure=None):
        step = self.steps()[0]
        assert (step.vm, self.engine.run(step), self.engine.run(step)) == ("", {"changed": True}, {"changed": False})
        index = self.value("SELECT created_index FROM backup_scan")
        report = ReportScan(destination=self.far, node=NODE, scan=index, found=found, is_last=True, failure=failure)
        self.engine.run(report)

    def test(self, **report):
        """Carry the restore test out that is due."""
        (step,) = (step for step in self.steps() if step.vm)
        assert self.engine.run(step)["changed"]
        (task,) = self.engine.rows("SELECT vm, created_index AS task FROM vm_task")
        self.engine.run(ReportTask(node=NODE, **task, **report))
        generation = self.value("SELECT generation FROM vm")
        self.engine.run(ReportVm(vm=task["vm"], node=NODE, state="gone", observed_generation=generation))

    def vms(self):
        return {vm.name: vm for vm in ListSiteVms().answer(self.engine.reader, self.now_ms).items}

    def states(self):
        return {name: vm.state for name, vm in self.vms().items()}


@pytest.fixture
def site(engine):
    return SecondSite(engine)


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ({"networks": ("public",)}, "body-invalid"),
        ({"networks": ("public=none",)}, "network-missing"),
        ({"pools": ("fast=none",)}, "pool-missing"),
        ({"scan": "1s"}, "body-invalid"),
        ({"max_age": "off"}, "body-invalid"),
        ({"restore_test": "1M"}, "body-invalid"),
    ],
)
def test_wrong_setting_is_refused(site, options, code):
    with pytest.raises(Problem) as refusal:
        site.watch(**options)
    assert refusal.value.code == code


def test_destination_that_the_cluster_may_write_is_refused(engine, site):
    with pytest.raises(Problem, match="read-only"):
        engine.run(SetSecondSite(destination=site.destination))


def test_destination_is_scanned_on_schedule_and_each_vm_has_its_age(engine, site):
    site.watch(restore_test="off")
    site.scan(site.backup("web", age_ms=2 * HOUR_MS), site.backup("db", age_ms=2 * DAY_MS), site.backup("gone"))
    assert site.vms()["web"].problem == "there is no storage pool fast"
    assert ListOriginals(destination=site.far).fetch(engine.reader).pools == ["fast"]
    site.watch(**MAPPING, left_out=("Gone",))
    assert {name: (vm.state, vm.age) for name, vm in site.vms().items()} == {
        "db": ("old", "2d"),
        "gone": ("left-out", "0m"),
        "web": ("ready", "2h"),
    }
    (shown,) = ListSecondSites().fetch(engine.reader).items
    assert (shown.vms, shown.pools, shown.restore_test, site.steps()) == (2, ["fast=default"], "off", [])
    site.wait(HOUR_MS)
    site.scan(site.backup("db"))
    assert site.states()["db"] == "ready"
    engine.run(RemoveSecondSite(destination=site.far))
    site.wait(DAY_MS)
    assert (site.steps(), site.vms()) == ([], {})


def test_each_vm_is_tested_in_the_pool_of_this_site_and_again_after_a_failure(site):
    site.watch(**MAPPING, scan="30d", max_age="30d", restore_test="7d")
    site.scan(site.backup("web"))
    site.test(problem_code="backup-unusable", problem="it does not boot")
    assert (site.states(), site.steps()) == ({"web": "test-failed"}, [])
    site.wait(DAY_MS)
    site.test(result={"has_answered": True})
    site.wait(6 * DAY_MS)
    assert (site.states(), site.vms()["web"].restore_test, site.steps()) == ({"web": "ready"}, "passed", [])
    site.wait(DAY_MS)
    assert len(site.steps()) == 1


def test_one_command_restores_all_vms_and_starts_those_that_were_on(engine, site):
    site.watch(**MAPPING, left_out=("gone",))
    site.scan(site.backup("web"), site.backup("spare", was_on=False), site.backup("gone"))
    assert engine.run(RestoreVms(destination=site.far, start=True))["accepted"] == 2
    sql = """SELECT vm.name, task ->> 'start' AS starts, network.name AS network FROM vm JOIN vm_task t ON t.vm = vm.id
      JOIN vm_nic n ON n.vm = vm.id JOIN network ON network.id = n.network ORDER BY vm.name"""
    assert [tuple(row.values()) for row in engine.rows(sql)] == [("spare", 0, "default"), ("web", 1, "default")]
    assert site.states() == {"gone": "left-out", "spare": "present", "web": "present"}


def test_line_that_ran_beside_the_original_is_no_copy_until_a_user_says_so(site):
    site.watch(**MAPPING)
    rehearsal_s = site.now_ms // 1000 - 3 * 86_400
    site.scan(site.backup("web", age_ms=2 * DAY_MS), site.backup("web", line_s=rehearsal_s))
    for choice, state in (("refuse", "blocked"), ("skip", "old"), ("use", "ready")):
        site.watch(other_lines=choice)
        assert site.states() == {"web": state}


def test_new_line_is_in_doubt_until_the_older_one_has_been_silent_for_two_days(site):
    site.watch(**MAPPING, restore_test="off")
    line_s = site.now_ms // 1000 - 600
    site.scan(site.backup("web", age_ms=HOUR_MS), site.backup("web", line_s=line_s))
    assert (site.states(), "--other-lines" in site.vms()["web"].problem) == ({"web": "blocked"}, True)
    site.wait(2 * DAY_MS)
    site.scan(site.backup("web", line_s=line_s))
    assert site.states() == {"web": "ready"}


def test_scan_without_the_key_is_shown_and_repeated_when_a_key_is_added(engine, site):
    site.watch(**MAPPING, restore_test="off")
    site.scan(failure=Failure("repository-key-wrong", "the recovery key does not open this repository"))
    (shown,) = ListSecondSites().fetch(engine.reader).items
    assert (shown.scanned_at, site.steps()) == (None, [])
    (warning,) = ListSiteVms().answer(engine.reader, site.now_ms).warnings
    assert (warning, "backup key add" in warning) == (shown.problem, True)
    assert unready_sites(engine.reader, site.now_ms) == ("far",)
    engine.run(StoreRecoveryKey(id="k", text="key", origin="added", confirmed=True))
    site.scan(site.backup("web"))
    (shown,) = ListSecondSites().fetch(engine.reader).items
    assert (bool(shown.scanned_at), shown.problem, unready_sites(engine.reader, site.now_ms)) == (True, "", ())


async def test_no_vm_is_ready_while_the_destination_does_not_answer(engine, site, tmp_path):
    watch = AlertWatch(engine, tmp_path)
    keep_rules(engine, "second-site-not-ready")
    site.watch(**MAPPING, restore_test="off")
    site.scan(site.backup("web"), site.backup("db"))
    site.wait(HOUR_MS)
    site.scan(failure=Failure("destination-failed", "Connection refused"))
    assert site.states() == {"db": "blocked", "web": "blocked"}
    assert "Connection refused" in site.vms()["web"].problem
    assert await listed_after(watch, HOUR_S // 2) == [("second-site-not-ready", "far")]
    site.scan()  # sooner than usual
    assert site.states() == {"db": "ready", "web": "ready"}


def test_misspelled_vm_is_not_left_out_without_a_word(engine, site):
    site.watch(**MAPPING, left_out=("web1",))
    site.scan(site.backup("web01"))
    assert "web1" in ListSiteVms().answer(engine.reader, site.now_ms).warnings[0]
    site.watch(left_out=("web1", "shop/web01"))
    for command in (SetSecondSite, RestoreVms):
        with pytest.raises(Problem, match="web2"):
            engine.run(command(destination=site.far, left_out=("web2",)))


def test_restore_and_its_preview_say_why_there_is_no_vm(engine, site):
    def reason(**options):
        with pytest.raises(Problem) as preview:
            PreviewRestores(**options).fetch(engine.reader)
        with pytest.raises(Problem) as refusal:
            engine.run(RestoreVms(**options))
        assert preview.value.detail == refusal.value.detail
        return f"{refusal.value.detail}; {refusal.value.hint}"

    site.watch(**MAPPING, left_out=("web",))
    assert "backup scan far" in reason(destination=site.far)
    site.scan(site.backup("web"))
    assert "restore --all --destination far" in reason()
    assert "is left out" in reason(destination=site.far)


def test_site_goes_with_its_destination(engine, site):
    site.watch()
    engine.run(RemoveDestination(destination=site.far))
    assert ListSecondSites().fetch(engine.reader).items == []


async def test_alert_begins_without_a_backup_and_when_a_copy_grows_old(engine, site, tmp_path):
    watch = AlertWatch(engine, tmp_path)
    keep_rules(engine, "second-site-not-ready")
    site.watch(**MAPPING, max_age="4h")
    assert await listed_after(watch, HOUR_S) == [("second-site-not-ready", "far")]
    site.scan(site.backup("web"))
    assert await listed_after(watch, 2 * HOUR_S) == []
    assert await listed_after(watch, 3 * HOUR_S) == [("second-site-not-ready", "web")]
    site.scan(site.backup("web"))
    assert await listed_after(watch, HOUR_S) == []
