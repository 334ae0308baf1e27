"""Keeps the addresses of the first site's VMs free at a second site, so that a takeover can give them back."""

from __future__ import annotations

from typing import Final

from girginosvm.features.backup.second_site.records import find_site
from girginosvm.features.network.network.leases import former
from girginosvm.features.network.network.records import network_named
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# The addresses in the newest backup of each VM, by the name of their network.
_ADDRESSES: Final = """SELECT DISTINCT nic.value ->> 'network' AS network, field.atom AS address
  FROM (SELECT id, max(taken_at_ms) FROM vm_backup WHERE destination = ? GROUP BY vm) newest
  JOIN vm_backup b ON b.id = newest.id, json_each(b.spec, '$.nics') nic, json_tree(nic.value) field
  WHERE field.type = 'text' AND field.key NOT IN ('network', 'mac') ORDER BY 1, 2"""


@since(level=5)
def hold_back_addresses(tx: Tx, destination: str) -> None:
    """Let copies and new VMs of this cluster get these addresses only when their network has no other one."""
    if (site := find_site(tx, destination)) is None:
        return
    rows = tx.all(_ADDRESSES, (destination,))
    names = dict.fromkeys(row["network"] for row in rows)
    networks = {name: network_named(tx, site.settings.networks.get(name, name)) for name in names}
    for row in rows:
        if (network := networks[row["network"]]) and former.is_address(row["address"]):
            former.hold_back(tx, network, row["address"])
