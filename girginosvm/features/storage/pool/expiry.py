"""Gives a retained disk the project of its VM, and deletes it when the time of `vm delete --purge-after` is over."""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import parse_duration_s
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.runner import Chore, Findings
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.storage.pool import legacy
from girginosvm.features.storage.pool.held_disks import HOLDER_SQL
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_DAY_MS: Final = 24 * 3600 * 1000
_MAX_DAYS: Final = 3650
# A standby node that is away for longer than this retains its copy without a project.
_RECORD_KEPT_MS: Final = 90 * _DAY_MS


def parse_delay_ms(text: str) -> int:
    """Return the time of ``--purge-after``, or 0 for an empty text. A bare number is refused: 7 could mean days."""
    if not text:
        return 0
    try:
        delay_ms = 0 if text.strip()[-1:].isdigit() else parse_duration_s(text) * 1000
    except ValueError:
        delay_ms = 0
    if not 0 < delay_ms <= _MAX_DAYS * _DAY_MS:
        detail = phrase("{text} is not a time with a unit, such as 12h or 7d, of at most 10 years", text=repr(text))
        raise Invalid("body-invalid", detail, errors=(field_error("/purge_after", detail),))
    return delay_ms


@since(level=3)
def record_deletion(tx: Tx, vm: str, project: str, delay_ms: int) -> None:
    """Remember what the disks of a VM need that is being deleted. Nodes may retain them after its row is gone."""
    tx.execute("DELETE FROM vm_deletion WHERE vm = ? OR at_ms < ?", (vm, tx.log_time_ms - _RECORD_KEPT_MS))
    purge_at_ms = tx.log_time_ms + delay_ms if delay_ms else 0
    tx.insert("vm_deletion", vm=vm, project=project, at_ms=tx.log_time_ms, purge_at_ms=purge_at_ms)


@since(level=3)
def inherit_from_vm(tx: Tx, disk: str, vm: str) -> None:
    """Give a newly retained disk the project of its VM, and the time of its deletion if that VM is being deleted."""
    living = tx.one("SELECT project, 0 AS purge_at_ms FROM vm WHERE id = ? AND doomed = ''", (vm,))
    row = living or tx.one("SELECT project, purge_at_ms FROM vm_deletion WHERE vm = ?", (vm,))
    if row is not None:
        sql = "UPDATE disk_kept SET project = ?, purge_at_ms = ? WHERE id = ?"
        tx.execute(sql, (row["project"], row["purge_at_ms"], disk))
    _record_origin(tx, disk, vm)


@since(level=4)
def _record_origin(tx: Tx, disk: str, vm: str) -> None:
    """Keep the external ID of a disk's VM for the bill. A standby node retains its copy after the VM's row is gone."""
    external_id = tx.value(
        "SELECT coalesce((SELECT external_id FROM vm WHERE id = ?1), "
        "(SELECT external_id FROM usage_interval WHERE object = ?1 ORDER BY until_ms DESC LIMIT 1))",
        (vm,),
    )
    if external_id:
        tx.insert("disk_origin", disk=disk, external_id=external_id)


def withdraw_deletions(tx: Tx) -> None:
    """Keep the retained disks that were to be deleted later, or by a lost node. A VM may have got one of them since."""
    count = tx.execute(
        "UPDATE disk_kept SET purge_at_ms = 0, deleting = 0 "
        "WHERE purge_at_ms > 0 AND NOT deleting OR deleting AND node NOT IN (SELECT id FROM member)"
    )
    if count:
        tx.event("disk.deletions-withdrawn", "cluster", "", event_text("disk.deletions-withdrawn", count=count))


def withdraw_delays(tx: Tx) -> None:
    """Let the disks stay that deleted VMs have yet to leave. A user may have taken such a deletion back."""
    tx.execute("UPDATE vm_deletion SET purge_at_ms = 0 WHERE purge_at_ms > 0")


@since(level=3, before=legacy.no_expired_disks)
def expired_disks(db: Database, node: str, now_ms: int) -> dict[str, str]:
    """Return the paths of up to 100 retained disks whose time is over, by ID.

    None expires while a restore of the center is not confirmed.
    """
    if is_paused(db):
        return {}
    return db.mapping(
        "SELECT id, path FROM disk_kept WHERE node = ? AND purge_at_ms > 0 AND purge_at_ms <= ? AND NOT deleting "
        f"AND NOT EXISTS ({HOLDER_SQL}) "
        "AND pool <> '' AND NOT EXISTS (SELECT 1 FROM vm_disk d JOIN vm ON vm.id = d.vm "
        "WHERE d.path = disk_kept.path AND vm.node = disk_kept.node) ORDER BY id LIMIT 100",
        (node, now_ms),
    )


@action(
    "POST /v1/disks/expire",
    permission="disk.report",
    summary="Begin to delete the expired retained disks of a node",
    audit="delete expired disks",
    response=dict[str, int],
    levels=(3,),
)
class ExpireDisks(Command, frozen=True, kw_only=True):
    """The time of the log decides, not the clock of the node."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        paths = expired_disks(tx, self.node, tx.log_time_ms)
        for disk, path in paths.items():
            tx.execute("UPDATE disk_kept SET deleting = 1, purge_at_ms = 0 WHERE id = ?", (disk,))
            tx.event("disk.expired", "disk", disk, event_text("disk.expired", path=path))
        return {"disks": len(paths)}


def _due_expiry(reader: Reader, node: str, now_ms: int) -> Findings:
    """The storage reconciler deletes the files after this command."""
    if expired_disks(reader, node, now_ms):
        yield ExpireDisks(node=node)


DISK_EXPIRY: Final = Chore(
    "disk_expiry", on="each node", tables=("disk_kept", "cluster_restore"), every_s=60, due=_due_expiry
)
