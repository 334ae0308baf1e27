"""Loads plans, and derives the limits and the dedicated cores of their VMs."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.host.host_types import Limits
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.vm_defaults.records import VmDefaults
from girginosvm.features.cluster.processor.allocation import Demand
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

DEDICATED_PREFIX: Final = "vds-"
_COLUMNS: Final = ("name", "vcpu", "memory_mb", "disk_gb", "disk_iops", "disk_mib_s", "network_mbit_s")


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """A named size. ``dedicated``: its VMs have cores of their own. ``disk_gb``: 0 if the image decides. The limits are
    those of `vm set`; 0: none. ``nested``: whether its VMs get nested virtualization; null or missing: the safeguard
    nested-vms decides.

    Only the list of plans has the other fields. ``snapshots`` and ``backups``: how many of them tenants can make of
    each VM; null: the default. ``addresses``: IPv4 addresses. ``locations``: tags of nodes; empty: all nodes.
    ``devices``: the mapping of each host device. ``backup_policies``: the enabled ones that select the plan.
    ``defaults``: those for its new VMs."""

    name: str
    dedicated: bool
    vcpu: int
    memory_mb: int
    disk_gb: int
    disk_iops: int
    disk_mib_s: int
    network_mbit_s: int
    # They stay unset in commands and in their results, which are in the log since before these fields existed.
    nested: bool | msgspec.UnsetType | None = msgspec.UNSET
    snapshots: int | msgspec.UnsetType | None = msgspec.UNSET
    backups: int | msgspec.UnsetType | None = msgspec.UNSET
    addresses: int | msgspec.UnsetType = msgspec.UNSET
    locations: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    devices: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    backup_policies: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    defaults: VmDefaults | msgspec.UnsetType = msgspec.UNSET

    @property
    def limits(self) -> Limits:
        """The limits for disks and network that the VMs of this plan get."""
        return Limits(disk_iops=self.disk_iops, disk_mib_s=self.disk_mib_s, network_mbit_s=self.network_mbit_s)

    @property
    def nesting(self) -> bool | None:
        """The choice about nested virtualization that the VMs of this plan get, or None."""
        return None if self.nested is msgspec.UNSET else self.nested

    @property
    def demand(self) -> Demand | None:
        """The dedicated cores and memory that each VM of this plan needs, or None if its VMs share the cores."""
        return Demand(self.vcpu, self.memory_mb * MIB) if self.dedicated else None

    def require_size(self, *, vcpu: int | None, memory_mb: int | None) -> None:
        """Raise Invalid if a request names another size than this plan has. None means that it names no value."""
        for name, value in (("vcpu", vcpu), ("memory_mb", memory_mb)):
            if value not in (None, getattr(self, name)):
                detail = phrase(
                    "plan {name} sets the size: {vcpu} vCPUs and {memory_mb} MiB of memory",
                    name=self.name,
                    vcpu=self.vcpu,
                    memory_mb=self.memory_mb,
                )
                hint = phrase('choose another plan (girginosvm plan list), or none with --plan ""')
                raise Invalid("body-invalid", detail, hint=hint, errors=(field_error(f"/{name}", detail),))


def to_plan(row: Row) -> Plan:
    """Convert a row of the table ``plan`` to a ``Plan``."""
    plan = msgspec.convert(row | {"dedicated": row["name"].startswith(DEDICATED_PREFIX), "nested": None}, Plan)
    return msgspec.structs.replace(plan, nested=msgspec.UNSET if row.get("nested") is None else bool(row["nested"]))


def get_plan(db: Reader | Tx, name: str) -> Plan:
    """Return the plan with this name. Raises NotFound ``plan-missing``."""
    row = db.one("SELECT * FROM plan WHERE name = ?", (name,))
    if row is None:
        raise NotFound("plan-missing", phrase("there is no plan {name}", name=name))
    return to_plan(row)


def nesting_of_plan(db: Reader | Tx, name: str) -> bool | None:
    """Return the choice of a plan about nested virtualization, or None if it makes none or does not exist."""
    row = db.one("SELECT * FROM plan WHERE name = ?", (name,))
    return to_plan(row).nesting if row else None


@since(level=5)
def store_nesting(tx: Tx, name: str, nested: bool | None) -> None:
    """Store the choice of a plan about nested virtualization."""
    tx.execute("UPDATE plan SET nested = ? WHERE name = ?", (None if nested is None else int(nested), name))


def insert_missing_plan(tx: Tx, plan: Plan) -> None:
    """Add a plan that a host has brought, unless there is one of its name."""
    if not tx.one("SELECT 1 FROM plan WHERE name = ?", (plan.name,)):
        tx.insert("plan", created_index=tx.index, **{name: getattr(plan, name) for name in _COLUMNS})
        store_nesting(tx, plan.name, plan.nesting)
