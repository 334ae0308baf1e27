"""Finds the VMs that are due for a new copy, and the nodes that have no room for another resync."""

from __future__ import annotations

from typing import Final

from girginosvm.core.storage.disks import is_drbd_device_sql
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.replica.replacement import replace_after_s
from girginosvm.features.shared import activity
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# So many new copies are sent or received by a node at a time.
MAX_NEW_COPIES: Final = 2
# A node that was drained, or is in maintenance, is expected back. If a standby node was removed from the cluster, the
# time counts from the report with which the VM's node has given it up.
_LOST_COPIES: Final = f"""SELECT * FROM (
  SELECT vm.id AS vm, vm.name, ifnull(h.priority, 0) AS priority,
    iif(r.node IS NULL, (SELECT at_ms FROM replica_found WHERE vm = vm.id AND node = vm.node),
      away.since_ms) AS since_ms
  FROM replica_set s JOIN vm ON vm.id = s.vm LEFT JOIN ha_vm h ON h.vm = vm.id
  LEFT JOIN replica r ON r.vm = vm.id AND r.node <> vm.node AND r.removing = 0
  LEFT JOIN node_away away ON away.node = r.node
  WHERE vm.node = ?1 AND ?2 IN ('', vm.id) AND vm.doomed = ''
    AND vm.id NOT IN ({activity.vms_with(activity.MIGRATION)})
    AND EXISTS (SELECT 1 FROM vm_disk WHERE vm = vm.id AND {is_drbd_device_sql("path")})
    AND NOT EXISTS (SELECT 1 FROM node_cordon WHERE node = r.node AND holder <> 'person')
) WHERE since_ms IS NOT NULL ORDER BY priority DESC, vm"""
# A copy that cannot make progress takes no place.
_NEW_COPIES: Final = """SELECT r.vm, r.node AS target, vm.node AS source FROM replica_incomplete
  JOIN replica r USING (vm, node) JOIN vm ON vm.id = r.vm WHERE r.removing = 0
  AND NOT EXISTS (SELECT 1 FROM node_away WHERE node IN (r.node, vm.node))
  AND NOT EXISTS (SELECT 1 FROM replica_found f WHERE f.vm = r.vm AND f.node IN (r.node, vm.node)
    AND (f.problem_code <> '' OR f.connection = 'off'))"""
# A copy that has not connected for this time takes no place on the node that sends it. It keeps the one on its own
# node, which is the more likely cause.
_CONNECT_MS: Final = 60_000


class LostCopy(Record, frozen=True, kw_only=True):
    """A VM that has been without its second copy since the log time ``since_ms``."""

    vm: str
    name: str
    since_ms: int


def lost_copies(db: Database, node: str, vm: str = "") -> list[LostCopy]:
    """Return the VMs of a node that get a new copy if this lasts, by priority; or only the one with the ID ``vm``.

    There are none while more than a third of the nodes are away: that is more likely a fault of power or network, and
    the rest could not take all their copies.
    """
    if not (load_policy(db).armed and replace_after_s(db)):
        return []
    away = db.value("SELECT count(*) FROM node_away WHERE node IN (SELECT id FROM member)")
    if 3 * away > db.value("SELECT count(*) FROM member WHERE state = 'member'"):
        return []
    return db.load(LostCopy, _LOST_COPIES, (node, vm))


def busy_nodes(db: Reader | Tx) -> list[str]:
    """Return the nodes that send or receive as many new copies as they may."""
    return db.column(
        f"SELECT node FROM (SELECT source AS node FROM ({_NEW_COPIES}) c WHERE NOT EXISTS (SELECT 1 FROM "
        "replica_found f WHERE f.vm = c.vm AND f.node IN (source, target) AND connection = 'connecting' AND at_ms < ?) "
        f"UNION ALL SELECT target FROM ({_NEW_COPIES})) GROUP BY node HAVING count(*) >= ? ORDER BY node",
        (_unconnected_before_ms(db), MAX_NEW_COPIES),
    )


@since(level=4, before=lambda db: 0)
def _unconnected_before_ms(db: Reader | Tx) -> int:
    return db.log_time_ms - _CONNECT_MS
