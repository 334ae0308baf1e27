"""A recovery tells the backups of its original from those of a rehearsal, and restores all VMs in one batch."""

from __future__ import annotations

import contextlib
import uuid

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.archives import archive_name, is_archive_name, line_in_name, overlapping_lines
from girginosvm.core.errors import Problem
from girginosvm.core.feature_levels import decide_level
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.administration.batch.cancellation import CancelOperation
from girginosvm.features.administration.batch.queries import ListBatchResults
from girginosvm.features.administration.batch.restores import (
    VMS_IN_AN_ENTRY,
    ContinueRestores,
    PreviewRestores,
    RestoreVms,
)
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.backup.center_backup.commands import BackUpCenter
from girginosvm.features.backup.cluster_restore.origin import KeepArchivedSettings, RecordOrigin, rehearsal_obstacle
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.joining import as_new_destination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.second_site.commands import SetSecondSite
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.cluster.node.service import node_releases
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.records import has_delete_protection
from girginosvm.state.saved_settings import read_settings
from tests.support.feature_engine import START_MS, Engine
from tests.support.member_records import FIRST, THIRD
from tests.unit.features.backup.cluster_restore.test_expected_vms import RESTORE, status
from tests.unit.features.backup.cluster_restore.test_recovered_settings import Site

REHEARSAL_S = START_MS // 1000 - 100
ID = "01980000-0000-7000-8000-000000003fa2"


def scan(engine, destination, *found, failure=None):
    engine.run(ScanDestination(destination=destination, node=FIRST), node=FIRST)
    index = engine.reader.value("SELECT created_index FROM backup_scan")
    report = ReportScan(destination=destination, node=FIRST, scan=index, found=found, is_last=True, failure=failure)
    engine.run(report, node=FIRST)


def later_backup(site, *, after_ms=1000, cluster="test", **changes):
    """Return a further backup, as a scan would find it. ``changes`` are those of its VM."""
    old = site.written
    spec, backup = replace(old.spec, **changes), str(uuid.uuid4())
    place = {"cluster": cluster, "repository": f"{cluster}/vm/{spec.id}", "snapshot": uuid.uuid4().hex * 2}
    return replace(old, id=backup, spec=spec, taken_at_ms=old.taken_at_ms + after_ms, **place)


def results(engine, started):
    return ListBatchResults(operation=started["operation"]).fetch(engine.reader).items


def restored_backups(engine):
    return engine.reader.column("SELECT task ->> 'backup' FROM vm_task ORDER BY created_index, vm")


@pytest.fixture
def site(engine):
    """The restored cluster, in which the VM "mail" is missing."""
    site = Site(engine)
    site.back_up()
    site.lose_cluster(archive_at_ms=site.written.taken_at_ms)
    return site


def test_newer_backup_of_a_rehearsal_is_named_and_never_taken_unasked(engine, site):
    rehearsed = later_backup(site, line_s=REHEARSAL_S)
    scan(engine, site.policies.destination, rehearsed)
    (missing,) = status(engine).missing
    assert (missing.backup, missing.other_line) == (site.backup, "2027-01-15T07:58:20Z")
    listed = ListVmBackups().fetch(engine.reader).items
    assert [(row.line, row.other_line) for row in listed] == [(missing.other_line, True), ("original", False)]

    (refused,) = results(engine, engine.run(RestoreVms(), node=FIRST))
    assert (refused.problem.code, restored_backups(engine)) == ("backup-other-line", [])
    assert "perhaps a rehearsal" in PreviewRestores().fetch(engine.reader).items[0].problem
    assert PreviewRestores(other_lines="use").fetch(engine.reader).items[0].backup == rehearsed.id
    engine.run(RestoreVms(other_lines="skip"), node=FIRST)
    assert restored_backups(engine) == [site.backup]


