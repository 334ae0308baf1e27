"""What a restored cluster records once it has the newest feature level, and before its agent starts."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore import lines
from girginosvm.features.backup.destination.records import all_destinations
from girginosvm.features.backup.destination.service import make_read_only
from girginosvm.features.replication.shared_disks.service import disown_clients
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.vm.expected_vm import lost_rows, lost_settings
from girginosvm.state import restores
from girginosvm.state.records import Database
from girginosvm.state.saved_settings import Settings
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/cluster/restore/origin",
    permission="cluster.report",
    summary="Record which line a restore continues, and whether it is a rehearsal",
    audit="record the origin of the restored cluster",
    response=dict[str, bool],
    levels=(4,),
)
class RecordOrigin(Command, frozen=True, kw_only=True):
    """It can be repeated. A rehearsal gets all destinations of the archive read-only."""

    line_s: Annotated[int, field("The line that has written the archive.", ge=0, lt=2**37)]
    rehearsal: Annotated[bool, field("The restore is for practice.")] = False

    def apply(self, tx: Tx) -> dict[str, bool]:
        lines.record_ancestor(tx, self.line_s)
        _catch_up_with_level(tx)
        if self.rehearsal and tx.execute("INSERT OR IGNORE INTO rehearsal VALUES (1)"):
            for destination in all_destinations(tx):
                make_read_only(tx, destination.id)
            tx.event("cluster.rehearsal", "cluster", "", event_text("cluster.rehearsal"))
        return {"recorded": True}


@since(level=5)
def _catch_up_with_level(tx: Tx) -> None:
    """Do what the first entry has left undone if it had the lower feature level of an older archive."""
    restores.withdraw_orders(tx)
    disown_clients(tx, tx.node)


@action(
    "POST /v1/cluster/restore/settings",
    permission="cluster.report",
    summary="Keep the settings of missing VMs from the archive of an older release",
    audit="keep the settings of missing VMs",
    response=dict[str, bool],
    levels=(4,),
)
class KeepArchivedSettings(Command, frozen=True, kw_only=True):
    """At the feature level of such an archive, the restore has no table for them."""

    settings: Annotated[dict[str, Settings], field("The settings, by the ID of their VM.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        lost_settings.keep(tx, tx.value("SELECT max(backup_at_ms) FROM cluster_restore") or 0, self.settings)
        return {"recorded": True}


@action(
    "POST /v1/cluster/restore/rows",
    permission="cluster.report",
    summary="Keep what missing VMs need to return with their disks in shared pools",
    audit="keep the rows of missing VMs",
    response=dict[str, bool],
    levels=(5,),
)
class KeepArchivedRows(Command, frozen=True, kw_only=True):
    """The restoring node reads them from the archive, whose feature level may have no table for them."""

    rows: Annotated[tuple[lost_rows.LostRow, ...], field("The rows.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        lost_rows.keep(tx, self.rows)
        return {"recorded": True}


def rehearsal_obstacle(db: Database, node: str) -> Message | None:
    """Return why a node cannot bring its VMs into another cluster, which would take them for the originals."""
    sql = "SELECT vm.name FROM expected_vm e JOIN vm ON vm.id = e.vm WHERE e.state = 'restored' AND vm.node = ?"
    names = db.column(f"{sql} ORDER BY vm.name, vm.id", (node,)) if is_rehearsal(db) else []
    if not names:
        return None
    return phrase(
        "this host has VMs of a rehearsal, which would be mistaken for their originals: {names}; "
        "delete them first, with girginosvm vm delete VM --force --purge",
        names=", ".join([*names[:5], *["..."] * (len(names) > 5)]),
    )
