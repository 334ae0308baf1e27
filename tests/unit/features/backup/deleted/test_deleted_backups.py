"""No request destroys a backup before the time for deleted backups has passed."""

from __future__ import annotations

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Problem
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.backup.center_backup.commands import RemoveCenterBackup
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup
from girginosvm.features.backup.deleted.commands import SetDeletionRules, UndeleteBackup
from girginosvm.features.backup.deleted.purge import RETRY_MS, PurgeDeletedBackups
from girginosvm.features.backup.deleted.queries import ListDeletedBackups, ShowDeletionRules
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.destination.key_commands import RemoveRecoveryKey, StoreRecoveryKey
from girginosvm.features.backup.policy.commands import RemoveBackupPolicy
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup, RemoveVmBackup
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_backup.reports import CompleteBackup, Failure, ReportVmBackupDeletion
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from tests.support.feature_engine import NODE, Engine
from tests.support.policy_cluster import DAY_MS, HOUR_MS, PolicyCluster

OPERATOR = Actor("token", "t1", "ansible", Role.OPERATOR)


class Cluster(PolicyCluster):
    """The policy "nightly" has backed up the VM "web" and the center once.

    The first archive of that window, which the last one has replaced, is purged already.
    """

    def __init__(self, engine: Engine, *, purges_replaced: bool = True) -> None:
        engine.furnish()
        super().__init__(engine)
        self.vm = self.create_vm("web")
        self.set(all_vms=True, center=True, restore_test="off")
        self.run_window()
        if purges_replaced:
            self.wait(7 * DAY_MS)
            self.purge()
            self.engine.run(ReportCenterBackup(backup=self.deleted()[0].id, state="deleting"))
        self.backup, self.archive = self.value("SELECT id FROM vm_backup"), self.value("SELECT name FROM center_backup")

    def refusal(self, command, **options) -> str:
        with pytest.raises(Problem) as raised:
            self.engine.run(command, **options)
        return raised.value.code

    def deleted(self):
        return ListDeletedBackups().fetch(self.engine.reader).items

    def purge(self) -> list[str]:
        """Return the IDs of the backups and the names of the archives whose files a node is to remove now."""
        self.engine.run(PurgeDeletedBackups(node=NODE))
        return self.column(
            "SELECT id FROM vm_backup WHERE deleter <> '' "
            "UNION ALL SELECT name FROM center_backup WHERE state = 'deleting'"
        )

    def delete_both(self) -> None:
        self.engine.run(RemoveVmBackup(backup=self.backup))
        self.engine.run(RemoveCenterBackup(name=self.archive))


@pytest.fixture
def cluster(engine: Engine) -> Cluster:
    return Cluster(engine)


def test_new_cluster_has_the_strict_rules_and_an_upgraded_one_its_old_behaviour(engine: Engine) -> None:
    upgraded = Engine(level=3)
    upgraded.run(CreateUser(email="ada@example.com", password="a long hashed password", role="admin"))
    upgraded.raise_level(4)
    rules = [ShowDeletionRules().fetch(each.reader) for each in (engine, upgraded)]
    upgraded.close()
    assert [(each.keep, each.admin_only) for each in rules] == [("7d", True), ("off", False)]


def test_archive_that_its_window_has_replaced_waits_like_any_deleted_one(engine: Engine) -> None:
    cluster = Cluster(engine, purges_replaced=False)
    (replaced,) = cluster.deleted()
    assert (replaced.kind, replaced.name == cluster.archive) == ("center", False)
    cluster.wait(7 * DAY_MS - HOUR_MS)
    assert cluster.purge() == []
    cluster.wait(HOUR_MS)
    assert cluster.purge() == [replaced.name]


def test_deleted_backups_return_as_they_were(cluster: Cluster) -> None:
    tables = ("SELECT * FROM vm_backup", "SELECT * FROM center_backup")
    before = [cluster.engine.rows(sql) for sql in tables]
    cluster.delete_both()
    assert [cluster.engine.rows(sql) for sql in tables] == [[], []]
    assert cluster.column("SELECT id FROM operation WHERE state <> 'done'") == []
    assert [(each.kind, each.deleted_by) for each in cluster.deleted()] == [("center", "root"), ("vm", "root")]
    cluster.wait(7 * DAY_MS - HOUR_MS)
    assert cluster.purge() == []
    for each in cluster.deleted():
        cluster.engine.run(UndeleteBackup(backup=each.id), actor=OPERATOR)
    assert ([cluster.engine.rows(sql) for sql in tables], cluster.deleted()) == (before, [])


