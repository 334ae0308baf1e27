"""Requests the replication of the VMs of this node that were restored in place."""

from __future__ import annotations

import secrets
from functools import partial

from girginosvm.features.backup.vm_restore.replication import ReplicateRestoredVm, due_vms
from girginosvm.features.replication.replica.service import SECRET_BYTES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue


class RestoreReplicationReconciler:
    """The request needs a new secret, which a command cannot make."""

    name = "vm_restore"
    watched_tables = ("restore_replication", "replica")
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. While a VM waits it polls, because what it waits for is in tables that change often."""
        node, sql = self._context.node, "SELECT 1 FROM restore_replication JOIN vm ON vm.id = vm WHERE node = ? LIMIT 1"
        due, waits = await self._context.read(lambda reader: (due_vms(reader, node), reader.one(sql, (node,))))
        for vm in due:
            if vm not in queue.active():
                queue.submit(vm, partial(self._replicate, vm))
        return 2.0 if waits else None

    async def _replicate(self, vm: str) -> None:
        secret = secrets.token_hex(SECRET_BYTES)
        await self._context.propose(ReplicateRestoredVm(vm=vm, node=self._context.node, secret=secret))
