"""The commands with which a node begins the scans and the restore tests of a second site, and finds those that are due.

They check everything again by the time of the log, so that sending one twice or too early changes nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.backup.cluster_restore.lines import Lines
from girginosvm.features.backup.restore_test.records import RETRY_MS, is_any_running
from girginosvm.features.backup.restore_test.service import attempt_test
from girginosvm.features.backup.second_site.absent_vms import Source, newest_backup
from girginosvm.features.backup.second_site.known_vms import known_vms
from girginosvm.features.backup.second_site.records import Site, all_sites, find_site
from girginosvm.features.backup.vm_backup.records import find_scan
from girginosvm.features.backup.vm_backup.scan_commands import ScanDestination
from girginosvm.features.backup.vm_backup.scan_results import has_missed_scan, unreachable_destinations
from girginosvm.features.cluster.chore.runner import Chore
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_RESCAN_MS: Final = 5 * 60_000


@action(
    "POST /v1/backup-sites/{destination}/steps",
    permission="secondsite.report",
    summary="Begin a scan or a restore test that a second site needs",
    audit="continue the second site for destination {destination}",
    response=dict[str, bool],
    levels=(4,),
)
class ContinueSecondSite(Command, frozen=True, kw_only=True):
    """Sent by the working node, which then scans."""

    destination: Annotated[str, field("ID of the destination.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    vm: Annotated[str, field("ID of the VM to test; empty: scan.", max_length=64)] = ""

    def apply(self, tx: Tx) -> dict[str, bool]:
        require_own_node(tx, self.node)
        site = find_site(tx, self.destination)
        if site is None or is_paused(tx):
            return {"changed": False}
        if not self.vm and _is_scan_due(tx, site, tx.log_time_ms):
            ScanDestination(destination=site.destination, node=self.node).apply(tx)
            tx.execute("UPDATE second_site SET asked_ms = ? WHERE destination = ?", (tx.log_time_ms, site.destination))
            return {"changed": True}
        if self.vm and not is_any_running(tx) and _due_since(tx, site, self.vm, tx.log_time_ms) is not None:
            if backup := newest_backup(Lines(tx), self.vm, Source(site.destination), site.settings):
                attempt_test(tx, backup.id)
            return {"changed": backup is not None}
        return {"changed": False}


def due_steps(db: Reader, node: str, now_ms: int) -> Iterator[ContinueSecondSite]:
    """Yield the scans that have to begin now, and the restore test that has waited longest."""
    sites = all_sites(db)
    if not sites or is_paused(db):
        return
    for site in sites:
        if _is_scan_due(db, site, now_ms):
            yield ContinueSecondSite(destination=site.destination, node=node)
    if not is_any_running(db) and (tests := [test for site in sites for test in _due_tests(db, site, now_ms)]):
        _, destination, vm = min(tests)
        yield ContinueSecondSite(destination=destination, node=node, vm=vm)


def _is_scan_due(db: Database, site: Site, now_ms: int) -> bool:
    """A new recovery key may open further backups, and a destination that was away may be back soon."""
    pause_ms = site.settings.scan_ms
    if has_missed_scan(db, site.destination) or site.destination in unreachable_destinations(db):
        pause_ms = min(pause_ms, _RESCAN_MS)
    sql = "SELECT 1 FROM backup_key WHERE origin IN ('added', 'joined') AND created_at_ms > ? LIMIT 1"
    is_due = site.asked_ms + pause_ms <= now_ms or db.one(sql, (site.asked_ms,)) is not None
    return is_due and find_scan(db, site.destination) is None


def _due_tests(db: Reader, site: Site, now_ms: int) -> Iterator[tuple[int, str, str]]:
    settings, lines = site.settings, Lines(db)
    for vm in known_vms(db, lines, site.destination, settings) if settings.restore_test_ms else ():
        last_ms = None if vm.reason_to_skip(settings) else _due_since(db, site, vm.id, now_ms)
        if last_ms is not None and newest_backup(lines, vm.id, Source(site.destination), settings):
            yield last_ms, site.destination, vm.id


def _due_since(db: Database, site: Site, vm: str, now_ms: int) -> int | None:
    """Return the time of the last attempt, or 0, if the test of a VM is due. One that has failed is repeated sooner."""
    interval_ms = site.settings.restore_test_ms
    row = db.one("SELECT * FROM restore_test_status WHERE vm = ? AND destination = ?", (vm, site.destination))
    if not interval_ms or row is None:
        return 0 if interval_ms else None
    is_needed = row["result"] in ("", "failed") or row["tested_ms"] + interval_ms <= now_ms
    return (
        int(row["attempted_ms"]) if is_needed and row["attempted_ms"] + min(interval_ms, RETRY_MS) <= now_ms else None
    )


SITE_STEPS: Final = Chore(
    "second-site",
    on="cluster",
    tables=("second_site", "backup_scan", "backup_key", "restore_test_status"),
    every_s=60,
    due=due_steps,
    ends_at_shutdown=True,
)
