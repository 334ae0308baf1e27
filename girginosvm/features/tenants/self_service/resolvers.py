"""Finds the objects that a tenant names. Only those of its customer, and those offered to it, are searched."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.tenant_actions import TenantResolver
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import projects_of
from girginosvm.features.access.customer.service import OF_CUSTOMER
from girginosvm.features.network.network.records import Network
from girginosvm.features.tenants.self_service import ownership
from girginosvm.features.tenants.self_service.offer_service import is_offered
from girginosvm.features.tenants.self_service.operations import find_operation
from girginosvm.features.tenants.self_service.routes import forwards, ssh_keys
from girginosvm.state.reader import Reader


def _vm(reader: Reader, tenant: Tenant, text: str) -> str | None:
    if ownership.owns_vm(reader, tenant.customer, text):
        return text
    sql = "SELECT vm.id FROM project p CROSS JOIN vm ON vm.project = p.name WHERE customer = ? AND vm.name = ? LIMIT 2"
    found: list[str] = reader.column(sql, (tenant.customer, text.lower()))
    if len(found) > 1:
        raise Conflict("vm-ambiguous", phrase("several of your VMs have this name; use the ID"))
    return found[0] if found else None


def _backup(reader: Reader, tenant: Tenant, text: str) -> str | None:
    sql = f"SELECT id FROM vm_backup WHERE id = ? AND {OF_CUSTOMER}"
    found: str | None = reader.value(sql, (text, tenant.customer))
    return found


def _operation(reader: Reader, tenant: Tenant, text: str) -> str | None:
    return text if find_operation(reader, tenant.customer, text) else None


def _project(reader: Reader, tenant: Tenant, text: str) -> str | None:
    """Return the name, since that is the key of a project."""
    names = [project.name for project in projects_of(reader, tenant.customer)]
    return next((name for name in (text, text.lower()) if name in names), None)


def _plan(reader: Reader, tenant: Tenant, text: str) -> str | None:
    return text.lower() if is_offered(reader, "plan", text.lower(), tenant.customer) else None


def _image(reader: Reader, tenant: Tenant, text: str) -> str | None:
    image: str | None = reader.value("SELECT id FROM image WHERE name = ?", (text,))
    return image if image and is_offered(reader, "image", image, tenant.customer) else None


def _network(reader: Reader, tenant: Tenant, text: str) -> str | None:
    return _choose(ownership.usable_networks(reader, tenant.customer), tenant, text)


def _vpc(reader: Reader, tenant: Tenant, text: str) -> str | None:
    return _choose(ownership.vpcs_of(reader, tenant.customer), tenant, text)


def _choose(networks: list[Network], tenant: Tenant, text: str) -> str | None:
    fitting = (each for each in networks if text.lower() in (each.id, ownership.shown_name(each, tenant.customer)))
    return next((network.id for network in fitting), None)


RESOLVERS: Final[dict[str, TenantResolver]] = {
    "vm": _vm,
    "backup": _backup,
    "operation": _operation,
    "project": _project,
    "plan": _plan,
    "image": _image,
    "network": _network,
    "vpc": _vpc,
    "forward": forwards.resolve,
    "ssh-key": ssh_keys.resolve,
}
