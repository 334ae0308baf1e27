"""Keeps the addresses of the first site's VMs free at a second site, so that a takeover can give them back."""

from __future__ import annotations

from girginosvm.features.backup.second_site.records import find_site
from girginosvm.features.network.network.leases import former
from girginosvm.features.network.network.records import network_named
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class _Address(Record, frozen=True, kw_only=True):
    """An address of a VM, with the name that its network has at the first site."""

    network: str
    address: str


def _newest_addresses(db: Database, destination: str) -> list[_Address]:
    """Return the addresses in the newest backup of each VM. The order is by all columns, so each node gets the same."""
    sql = """SELECT DISTINCT nic.value ->> 'network' AS network, field.atom AS address
      FROM (SELECT id, row_number() OVER (PARTITION BY vm ORDER BY taken_at_ms DESC, id) AS rank
        FROM vm_backup WHERE destination = ?) newest
      JOIN vm_backup b ON b.id = newest.id AND newest.rank = 1, json_each(b.spec, '$.nics') nic,
        json_tree(nic.value) field
      WHERE field.type = 'text' AND field.key NOT IN ('network', 'mac') ORDER BY network, address"""
    return db.load(_Address, sql, (destination,))


@since(level=5)
def hold_back_addresses(tx: Tx, destination: str) -> None:
    """Let copies and new VMs of this cluster get these addresses only when their network has no other one."""
    if (site := find_site(tx, destination)) is None:
        return
    rows = _newest_addresses(tx, destination)
    names = dict.fromkeys(row.network for row in rows)
    networks = {name: network_named(tx, site.settings.networks.get(name, name)) for name in names}
    for row in rows:
        if (network := networks[row.network]) and former.is_address(row.address):
            former.hold_back(tx, network, row.address)
