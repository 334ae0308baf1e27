"""Fences the clients that the log has taken disks from, and keeps the recorded clients of this host true."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.host.host_types import PowerState
from girginosvm.features.replication.shared_disks.commands import (
    MAX_CLIENTS,
    ClientKey,
    RecordClients,
    ReportClientsEnded,
    key_of,
)
from girginosvm.features.replication.shared_disks.fencing import fence_clients, obey_takeover_notes
from girginosvm.features.replication.shared_disks.recorder import find_ended, record_clients, report_ended
from girginosvm.features.replication.shared_disks.records import Client, fenced_pools, load_clients
from girginosvm.features.replication.shared_disks.service import unfenced_lost_nodes
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.shared_pool.service import is_claimed
from girginosvm.state.reader import Reader

# The kernel keeps sending what a killed process has left in its socket, and gives up after less than this time.
RELEASE_AFTER_MS: Final = 300_000
# Other nodes leave a fence to the node of its VM for so long.
_HELP_AFTER_MS: Final = 3000
_NOTES: Final = "notes "
_ENDS: Final = "ends"
_OWN_DISKS: Final = "FROM vm CROSS JOIN vm_disk d ON d.vm = vm.id WHERE vm.node = ?1 AND +d.pool = ?2"
_RUNNING: Final = f"""SELECT DISTINCT vm.id, EXISTS (SELECT 1 FROM disk_client c WHERE c.vm = vm.id AND c.pool = ?2
    AND +c.node = ?1 AND NOT c.has_ended) {_OWN_DISKS}
  AND EXISTS (SELECT 1 FROM vm_found f WHERE f.vm = vm.id AND f.state = 'running')
  AND NOT {activity.has_work("vm.id", activity.MIGRATION)} ORDER BY vm.id"""


class _Rows(NamedTuple):
    fencing: list[Client]
    vm_nodes: dict[str, str]  # of the VMs of those clients
    releasable: list[Client]
    pools_with_locks: list[str]  # the paths of those in which this node has disks
    running: dict[str, bool]  # its guests on Ceph, and whether the log has clients of each
    lost_nodes: list[str]


class ClientReconciler:
    """A round asks neither libvirt nor the storage, so that nothing delays a fence."""

    name = "shared_disks"
    watched_tables = (
        "shared_pool",
        "member",
        *own_vms("disk_client", "vm", "vm_found", "vm_disk", "vm_leftover", "vm_migration"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._seen_ms: dict[tuple[ClientKey, str], int] = {}  # since when each client has had its state
        self._attempts: dict[str, list[Client]] = {}  # by subject
        self._admitted: set[str] = set()
        self._must_look = False
        context.host.shared_pools.set_recorder(partial(record_clients, context))

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until a client is due."""
        context, active = self._context, queue.active()  # first: the rows may be older than the end of a task
        rows, now_ms = await context.read(self._load), context.clock.monotonic_ms()
        self._watch_notes(rows.pools_with_locks if rows else [], queue)
        if rows is None:
            return None
        keys = ((key_of(row), row.state) for row in (*rows.fencing, *rows.releasable))
        self._seen_ms = {key: self._seen_ms.get(key, now_ms) for key in keys}
        delays_ms = self._fence_delays_ms(rows) | dict.fromkeys(rows.releasable, RELEASE_AFTER_MS)
        left_ms = {row: self._seen_ms[key_of(row), row.state] + ms - now_ms for row, ms in delays_ms.items()}
        self._start_attempts([row for row, ms in left_ms.items() if ms <= 0], active, queue)
        if rows.lost_nodes:
            queue.keep_running("lost nodes", self._fence_lost_nodes)
        if queue.changes.has_new_rows:
            self._must_look = True
            self._admit_running_guests(rows.running, queue)
        if self._must_look:
            queue.keep_running(_ENDS, partial(self._report_ends, queue))
        return min((ms / 1000 for ms in left_ms.values() if ms > 0), default=None)

    def _load(self, reader: Reader) -> _Rows | None:
        node = self._context.node
        pools = {pool.id: pool for pool in fenced_pools(reader) if is_claimed(reader, pool.id)}
        if not pools or reader.one("SELECT 1 FROM member WHERE id = ? AND witness", (node,)):
            return None
        pools = {key: pool for key, pool in pools.items() if pool.kind.fence != "reservation"}  # see ``lun_access``
        fencing = [row for row in load_clients(reader, "c.state = 'fencing'") if row.pool in pools]
        ended = load_clients(reader, "c.node = ? AND c.state = 'fenced' AND c.has_ended", node)
        vm_nodes = {row.vm: reader.value("SELECT node FROM vm WHERE id = ?", (row.vm,)) or "" for row in fencing}
        releasable = [row for row in ended if row.pool in pools]
        rows = _Rows(fencing, vm_nodes, releasable, [], {}, unfenced_lost_nodes(reader))
        for pool in pools.values():
            if pool.kind.fence == "blocklist":
                rows.running.update(reader.mapping(_RUNNING, (node, pool.id)))
            elif reader.one(f"SELECT 1 {_OWN_DISKS} LIMIT 1", (node, pool.id)):
                rows.pools_with_locks.append(pool.path)
        return rows

    def _fence_delays_ms(self, rows: _Rows) -> dict[Client, int]:
        """Return after which time this node fences each client. Only a VM's own node looks at its file locks."""
        node, delays_ms = self._context.node, {}
        has_waiting_vm = node in rows.vm_nodes.values()
        for row in rows.fencing:
            vm_node = rows.vm_nodes[row.vm]
            if row.node == node and not row.vm and not row.has_ended:
                continue  # the process of the pool would shut itself out
            if vm_node == node or (has_waiting_vm and not vm_node):
                delays_ms[row] = 0
            elif not (row.is_lock and vm_node):
                delays_ms[row] = _HELP_AFTER_MS
        return delays_ms

    def _start_attempts(self, due: Sequence[Client], active: frozenset[str], queue: WorkQueue) -> None:
        """Ceph's monitors commit about once a second. So a pool gets one call, and no call waits for an earlier one."""
        self._attempts = {subject: rows for subject, rows in self._attempts.items() if subject in active}
        busy = {key_of(row) for rows in self._attempts.values() for row in rows}
        groups: defaultdict[object, list[Client]] = defaultdict(list)
        for row in due:
            if key_of(row) not in busy:
                groups[row if row.is_lock else (row.pool, row.state)].append(row)
        for group in groups.values():
            for start in range(0, len(group), MAX_CLIENTS):
                first, rows = group[start], group[start : start + MAX_CLIENTS]
                subject = f"client {first.vm} {first.path} {first.address} {first.generation}"
                self._attempts[subject] = rows
                queue.submit(
                    subject, partial(fence_clients if first.state == "fencing" else _release, self._context, rows)
                )

    def _watch_notes(self, paths: Sequence[str], queue: WorkQueue) -> None:
        for subject in queue.active():
            if subject.startswith(_NOTES) and subject.removeprefix(_NOTES) not in paths:
                queue.cancel(subject)
        for path in paths:
            queue.keep_running(_NOTES + path, partial(obey_takeover_notes, self._context, path))

    async def _fence_lost_nodes(self) -> None:
        """Every record begins their fence, but after a claim no VM may be about to start."""
        await self._context.propose(RecordClients(node=self._context.node))

    async def _report_ends(self, queue: WorkQueue) -> None:
        self._must_look = False
        groups: defaultdict[str, list[Client]] = defaultdict(list)
        for row in await find_ended(self._context):
            groups[f"end {row.vm} {row.path}"].append(row)
        for subject, rows in groups.items():
            queue.keep_running(subject, partial(report_ended, self._context, rows[:MAX_CLIENTS]))

    def _admit_running_guests(self, running: dict[str, bool], queue: WorkQueue) -> None:
        """Record guests that were started past the agent, as with virsh, or whose entry a recovered log has lost."""
        self._admitted = {vm for vm in self._admitted if running.get(vm)}
        for vm in sorted(running.keys() - self._admitted):
            queue.keep_running(f"admit {vm}", partial(self._admit, vm))

    async def _admit(self, vm: str) -> None:
        host = self._context.host
        for domain in await host.domains.observe((vm,)):
            if domain.power is PowerState.RUNNING:
                await host.shared_pools.admit(vm, [disk.path for disk in domain.disks if not disk.read_only])
                self._admitted.add(vm)


async def _release(context: NodeContext, clients: Sequence[Client]) -> None:
    await context.host.shared_pools.release(clients[0].path, sorted({row.address for row in clients}))
    await context.propose(ReportClientsEnded(node=context.node, released=tuple(map(key_of, clients))))
