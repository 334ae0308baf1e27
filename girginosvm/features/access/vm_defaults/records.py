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
    """Return the defaults of one place. ``owner`` is the ID of the project or the name of the plan."""
    row = db.one("SELECT * FROM vm_default WHERE scope = ? AND owner = ?", (scope, owner))
    return msgspec.convert(row or {}, VmDefaults)


def shown_defaults(db: Database, scope: Scope, owner: str = "") -> VmDefaults | msgspec.UnsetType:
    """Return defaults for an answer: UNSET if none is set, so that answers of released commands stay as they were."""
    stored = stored_defaults(db, scope, owner)
    return msgspec.UNSET if stored == VmDefaults() else stored
