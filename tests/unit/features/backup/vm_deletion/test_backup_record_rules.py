"""Which deletions hold, by the records and the backups of several clusters, and which ones are recorded."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.destinations import DestinationSettings, RecoveryKey
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.backup.vm_backup.commands import CancelVmBackup
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.backup.vm_backup.reports import CompleteBackup, insert_backup
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.backup.vm_deletion.reports import RecordFile, ReportVmRecords
from girginosvm.features.backup.vm_deletion.service import recorded_deletions
from girginosvm.features.backup.vm_deletion.signing import VmRecord, decode_record, encode_record
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE, Engine
from tests.support.policy_cluster import PolicyCluster

OWN, VM, OTHER_VM = "test", "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"
KEYS = {OWN: "0" * 16, "a": "a" * 16, "b": "b" * 16}


class Site(PolicyCluster):
    """A cluster with the VM "web", and the keys of the clusters "a" and "b"."""

    def __init__(self, engine: Engine) -> None:
        engine.furnish()
        super().__init__(engine, shared=True)
        for cluster, key in KEYS.items():
            engine.run(StoreRecoveryKey(id=key, text="sealed", origin="first" if cluster == OWN else "added"))
        self.web, self._numbers = self.create_vm("web"), itertools.count()
        self._spec = load_spec(engine.reader, get_vm(engine.reader, self.web))

    def change(self, function: Any) -> None:
        with patch.object(CancelVmBackup, "apply", lambda _, tx: function(tx) and None):
            self.engine.run(CancelVmBackup(vm="any"))

    def backup(self, cluster: str, at_ms: int, vm: str = VM) -> None:
        spec, name = replace(self._spec, id=vm, line_s=0), str(next(self._numbers))
        values = {"repository": f"{cluster}/vm/{vm}", "key": KEYS[cluster], "snapshot": name, "consistency": "frozen"}
        backup = CompleteBackup(id=name, cluster=cluster, taken_at_ms=at_ms, spec=spec, **values)
        self.change(lambda tx: insert_backup(tx, backup, destination=self.destination, node=NODE, policy=""))

    def record(self, cluster: str, at_ms: int, *, key: str = "", destination: str = "", **fields: Any) -> None:
        record = VmRecord(vm=VM, cluster=cluster, at_ms=at_ms, **{"line_s": 0, "is_deleted": True} | fields)
        found = RecordFile(str(next(self._numbers)), KEYS[key or cluster], record)
        self.engine.run(ReportVmRecords(destination=destination or self.destination, node=NODE, present=(found,)))

    def deleted_at(self, *values: Any, **options: Any) -> int | None:
        return recorded_deletions(self.engine.reader, *values, **options).get(VM)

    def due(self) -> list[str]:
        return self.column("SELECT vm FROM vm_record_due")


@pytest.fixture
def site() -> Iterator[Site]:
    with contextlib.closing(Engine()) as engine:
        yield Site(engine)


def test_deletion_holds_until_the_vm_returns_or_has_a_newer_backup(site: Site) -> None:
    site.backup("a", 10)
    site.record("a", 20)
    site.record("a", 30, is_deleted=False)
    site.record("a", 40)
    site.backup("a", 50)
    assert [site.deleted_at(before_ms) for before_ms in (15, 25, 35, 45, 0)] == [None, 20, None, 40, None]


def test_bucket_as_it_was_has_only_its_own_records(site: Site) -> None:
    past = site.engine.run(StoreDestination(name="past", settings=DestinationSettings(kind="s3", at_ms=100)))
    site.backup("a", 10)
    site.record("a", 20)  # written later, with a false time
    assert (site.deleted_at(destination="nas"), site.deleted_at(destination="past")) == (20, None)
    site.record("a", 30, destination=past["destination"])
    assert site.deleted_at(destination="past") == 30


def test_record_needs_the_key_of_a_backup_and_a_line_that_is_no_rehearsal(site: Site) -> None:
    site.backup(OWN, 10)
    site.record(OWN, 20, key="b")
    site.record(OWN, 9000, line_s=5)
    assert (site.deleted_at(), site.deleted_at(trusts_other_lines=True), site.due()) == (None, 9000, [])


@pytest.mark.parametrize(("first_site_works", "expected"), [(True, None), (False, 40)])
def test_deletion_at_a_second_site_counts_only_if_the_first_one_has_fallen_silent(
    site: Site, first_site_works: bool, expected: int | None
) -> None:
    site.backup("a", 10)
    site.backup("b", 20)
    site.backup("a", 30 if first_site_works else 15, OTHER_VM)
    site.record("b", 40)
    assert site.deleted_at() == expected


def test_end_of_a_drill_is_not_recorded_and_hides_no_vm_of_the_first_site(site: Site) -> None:
    site.backup("a", 10, site.web)
    site.delete_vm(site.web)
    assert (recorded_deletions(site.engine.reader), site.due()) == ({}, [])


def test_vm_that_the_cluster_gives_up_by_itself_is_not_recorded(site: Site) -> None:
    site.backup(OWN, 10, site.web)
    site.change(lambda tx: rows.next_generation(tx, site.web, power="off", doomed="purge"))
    site.report_gone(site.web)
    assert (site.column("SELECT id FROM vm"), recorded_deletions(site.engine.reader), site.due()) == ([], {}, [])


def test_deletion_before_the_upgrade_is_recorded_after_it() -> None:
    with contextlib.closing(Engine(level=4)) as engine:
        site = Site(engine)
        site.backup(OWN, 10, site.web)
        site.backup(OWN, 10, OTHER_VM)  # that VM was lost
        site.delete_vm(site.web)
        shown = {each.vm: each.vm_deleted_at for each in ListVmBackups().fetch(engine.reader).items}
        assert (bool(shown[site.web]), shown[OTHER_VM]) == (True, None)
        engine.raise_level(5)
        while engine.run(ContinueBackfill())["step"]:
            pass
        assert (list(recorded_deletions(engine.reader)), site.due()) == ([site.web], [site.web])
        assert {each.vm: each.vm_deleted_at for each in ListVmBackups().fetch(engine.reader).items} == shown


def test_record_outlasts_any_changed_byte_and_needs_its_key() -> None:
    key, record = RecoveryKey("k", "secret"), VmRecord(vm=VM, cluster="a", line_s=0, at_ms=20, is_deleted=True)
    _, content = encode_record(record, key)
    for position in range(len(content)):
        assert decode_record(content[:position] + b"\xff" + content[position + 1 :], key) == record
    assert decode_record(content.replace(b":20", b":30"), key) is None
    assert (decode_record(content, replace(key, text="other")), decode_record(b"", key)) == (None, None)
