"""Commands that set and remove the limits of a customer or project."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.quota.defaults import default_warnings
from girginosvm.features.access.quota.queries import OptionalCustomer, OptionalProject, Quota, default_quota, find_owner
from girginosvm.features.access.quota.records import RESOURCES, Resource, format_amount
from girginosvm.features.access.quota.service import QuotaLine, quota_of
from girginosvm.state.tx import Tx

_Removable = Literal["vms", "vcpu", "memory", "disk", "addresses", "snapshots", "backups", "vpcs", "devices", "all"]
_Devices = Annotated[int, msgspec.Meta(ge=0, le=10**7)]


def _describe(resource: Resource, limit: int | None) -> str:
    return f"{resource} {'∞' if limit is None else format_amount(resource, limit)}"


class _QuotaChange(Command, frozen=True, kw_only=True):
    """The limits of a request. One that it does not name stays as it is."""

    vms: Annotated[int, field("Number of VMs.", ge=0, le=10**7)] | None = None
    vcpu: Annotated[int, field("Virtual CPUs of all VMs.", ge=0, le=10**8)] | None = None
    memory_mb: Annotated[int, field("Memory of all VMs.", ge=0, le=2**34, flag="memory", unit="MiB")] | None = None
    disk_gb: (
        Annotated[int, field("Disks, snapshots and retained disks.", ge=0, le=2**26, flag="disk", unit="GiB")] | None
    ) = None
    addresses: Annotated[int, field("Number of public IPv4 addresses.", ge=0, le=10**7)] | None = None
    snapshots: Annotated[int, field("Number of snapshots.", ge=0, le=10**8)] | None = None
    backups: (
        Annotated[int, field("Number of backups, not counting the backups that policies make.", ge=0, le=10**8)] | None
    ) = None
    vpcs: Annotated[int, field("Number of VPCs.", ge=0, le=10**7)] | None = None
    unlimited: Annotated[tuple[_Removable, ...], field("A limit to remove.", max_length=9)] = ()
    devices: Annotated[_Devices | None, field("Number of PCI and USB devices of hosts.", since=2)] = None

    def needs_version(self) -> int:
        return len(self.action.levels) if "devices" in self.unlimited else 1

    def _new_limits(self) -> dict[Resource, int]:
        limits: dict[Resource, int | None] = {
            "vms": self.vms,
            "vcpu": self.vcpu,
            "memory": self.memory_mb and self.memory_mb * MIB,
            "disk": self.disk_gb and self.disk_gb * GIB,
            "addresses": self.addresses,
            "snapshots": self.snapshots,
            "backups": self.backups,
            "vpcs": self.vpcs,
            "devices": self.devices,
        }
        return {resource: limit for resource, limit in limits.items() if limit is not None}

    def validate(self) -> None:
        limits = self._new_limits()
        if not limits and not self.unlimited:
            raise Invalid("body-invalid", phrase("name a limit, such as --vcpu 64, or remove one with --unlimited"))
        for resource in self.unlimited:
            if resource in limits:
                detail = phrase("{resource} cannot both get a limit and be unlimited", resource=resource)
                raise Invalid("body-invalid", detail, errors=(field_error("/unlimited", detail),))

    def _changed_limits(self) -> dict[Resource, int | None]:
        removed = [resource for resource in RESOURCES if resource in self.unlimited or "all" in self.unlimited]
        return {**dict.fromkeys(removed), **self._new_limits()}

    def _store(self, tx: Tx, customer: str, project: str) -> Quota:
        owner, changes = find_owner(tx, customer, project), []
        limits = self._changed_limits()
        present = {line.resource: line.limit for line in quota_of(tx, owner)}
        for resource in RESOURCES:
            if resource in limits and (limit := limits[resource]) != present.get(resource):
                tx.execute(
                    "INSERT INTO quota VALUES (?, ?, ?, 0, ?) ON CONFLICT DO UPDATE SET maximum = excluded.maximum",
                    (*owner, resource, limit),
                )
                changes.append(_describe(resource, limit))
        if changes:
            kind, name = ("project", owner.project) if project else ("customer", get_customer(tx, customer).name)
            text = event_text(f"quota.changed.{kind}", name=name, limits=", ".join(changes))
            tx.event("quota.changed", kind, project or customer, text)
        return Quota(quota_of(tx, owner))


@action(
    "PATCH /v1/quotas",
    cli="quota set",
    permission="quota.change",
    summary="Set or remove limits of a customer or project",
    audit="change a quota",
    response=Quota,
    levels=(3, 4),
    examples=(
        "girginosvm quota set --customer acme --vcpu 64 --memory 256GiB --disk 4TiB",
        "girginosvm quota set --project acme-test --vms 5 --addresses 0",
        "girginosvm quota set --customer acme --unlimited vcpu --unlimited memory",
    ),
)
class SetQuota(_QuotaChange, frozen=True, kw_only=True):
    """Other limits stay as they are. 0 allows nothing. A limit below the present use only prevents growth. A request
    has to fit into both the project's quota and the customer's quota.
    """

    customer: OptionalCustomer = ""
    project: OptionalProject = ""

    def validate(self) -> None:
        super().validate()
        if self.customer and self.project:
            detail = phrase("a quota belongs to a customer or a project: use either --customer or --project")
            raise Invalid("body-invalid", detail, errors=(field_error("/project", detail),))

    def apply(self, tx: Tx) -> Quota:
        return self._store(tx, self.customer, self.project)


@action(
    "PATCH /v1/customers/{customer}/quota",
    cli="customer quota",
    permission="quota.change",
    summary="Set or remove limits of a customer",
    audit="change the quota of customer {customer}",
    response=Quota,
    levels=(3, 4),
)
class SetCustomerQuota(_QuotaChange, frozen=True, kw_only=True):
    """As `quota set --customer`."""

    customer: CustomerRef

    def apply(self, tx: Tx) -> Quota:
        return self._store(tx, self.customer, "")


class DefaultQuotaChanged(msgspec.Struct, frozen=True):
    """The limits of a new customer. ``warnings``: why it could not create a VM with them."""

    items: list[QuotaLine]
    warnings: tuple[str, ...]


@action(
    "PATCH /v1/portal/default-quota",
    cli="quota default set",
    permission="portal.change",
    summary="Set or remove limits of the quota that new customers get",
    audit="change the default quota",
    response=DefaultQuotaChanged,
    levels=(4,),
    examples=(
        "girginosvm quota set --default --vms 10 --memory 64GiB",
        "girginosvm quota set --default --unlimited all",
    ),
)
class SetDefaultQuota(_QuotaChange, frozen=True, kw_only=True):
    """Other limits stay as they are. Existing customers keep their quota."""

    devices: Annotated[_Devices | None, field("Number of PCI and USB devices of hosts.")] = None

    def apply(self, tx: Tx) -> DefaultQuotaChanged:
        limits = self._changed_limits()
        for resource, limit in limits.items():
            tx.execute("DELETE FROM default_quota WHERE resource = ?", (resource,))
            if limit is not None:
                tx.insert("default_quota", resource=resource, maximum=limit)
        text = event_text(
            "quota.changed.default", limits=", ".join(map(_describe, limits, limits.values(), strict=True))
        )
        tx.event("quota.changed", "portal", "", text)
        return DefaultQuotaChanged(default_quota(tx).items, default_warnings(tx))
