"""Reads from the database what a decision about a failover depends on."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.capabilities import IDLE_HUGE_PAGES
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_sql
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.compatibility import missing_settings
from girginosvm.features.ha.failover import legacy
from girginosvm.features.ha.failover.decision import FailoverFacts
from girginosvm.features.ha.failover.records import WatchedVm
from girginosvm.features.ha.failover.standby import unmet_needs
from girginosvm.features.replication.firmware import tpm_service as tpm
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.failover_policy import has_enough_nodes
from girginosvm.features.replication.protection.service import ALL_NODES, NODES, PROTECTIONS, REPORTS
from girginosvm.features.replication.shared_disks.records import pools_of
from girginosvm.features.replication.shared_disks.service import failover_obstacle
from girginosvm.features.shared import activity
from girginosvm.features.vm.migration.evacuation import lacks_uplink
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.passthrough.service import failover_obstacles
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

FLAP_WINDOW_MS: Final = 3_600_000
_RATE_WINDOW_MS: Final = 60_000
# A guest that has shut itself down stays off, as it does on its own node. Huge pages are booked on the standby node.
VMS_SQL: Final = f"""
SELECT vm.id, vm.created_index, vm.name, vm.node, ifnull(node.name, vm.node) AS node_name,
  vm.memory_bytes - ifnull((SELECT huge_bytes FROM vm_pinning WHERE vm = vm.id AND node = r.node), 0) AS memory_bytes,
  ifnull(r.node, '') AS standby, ifnull(other.name, '') AS standby_name, s.vm IS NOT NULL AS prepared,
  ifnull(s.protected, 0) AS protected, ifnull(s.epoch, 0) AS epoch, ifnull(h.paused, 0) AS paused,
  ifnull(h.priority, 0) AS priority, ifnull(h.held_until_ms, 0) AS held_until_ms,
  ifnull(h.counted_from_ms, 0) AS counted_from_ms, ifnull(c.disk, 'missing') AS standby_disk,
  ifnull(c.is_connected, 0) AS connected, away.since_ms AS unreachable_at_ms,
  EXISTS (SELECT 1 FROM node_away WHERE node = r.node) AS standby_away,
  {activity.has_work("vm.id", activity.MIGRATION)} AS migrating,
  vm.power = 'on' AND vm.doomed = '' AND NOT EXISTS (SELECT 1 FROM vm_found f WHERE f.vm = vm.id
    AND f.generation = vm.generation AND f.state = 'stopped' AND f.reason = 'shutdown') AS running,
  ifnull(other.memory_bytes - other.reserve_bytes, 0) + {overcommit_sql("other")} - ifnull(load.memory_bytes, 0)
    - ifnull((SELECT bytes FROM ({IDLE_HUGE_PAGES}) idle WHERE idle.node = r.node), 0) AS free_bytes