def test_user_who_names_the_backup_of_another_line_is_told(engine, site):
    rehearsed = later_backup(site, line_s=REHEARSAL_S)
    scan(engine, site.policies.destination, rehearsed)
    site.backup = rehearsed.id
    assert site.bring_back() == [
        "another line of the cluster has written it (2027-01-15T07:58:20Z), perhaps a rehearsal"
    ]


@pytest.mark.parametrize(
    ("line_s", "archive_line_s", "is_taken"),
    [(0, 0, True), (None, 0, True), (REHEARSAL_S, REHEARSAL_S, True), (0, REHEARSAL_S, False)],
    ids=["of the original", "of 0.3.0", "of an earlier recovery", "of an original that ran on after that"],
)
def test_backups_of_the_line_of_the_archive_are_taken(engine, site, line_s, archive_line_s, is_taken):
    engine.run(RecordOrigin(line_s=archive_line_s), node=FIRST)
    scan(engine, site.policies.destination, newer := later_backup(site, line_s=line_s))
    assert (status(engine).missing[0].backup == newer.id) == is_taken


def test_backup_at_a_destination_that_does_not_answer_comes_last(engine, site):
    nas = get_destination(engine.reader, "nas")
    other = engine.run(StoreDestination(name="far", settings=replace(nas.settings, path="/srv/far")))["destination"]
    scan(engine, other, older := later_backup(site, after_ms=-1000))
    assert status(engine).missing[0].backup == site.backup
    scan(engine, nas.id, failure=Failure("destination-failed", "is the share mounted?"))
    assert status(engine).missing[0].backup == older.id


def test_rehearsal_cannot_write_to_its_destinations_and_keeps_its_vms_to_itself(engine, site):
    for _ in range(2):
        engine.run(RecordOrigin(line_s=0, rehearsal=True), node=FIRST)
    assert (status(engine).rehearsal, len(engine.event_texts("cluster.rehearsal"))) == (True, 1)
    with pytest.raises(Problem, match="read-only"):
        engine.run(BackUpCenter(destination=site.policies.destination), node=FIRST)
    assert rehearsal_obstacle(engine.reader, FIRST) is None
    assert site.bring_back() == ["it has the addresses of its original: start it only in a network that is cut off"]
    assert "originals: mail;" in rehearsal_obstacle(engine.reader, FIRST).text


def test_rehearsal_gets_no_writable_destination_in_any_way_and_is_no_second_site(engine, site):
    engine.run(RecordOrigin(line_s=0, rehearsal=True), node=FIRST)
    nas = get_destination(engine.reader, "nas")
    writable = replace(nas.settings, read_only=False)
    alias = StoreDestination(name="alias", settings=replace(writable, path="/srv/link-to-nas"))
    for command in (
        StoreDestination(id=nas.id, name="nas", settings=writable),
        StoreDestination(name="again", settings=replace(writable, append_only=True)),
        alias,
        SetSecondSite(destination=nas.id),
    ):
        with pytest.raises(Problem) as refusal:
            engine.run(command)
        assert refusal.value.code == "cluster-rehearsal"
    engine.run(as_new_destination(engine.reader, alias))  # as a joining host brings it
    assert get_destination(engine.reader, "alias").mode == "read-only"


def test_archive_of_a_restored_cluster_names_its_line(engine, site):
    name = engine.run(BackUpCenter(destination=site.policies.destination), node=FIRST)["name"]
    assert is_archive_name(name)
    assert line_in_name(name) == engine.reader.value("SELECT restored_at_ms / 1000 FROM cluster_restore")
    assert (archive_name(START_MS, ID), line_in_name(archive_name(START_MS, ID))) == (
        "center-2027-01-15-080000-3fa2.tar.zst",
        0,
    )


def test_line_overlaps_only_if_an_older_one_of_its_cluster_has_written_after_its_beginning():
    writes = [("a", 0, 50_000), ("a", 20, 30_000), ("a", 60, 90_000), ("b", 10, 70_000)]
    assert overlapping_lines(writes) == {("a", 20)}


