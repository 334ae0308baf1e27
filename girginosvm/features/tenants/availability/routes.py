"""The routes with which tenants read the availability of their VMs."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.tenant_actions import TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.tenants.availability.responses import OwnAvailability
from girginosvm.features.tenants.availability.statements import Month, Scope, statement
from girginosvm.features.tenants.self_service.routes.common import OwnVm
from girginosvm.state.reader import Reader

_MAX_INTERRUPTIONS: Final = 1000


def _own_statement(reader: Reader, scope: Scope, month: str) -> OwnAvailability:
    found = statement(reader, scope, month, max_interruptions=_MAX_INTERRUPTIONS)
    return msgspec.convert(msgspec.to_builtins(found), OwnAvailability)  # which leaves the nodes out


@tenant_action(
    "GET /v1/availability", role=TenantRole.READER, summary="Show the availability of all VMs", response=OwnAvailability
)
class ShowOwnAvailability(TenantQuery, frozen=True, kw_only=True):
    """When and why the VMs of the customer did not run in a month, including VMs that have been deleted since."""

    month: Month = ""

    def fetch(self, reader: Reader, tenant: Tenant) -> OwnAvailability:
        return _own_statement(reader, Scope(customer=tenant.customer), self.month)


@tenant_action(
    "GET /v1/vms/{vm}/availability",
    role=TenantRole.READER,
    summary="Show the availability of a VM",
    response=OwnAvailability,
)
class ShowOwnVmAvailability(TenantQuery, frozen=True, kw_only=True):
    """When and why a VM did not run in a month. Only maintenance and failures lower the percentage."""

    vm: OwnVm
    month: Month = ""

    def fetch(self, reader: Reader, tenant: Tenant) -> OwnAvailability:
        return _own_statement(reader, Scope(vm=self.vm, customer=tenant.customer), self.month)


ACTIONS: Final = (ShowOwnAvailability, ShowOwnVmAvailability)
