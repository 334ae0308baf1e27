"""Says what a VM includes: that of its plan, and what its order adds."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.vm.order.fields import ExtraAddresses, ExtraBackups, ExtraDisk, ExtraTraffic
from girginosvm.features.vm.vm.options import get_options
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# The snapshots and backups of a VM whose plan states no number, by whether contracts are strict.
_DEFAULTS: Final = {True: (3, 3), False: (64, 10)}
_LISTS: Final = ("locations", "devices")
# The policies that back up the VMs of a plan.
_POLICIES: Final = """SELECT name FROM backup_policy WHERE settings ->> 'enabled'
  AND ? IN (SELECT value FROM json_each(settings, '$.selection.plans')) ORDER BY name"""


class PlanContents(msgspec.Struct, frozen=True, kw_only=True):
    """What a plan includes besides its size. ``snapshots`` and ``backups``: how many of them tenants can make of each
    VM; null: the default. ``addresses``: IPv4 addresses. ``locations``: tags of nodes; empty: all nodes.
    ``devices``: the mapping of each host device."""

    snapshots: int | None = None
    backups: int | None = None
    addresses: int = 1
    locations: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()


class Extras(msgspec.Struct, frozen=True, kw_only=True):
    """What an order adds to one VM. ``base_disk_gb`` is the size of its first disk before space was first added."""

    addresses: ExtraAddresses = 0
    disk_gb: ExtraDisk = 0
    traffic_gb: ExtraTraffic = 0
    backups: ExtraBackups = 0
    base_disk_gb: ExtraDisk = 0


class Included(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM includes with its plan and its order. ``addresses``: IPv4 addresses. ``disk_gb``: of its first disk; 0
    if neither states a size. ``traffic_bytes``: for each month; null: no limit. ``snapshots`` and ``backups``: how many
    tenants can make. ``scheduled_backups``: a backup policy backs up the VMs of the plan."""

    addresses: int
    disk_gb: int
    traffic_bytes: int | None
    snapshots: int
    backups: int
    scheduled_backups: bool


def included(db: Database, vm: str) -> Included:
    """Return what a VM includes now."""
    return included_with(db, get_options(db, vm).plan, extras_of(db, vm))


def included_with(db: Database, plan: str, extras: Extras | None = None) -> Included:
    """Return what a VM includes with this plan, which may be empty or deleted, and with these extras."""
    contents, extras = contents_of(db, plan), extras or Extras()
    snapshots, backups = _DEFAULTS[has_strict_contracts(db)]
    disk_gb = db.value("SELECT disk_gb FROM plan WHERE name = ?", (plan,)) or 0
    volume_bytes = db.value("SELECT volume_bytes FROM traffic_volume WHERE plan = ?", (plan,))
    return Included(
        addresses=contents.addresses + extras.addresses,
        disk_gb=max(disk_gb, extras.base_disk_gb) + extras.disk_gb if extras.disk_gb else disk_gb,
        traffic_bytes=None if volume_bytes is None else volume_bytes + extras.traffic_gb * GIB,
        snapshots=snapshots if contents.snapshots is None else contents.snapshots,
        backups=(backups if contents.backups is None else contents.backups) + extras.backups,
        scheduled_backups=bool(policies_of(db, plan)),
    )


def order_warnings(db: Database, vm: str) -> tuple[str, ...]:
    """Return which parts of a VM's order do nothing."""
    if extras_of(db, vm).traffic_gb and included(db, vm).traffic_bytes is None:
        return (
            "The extra traffic has no effect, because the traffic of this VM is unlimited. It counts once the VM has "
            "a plan with a volume: girginosvm plan traffic set PLAN --volume SIZE",
        )
    return ()


def contents_of(db: Database, plan: str) -> PlanContents:
    """Return what a plan states; the defaults if it states nothing, or does not exist."""
    row = db.one("SELECT * FROM plan_content WHERE plan = ?", (plan,))
    if row is None:
        return PlanContents()
    return msgspec.convert(row | {name: msgspec.json.decode(row[name]) for name in _LISTS}, PlanContents)


def store_contents(tx: Tx, plan: str, contents: PlanContents) -> None:
    """Replace what a plan states."""
    tx.execute("DELETE FROM plan_content WHERE plan = ?", (plan,))
    if contents != PlanContents():
        lists = {name: msgspec.json.encode(getattr(contents, name)).decode() for name in _LISTS}
        tx.insert("plan_content", plan=plan, **msgspec.structs.asdict(contents) | lists)


def policies_of(db: Database, plan: str) -> tuple[str, ...]:
    """Return the names of the enabled backup policies that select a plan."""
    return tuple(db.column(_POLICIES, (plan,)))


def extras_of(db: Database, vm: str) -> Extras:
    """Return what the order of a VM adds to its plan."""
    return msgspec.convert(db.one("SELECT * FROM vm_extra WHERE vm = ?", (vm,)) or {}, Extras)


def store_extras(tx: Tx, vm: str, extras: Extras) -> None:
    """Replace what the order of a VM adds. That changes neither its disk nor its addresses."""
    tx.execute("DELETE FROM vm_extra WHERE vm = ?", (vm,))
    if extras != Extras():
        tx.insert("vm_extra", vm=vm, **msgspec.structs.asdict(extras))
