"""Asks the storage whether the guest of a VM has lost its own connection. The probes of its node cannot show that."""

from __future__ import annotations

from typing import Final

from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

_DISKS_IN_LOST_POOLS: Final = """SELECT d.path FROM vm JOIN vm_disk d ON d.vm = vm.id
  JOIN pool_found f ON f.pool = d.pool AND f.node = vm.node
  WHERE vm.id = ? AND f.problem_code = 'pool-unavailable' ORDER BY d.n"""
_OWN_CLIENTS: Final = """SELECT address FROM vm JOIN disk_client c ON c.vm = vm.id AND +c.node = vm.node
  WHERE vm.id = ? AND c.state = 'open' AND NOT c.has_ended ORDER BY address"""


async def writes_stand_still(context: NodeContext, vm: str) -> bool:
    """Return whether a guest of another node cannot write to a pool that its node has lost. Raises HostError.

    On Ceph, a guest has a connection of its own for each disk, and an OSD ends its watch after 30 s of silence. On NFS
    it shares the mount of its node, which reports the loss only when no guest gets data. On a LUN it shares the paths
    and the gate of its node.
    """

    def load(reader: Reader) -> tuple[list[str], set[str]]:
        return reader.column(_DISKS_IN_LOST_POOLS, (vm,)), set(reader.column(_OWN_CLIENTS, (vm,)))

    disks, own = await context.read(load)
    for disk in disks:
        if kind_of(disk).fence != "blocklist":
            return True
        if not any(each.is_connected and each.address in own for each in await context.host.shared_pools.clients(disk)):
            return True
    return False