def test_batch_restores_more_vms_than_fit_into_an_entry_whatever_the_quota_says(engine, site):
    """Those that were created after the archive are among them."""
    names = [f"new{n:02}" for n in range(VMS_IN_AN_ENTRY + 2)]
    found = [
        later_backup(site, after_ms=1, id=str(uuid.uuid4()), name=name, nics=(), memory_bytes=2**26) for name in names
    ]
    scan(engine, site.policies.destination, *found)
    engine.run(SetQuota(project=engine.reader.value("SELECT id FROM project WHERE name = 'default'"), vms=0))
    started = engine.run(RestoreVms(left_out=("default/new00",)), node=FIRST)
    assert len(restored_backups(engine)) == VMS_IN_AN_ENTRY
    engine.run(ContinueRestores(batch=started["operation"], node=FIRST), node=FIRST)
    assert [(row.name, bool(row.operation)) for row in results(engine, started)] == [
        (n, True) for n in ("mail", *names[1:])
    ]
    assert engine.rows("SELECT * FROM batch_restore") == []
    assert [row.name for row in PreviewRestores().fetch(engine.reader).items] == ["new00"]


def test_cancelled_batch_begins_no_further_restore(engine, site):
    found = [
        later_backup(site, after_ms=1, id=str(uuid.uuid4()), name=f"new{n}", nics=()) for n in range(VMS_IN_AN_ENTRY)
    ]
    scan(engine, site.policies.destination, *found)
    started = engine.run(RestoreVms(), node=FIRST)
    engine.run(CancelOperation(operation=started["operation"]), node=FIRST)
    engine.run(ContinueRestores(batch=started["operation"], node=FIRST), node=FIRST)
    assert (results(engine, started)[-1].operation, results(engine, started)[-1].problem.code) == ("", "cancelled")


def test_results_of_the_batch_name_what_a_vm_lacks(engine):
    site = Site(engine)
    site.back_up()
    engine.run(SuspendVm(vm=site.vm))
    site.lose_node()
    (result,) = results(engine, engine.run(RestoreVms(), node=FIRST))
    assert result.remarks == [
        "VM mail has returned; it is suspended, as it was before; girginosvm vm unsuspend ends that"
    ]
    with pytest.raises(Problem, match="there is no VM to restore"):
        engine.run(RestoreVms(), node=FIRST)


def test_archive_of_level_3_gives_its_settings_to_the_vm():
    """Its old nodes have reported their release a moment ago, and do not hold the level down."""
    with contextlib.closing(Engine(level=3)) as engine:
        site = Site(engine)
        engine.run(ReportRelease(node=THIRD, release="0.3.0", level=3), node=THIRD)
        site.back_up()
        engine.run(ChangeVm(vm=site.vm, delete_protection=True))
        settings = read_settings(engine.reader, REGISTRY.holdings, "SELECT id FROM vm")
        engine.run(replace(RESTORE, backup_at_ms=engine.now_ms), node=FIRST)
        engine.run(ReportRelease(node=FIRST, release="0.4.0", level=4), node=FIRST)
        assert decide_level(3, node_releases(engine.reader), {FIRST}, engine.now_ms).level == 4
        steps = engine.machine.pending_schema_steps(4)
        engine.run(RaiseFeatureLevel(level=4, voters=(FIRST,), reached=(FIRST,), steps=steps), node=FIRST)
        engine.run(KeepArchivedSettings(settings=settings), node=FIRST)
        site.add_node(FIRST, "h1")
        site.bring_back()
        assert has_delete_protection(engine.reader, site.vm)


def test_batch_leaves_out_the_backups_from_after_a_time(engine, site):
    scan(engine, site.policies.destination, later_backup(site, after_ms=3_600_000))
    with pytest.raises(Problem, match="is not a valid time"):
        engine.run(RestoreVms(before="yesterday"), node=FIRST)
    engine.run(RestoreVms(before="2027-01-15T08:30:00Z"), node=FIRST)
    assert restored_backups(engine) == [site.backup]