FROM vm LEFT JOIN {PROTECTIONS} s ON s.vm = vm.id LEFT JOIN ha_vm h ON h.vm = vm.id
LEFT JOIN {NODES} r ON r.vm = vm.id AND r.node <> vm.node
LEFT JOIN {REPORTS} c ON c.vm = vm.id AND c.node = r.node
LEFT JOIN node ON node.id = vm.node LEFT JOIN node_away away ON away.node = vm.node
LEFT JOIN node other ON other.id = r.node LEFT JOIN node_load load ON load.node = r.node"""


def load_vm(db: Reader | Tx, vm: str) -> WatchedVm:
    """Return a VM with the state of its nodes. Raises NotFound."""
    row = db.load_one(WatchedVm, VMS_SQL + " WHERE vm.id = ?", (vm,))
    if row is None:
        raise NotFound("vm-missing", phrase("there is no VM {vm}", vm=vm))
    return row


def vms_of_unreachable_nodes(reader: Reader, standby: str, suspects: Collection[str] = ()) -> list[WatchedVm]:
    """Return the VMs of unreachable nodes whose standby node is ``standby``, in the order in which it takes them over.

    ``suspects`` are the IDs of further VMs to return.
    """
    return reader.load(
        WatchedVm,
        VMS_SQL + " WHERE r.node = ? AND (away.since_ms > 0 OR vm.id IN (SELECT value FROM json_each(?))) "
        "ORDER BY priority DESC, vm.id",
        (standby, msgspec.json.encode(sorted(suspects)).decode()),
    )


def names_of_vms_with_standby(reader: Reader, node: str) -> list[str]:
    """Return the names of the VMs on a node that their standby nodes could run."""
    names = reader.mapping(
        f"SELECT id, name FROM vm WHERE node = ? AND EXISTS (SELECT 1 FROM {NODES} r WHERE r.vm = vm.id "
        "AND r.node <> vm.node) AND doomed = '' ORDER BY name, id",
        (node,),
    )
    return [name for vm, name in names.items() if fences.can_fail_over(reader, vm)]


@since(level=3, before=legacy.protected_vms)
def protected_vms(reader: Reader, standby: str) -> dict[str, str]:
    """Return the node of each protected VM that ``standby`` may take over by the fast or the slow rule."""
    return protections.protected_by(reader, standby)


@since(level=4, before=legacy.vms_with_uplinks)
def vms_with_uplinks(reader: Reader, standby: str, vms: Iterable[str]) -> frozenset[str]:
    """Return those of these VMs whose offer ``standby`` may take, since all their networks have a link there."""
    return frozenset(vm for vm in vms if not lacks_uplink(reader, vm, standby))


@since(level=3, before=legacy.closed_failovers)
def closed_failovers(db: Reader | Tx, node: str, vm: str = "") -> dict[str, int]:
    """Return, by VM, the number of each failover to a node whose history lacks the opening of the interfaces."""
    rows = db.all(
        f"SELECT d.vm, d.number FROM {ALL_NODES} r JOIN vm ON vm.id = r.vm AND vm.node = r.node JOIN ha_decision d "
        "ON d.number = (SELECT max(number) FROM ha_decision WHERE vm = r.vm) WHERE r.node = ? AND ? IN ('', r.vm) "
        "AND d.promoted_at_ms > 0 AND d.opened_at_ms = 0 AND d.facts ->> 'rule' IS NOT NULL ORDER BY d.vm",
        (node, vm),
    )
    return {row["vm"]: row["number"] for row in rows}


def load_facts(db: Reader | Tx, row: WatchedVm, now_ms: int, *, taken_bytes: int = 0) -> FailoverFacts:
    """Return the facts for a decision about a VM, as far as they are reported.

    Only the standby node knows its leases. ``taken_bytes`` is the memory there that other VMs would get first.
    """
    failed = db.all(
        "SELECT DISTINCT node FROM ha_decision WHERE action = 'failover' AND unreachable_at_ms > 0 AND at_ms > ? "
        "AND node <> ? ORDER BY node",
        (now_ms - _RATE_WINDOW_MS, row.node_name),
    )
    missing = missing_settings(host_processor(db, row.standby), processors.get_settings(db, row.id))
    is_protected_move = row.migrating and row.protected and protections.can_migrate_protected(db, row.id)
    # A failover ends the migration, and so frees the memory that is booked on its target.
    sql = "SELECT memory_bytes FROM vm_migration WHERE vm = ? AND target = ?"
    free_bytes = row.free_bytes + ((db.value(sql, (row.id, row.standby)) or 0) if is_protected_move else 0)
    facts = FailoverFacts(
        node=row.node_name,
        standby=row.standby_name,
        unreachable_ms=None if row.unreachable_at_ms is None else max(0, now_ms - row.unreachable_at_ms),
        standby_online=not row.standby_away,
        enough_nodes=has_enough_nodes(db),
        running=row.running,
        paused=row.paused,
        held=row.held_until_ms > now_ms,
        migrating=row.migrating and not is_protected_move,
        protected=row.protected,
        standby_disk=row.standby_disk,
        connected=row.connected,
        lease_left_ms=0,
        missing_memory_bytes=max(0, row.memory_bytes + taken_bytes - free_bytes),
        address_taken=bool(address_conflict(db, row.id, row.standby)),
        failed_nodes=len(failed),
        missing_cpu_model=missing.cpu_model,
        missing_machine_type=missing.machine_type,
    )
    if row.prepared and protections.has_shared_standby(db, row.id):
        facts = msgspec.structs.replace(
            facts,
            shared_pools=", ".join(pool.name for pool in pools_of(db, row.id)),
            fence_obstacle=failover_obstacle(db, row.id),
            connected=row.connected and row.unreachable_at_ms is None,  # a pool shows nothing of the other host
        )
    return _complete_facts(db, row, facts) if row.standby else facts


@since(level=3, before=legacy.complete_facts)
def _complete_facts(db: Reader | Tx, row: WatchedVm, facts: FailoverFacts) -> FailoverFacts:
    """Add what the standby node lacks, and what is known about its copy after a failure."""
    facts = msgspec.structs.replace(
        facts,
        unmet_needs=unmet_needs(db, get_vm(db, row.id), row.standby) + failover_obstacles(db, row.id),
        lacks_tpm=tpm.is_missing(db, row.id),
    )
    if row.unreachable_at_ms is None:
        return facts
    return msgspec.structs.replace(
        facts,
        was_in_sync=not fences.lacks_writes(db, row.id, row.standby),
        absent_voters=protections.absent_voters(db, row.id),
    )


def memory_taken_first(reader: Reader | Tx, node: str, standby: str) -> dict[str, int]:
    """Return, for each VM of ``node`` that ``standby`` would take over, the memory of those that start before it."""
    taken_bytes, result = 0, {}
    for row in reader.load(
        WatchedVm, VMS_SQL + " WHERE r.node = ? AND vm.node = ? ORDER BY priority DESC, vm.id", (standby, node)
    ):
        result[row.id] = taken_bytes
        if row.running and not row.paused and taken_bytes + row.memory_bytes <= row.free_bytes:
            taken_bytes += row.memory_bytes
    return result


def recent_failovers(db: Reader | Tx, row: WatchedVm, now_ms: int) -> int:
    """Return the number of a VM's failovers that count towards a hold."""
    since_ms = max(now_ms - FLAP_WINDOW_MS, row.counted_from_ms)
    sql = "SELECT count(*) FROM ha_decision WHERE vm = ? AND action = 'failover' AND at_ms > ?"
    return int(db.value(sql, (row.id, since_ms)))
