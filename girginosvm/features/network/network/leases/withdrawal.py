"""Lets a host stop using an address before it becomes free, so that it is never in use on two hosts.

The addresses that a change of an interface gives up are read from its task in the database. So a node does not take
them up again after a restart, when it may not know yet that the change was committed.
"""

from __future__ import annotations

from typing import Final

from girginosvm.features.network.network.leases.changes import find_lease
from girginosvm.features.network.network.records import Interface, interfaces_of
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# An interface that is unplugged for its change needs no withdrawal: without its tap, nothing answers for it.
_PENDING: Final = """
SELECT vm, task ->> 'number' AS number, task ->> '$.pending.type' IN ('removal', 'removals') AS is_removal,
  ifnull(task ->> '$.pending.network', '') AS network,
  ifnull(task ->> '$.pending.address', (SELECT group_concat(value, ' ') FROM json_each(task, '$.pending.addresses')))
    AS address,
  ifnull(task ->> '$.pending.address6', '') AS address6
FROM vm_task WHERE kind IN ('vm.nic-set', 'vm.nic-set-and-reset') AND task ->> 'pending' IS NOT NULL
  AND NOT task ->> 'replugs' AND (SELECT node FROM vm WHERE id = vm) = ? ORDER BY vm"""


class _PendingChange(Record, frozen=True, kw_only=True):
    vm: str
    number: int
    is_removal: bool
    network: str
    address: str  # in a removal there may be several, separated by blanks
    address6: str

    def given_up(self, nic: Interface) -> frozenset[str]:
        if self.is_removal:
            return frozenset(nic.secondary).intersection(find_lease(nic, text) for text in self.address.split())
        if self.network not in ("", nic.network.id):
            return frozenset(nic.assigned)
        pairs = ((nic.address, self.address), (nic.address6, self.address6))
        return frozenset(old for old, new in pairs if old and new and find_lease(nic, new) != old)


def withdrawn_leases(reader: Reader, node: str) -> dict[str, frozenset[str]]:
    """Return the leases that the interfaces on a node are about to give up, by MAC address."""
    return {
        nic.mac: leases
        for change in reader.load(_PendingChange, _PENDING, (node,))
        for nic in interfaces_of(reader, change.vm)
        if nic.n == change.number and (leases := change.given_up(nic))
    }
