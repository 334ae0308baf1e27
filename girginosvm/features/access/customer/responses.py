"""The answers about customers and projects."""

import msgspec

from girginosvm.features.access.vm_defaults.records import VmDefaults


class CustomerInfo(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: `active`, `suspended` or `ending`. ``projects``: their names. ``vms``: their number in all of them.
    ``self_service``: its tenants may create and delete VMs."""

    id: str
    name: str
    email: str
    state: str
    projects: tuple[str, ...]
    vms: int
    external_id: str
    self_service: bool
    require_second_factor: bool
    suspended_at: str | None
    suspension_reason: str
    notes: str
    created_at: str


class Customers(msgspec.Struct, frozen=True):
    """A page of customers."""

    items: list[CustomerInfo]
    next: str
    applied_index: int


class ProjectInfo(msgspec.Struct, frozen=True, kw_only=True):
    """``customer``: the name of its owner; empty if it has none. The numbers count what is in the project.
    ``defaults``: those for its new VMs; missing if it has none."""

    id: str
    name: str
    customer: str
    customer_id: str
    vms: int
    networks: int
    retained_disks: int
    backups: int
    notes: str
    created_at: str
    defaults: VmDefaults | msgspec.UnsetType = msgspec.UNSET


class Projects(msgspec.Struct, frozen=True):
    """A page of projects."""

    items: list[ProjectInfo]
    next: str
    applied_index: int
