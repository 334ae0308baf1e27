"""Reads from the options of VMs which interfaces are disconnected, and which carry VLANs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.host.host_types import Link
from girginosvm.features.network.network.records import Interface
from girginosvm.state.records import Database

_OPTIONS: Final = "SELECT vm, options FROM vm_option WHERE vm IN (SELECT value FROM json_each(?)) ORDER BY vm"


class _LinkOptions(msgspec.Struct, frozen=True):
    """The fields of ``VmOptions`` that areas before ``vm`` need."""

    disconnected: tuple[int, ...] = ()
    trunks: tuple[tuple[int, str], ...] = ()


def links_of(db: Database, nics: Iterable[Interface]) -> dict[str, Link]:
    """Return the link of each interface by its MAC address."""
    nics = list(nics)
    stored = db.mapping(_OPTIONS, (msgspec.json.encode([nic.vm for nic in nics]).decode(),))
    options = ((nic, msgspec.json.decode(stored.get(nic.vm, "{}"), type=_LinkOptions)) for nic in nics)
    return {nic.mac: Link(nic.n not in own.disconnected, dict(own.trunks).get(nic.n, "")) for nic, own in options}


def connected(db: Database, nics: list[Interface]) -> list[Interface]:
    """Return these interfaces without the disconnected ones."""
    links = links_of(db, nics)
    return [nic for nic in nics if links[nic.mac].is_connected]
