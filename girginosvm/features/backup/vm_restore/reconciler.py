"""Requests the replication of the VMs of this node that were restored in place."""

from __future__ import annotations

import secrets
from typing import Final

from girginosvm.features.backup.vm_restore.replication import ReplicateRestoredVm, due_vms
from girginosvm.features.cluster.chore.runner import Chore, Findings, LookAgain
from girginosvm.features.replication.replica.service import SECRET_BYTES
from girginosvm.state.reader import Reader

_POLL_MS: Final = 2000  # what a VM waits for is in tables that change often


def _due_requests(reader: Reader, node: str, now_ms: int) -> Findings:
    """The request needs a new secret, which a command cannot make."""
    for vm in due_vms(reader, node):
        yield ReplicateRestoredVm(vm=vm, node=node, secret=secrets.token_hex(SECRET_BYTES))
    if reader.one("SELECT 1 FROM restore_replication JOIN vm ON vm.id = vm WHERE node = ? LIMIT 1", (node,)):
        yield LookAgain(_POLL_MS)


REPLICATION: Final = Chore(
    "vm_restore", on="each node", tables=("restore_replication", "replica"), every_s=30, due=_due_requests
)