def test_files_are_removed_after_the_time_and_a_failure_is_tried_again(cluster: Cluster) -> None:
    cluster.delete_both()
    archive = cluster.deleted()[0].id
    cluster.wait(7 * DAY_MS)
    assert cluster.purge() == [cluster.backup, cluster.archive]
    assert ListVmBackups().fetch(cluster.engine.reader).items == []
    assert cluster.refusal(UndeleteBackup(backup=cluster.backup)) == "backup-unusable"
    cluster.engine.run(ReportVmBackupDeletion(backup=cluster.backup, node=NODE, failure=Failure("x", "it is away")))
    cluster.engine.run(ReportCenterBackup(backup=archive, state="deleting", code="x", problem="it is away"))
    assert cluster.column("SELECT id FROM vm_backup UNION SELECT id FROM center_backup") == []
    assert (len(cluster.deleted()), cluster.purge()) == (2, [])
    cluster.wait(RETRY_MS)
    assert cluster.purge() == [cluster.backup, cluster.archive]
    cluster.engine.run(ReportVmBackupDeletion(backup=cluster.backup, node=NODE, is_deleted=True))
    cluster.engine.run(ReportCenterBackup(backup=archive, state="deleting"))
    assert (cluster.deleted(), cluster.purge()) == ([], [])


def test_administrator_who_loosens_and_deletes_everything_destroys_nothing_for_seven_days(engine: Engine) -> None:
    cluster, run = Cluster(engine, purges_replaced=False), engine.run
    run(SetDeletionRules(keep="1h", admin_only=False))
    run(SetDeletionRules(keep="off"))
    cluster.set(keep_last=1, keep_daily=0, keep_weekly=0, keep_within="off", keep_deleted="1d")
    for _ in range(3):
        cluster.run_window()
    made = cluster.value("SELECT count(*) FROM event WHERE kind IN ('vm.backed-up', 'backup.created')")
    cluster.delete_vm(cluster.vm)
    run(RemoveBackupPolicy(policy="nightly"))
    for backup in cluster.column("SELECT id FROM vm_backup"):
        run(RemoveVmBackup(backup=backup))
    for name in [*cluster.column("SELECT name FROM center_backup"), cluster.archive]:  # that one a second time
        run(RemoveCenterBackup(name=name, destination=cluster.destination))
    assert (cluster.purge(), len(cluster.deleted())) == ([], made)


def test_shorter_time_applies_when_the_old_one_has_passed_and_a_longer_one_at_once(cluster: Cluster) -> None:
    def keep(text: str = "") -> tuple[str, str]:
        answer = cluster.engine.run(SetDeletionRules(keep=text))
        return answer["keep"], answer["next_keep"]

    assert [keep("30d"), keep("7d"), keep("30d"), keep("1d")] == [
        ("30d", ""),
        ("30d", "7d"),
        ("30d", ""),
        ("30d", "1d"),
    ]
    cluster.wait(29 * DAY_MS)
    assert keep("1d") == ("30d", "1d")
    cluster.wait(DAY_MS)
    assert [keep(), keep("off")] == [("1d", ""), ("1d", "off")]
    cluster.wait(DAY_MS)
    cluster.delete_both()
    assert (cluster.deleted(), len(cluster.purge())) == ([], 2)
    assert {cluster.refusal(SetDeletionRules(keep=text)) for text in ("6m", "366d", "soon")} == {"body-invalid"}


def test_operator_neither_ends_a_protection_nor_deletes_the_backup_of_a_policy(cluster: Cluster) -> None:
    end, removal = ProtectVmBackup(backup=cluster.backup, off=True), RemoveVmBackup(backup=cluster.backup)
    assert cluster.refusal(removal, actor=OPERATOR) == "permission-missing"
    cluster.engine.run(ProtectVmBackup(backup=cluster.backup), actor=OPERATOR)
    assert cluster.refusal(end, actor=OPERATOR) == "permission-missing"
    cluster.engine.run(SetDeletionRules(admin_only=False))
    for command in (end, removal):
        cluster.engine.run(command, actor=OPERATOR)
    assert [each.deleted_by for each in cluster.deleted()] == ["ansible"]


