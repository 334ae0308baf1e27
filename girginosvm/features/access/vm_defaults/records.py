"""The stored defaults as records, and the functions that load them."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.state.records import Database

Scope = Literal["project", "plan", "cluster"]


class VmDefaults(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The defaults for new VMs that an administrator has set in one place. A default that is not set is missing."""

    pool: str = ""
    network: str = ""
    firewall: str = ""
    protection: Literal["", "on", "off"] = ""


def stored_defaults(db: Database, scope: Scope, owner: str = "") -> VmDefaults:
    """Return defaults with the IDs of pool and network. ``owner`` is the ID of the project or the name of the plan."""
    row = db.one("SELECT * FROM vm_default WHERE scope = ? AND owner = ?", (scope, owner))
    return msgspec.convert(row or {}, VmDefaults)


def shown_defaults(db: Database, scope: Scope, owner: str = "") -> VmDefaults | msgspec.UnsetType:
    """Return defaults with the names of pool and network, or UNSET if none is set."""
    stored = stored_defaults(db, scope, owner)
    if stored == VmDefaults():
        return msgspec.UNSET
    return msgspec.structs.replace(
        stored,
        pool=db.value("SELECT name FROM pool WHERE id = ?", (stored.pool,)) or "",
        network=db.value("SELECT name FROM network WHERE id = ?", (stored.network,)) or "",
    )
