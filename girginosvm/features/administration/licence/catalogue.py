"""The modules, and the objects that exist only with one of them."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.licences import MODULE_NAMES, ModuleName
from girginosvm.core.parsing.text import fold_case
from girginosvm.features.shared import activity
from girginosvm.state.records import Database


class Definition(NamedTuple):
    """``objects`` is a query for the names of the module's objects, and ``overview`` the command that lists them."""

    description: str
    objects: str = ""
    overview: str = ""


MODULES: Final[dict[ModuleName, Definition]] = {
    "ha-vm": Definition(
        "Replicated disks and failover",
        "SELECT name FROM vm WHERE id IN (SELECT vm FROM replica)",
        "girginosvm ha status",
    ),
    "live-migrate": Definition("Moving running VMs to other nodes"),
    "ipam": Definition(
        "Networks that assign addresses, and reservations",
        "SELECT name FROM network WHERE kind <> 'vpc' AND name <> 'default' AND cidr || cidr6 <> '' "
        "UNION SELECT text FROM reservation",
        "girginosvm net list",
    ),
    "dcim": Definition("Sites, racks, devices and cables", "SELECT name FROM site", "girginosvm dcim site list"),
    "vpc": Definition(
        "Private networks across nodes", "SELECT name FROM network WHERE kind = 'vpc'", "girginosvm net vpc list"
    ),
    "converter": Definition(
        "Importing VMs from other platforms",
        f"SELECT name FROM vm WHERE id IN ({activity.vms_with(activity.IMPORT)})",
        "girginosvm vm import list",
    ),
}


def find_name(db: Database, text: str) -> str | None:
    """Return the name of the module that a user means, or None."""
    name = fold_case(text.strip()).replace("_", "-")
    return name if name in MODULE_NAMES else None


def first_objects(db: Database, module: ModuleName, count: int) -> list[str]:
    """Return the names of the first objects of a module."""
    sql = MODULES[module].objects
    return db.column(f"{sql} ORDER BY 1 LIMIT ?", (count,)) if sql else []