def test_key_outlasts_deleted_backups_and_the_removal_of_their_destination(cluster: Cluster) -> None:
    run, removal = cluster.engine.run, RemoveRecoveryKey(id="key")
    run(StoreRecoveryKey(id="key", text="old", origin="added"))
    run(RemoveBackupPolicy(policy="nightly"))
    cluster.delete_both()
    assert cluster.refusal(removal) == "recovery-key-in-use"
    run(RemoveDestination(destination=cluster.destination))
    assert (cluster.deleted(), cluster.refusal(removal)) == ([], "recovery-key-in-use")
    assert run(SetDeletionRules(keep="off"))["keep"] == "7d"
    cluster.wait(7 * DAY_MS)
    assert cluster.purge() == []
    assert run(removal) == {"id": "key"}


def test_files_at_an_append_only_destination_are_left_to_it(cluster: Cluster) -> None:
    cluster.engine.run(RemoveVmBackup(backup=cluster.backup))
    settings = DestinationSettings(kind="local", path="/srv/nas", append_only=True)
    cluster.engine.run(StoreDestination(id=cluster.destination, name="nas", settings=settings))
    cluster.wait(7 * DAY_MS)
    assert (cluster.purge(), [each.purge_at for each in cluster.deleted()]) == ([], [None])


def test_archive_that_another_destination_at_the_same_place_lists_is_not_purged(cluster: Cluster) -> None:
    settings = DestinationSettings(kind="local", path="/srv/nas")
    alias = cluster.engine.run(StoreDestination(name="alias", settings=settings))["destination"]
    cluster.engine.run(RemoveCenterBackup(name=cluster.archive, destination=alias))
    cluster.wait(7 * DAY_MS)
    assert (cluster.purge(), cluster.deleted()) == ([], [])


def test_destination_that_points_elsewhere_starts_the_time_again(cluster: Cluster) -> None:
    cluster.delete_both()
    cluster.wait(7 * DAY_MS)
    settings = DestinationSettings(kind="local", path="/srv/offline")
    cluster.engine.run(StoreDestination(id=cluster.destination, name="nas", settings=settings))
    for days, purged in ((0, 0), (6, 0), (1, 2)):
        cluster.wait(days * DAY_MS)
        assert len(cluster.purge()) == purged


def test_file_that_was_deleted_under_two_names_of_its_destination_gets_the_later_time(cluster: Cluster) -> None:
    settings = DestinationSettings(kind="local", path="/srv/nas")
    alias = cluster.engine.run(StoreDestination(name="alias", settings=settings))["destination"]
    cluster.engine.run(ScanDestination(destination=alias, node=NODE))
    found = msgspec.convert(get_backup(cluster.engine.reader, cluster.backup), CompleteBackup, from_attributes=True)
    scan = cluster.value("SELECT created_index FROM backup_scan")
    cluster.engine.run(ReportScan(destination=alias, node=NODE, scan=scan, found=(found,), is_last=True))
    cluster.engine.run(RemoveVmBackup(backup=cluster.value("SELECT id FROM vm_backup WHERE destination = ?", alias)))
    cluster.wait(7 * DAY_MS)
    cluster.engine.run(RemoveVmBackup(backup=cluster.backup))
    assert (cluster.purge(), [each.id for each in cluster.deleted()]) == ([], [cluster.backup])


@pytest.mark.parametrize("mode", ["read_only", "append_only"])
def test_purge_follows_when_the_mode_that_prevented_it_has_ended(cluster: Cluster, mode: str) -> None:
    def set_mode(is_on: bool) -> None:
        settings = DestinationSettings(kind="local", path="/srv/nas", **{mode: is_on})
        cluster.engine.run(StoreDestination(id=cluster.destination, name="nas", settings=settings))

    cluster.delete_both()
    set_mode(True)
    cluster.wait(7 * DAY_MS)
    assert cluster.purge() == []
    set_mode(False)
    cluster.wait(6 * DAY_MS)
    assert cluster.purge() == []
    cluster.wait(DAY_MS)
    assert cluster.purge() == [cluster.backup, cluster.archive]
