"""The routes with which tenants follow operations, and read what has happened to their VMs."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantAgentRequest, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.tenants.self_service import events, operations, responses
from girginosvm.features.tenants.self_service.pages import PageQuery
from girginosvm.features.tenants.self_service.routes.common import VmFilter
from girginosvm.state.reader import Reader


class _HistoryQuery(PageQuery, frozen=True, kw_only=True):
    """A list about one VM, or about all that the customer has or has deleted."""

    vm: VmFilter = ""

    def scope(self, sql: str, tenant: Tenant) -> tuple[str, str]:
        """Return a query over ``vm_owner w`` with the condition for these VMs, and the parameter of that."""
        return (f"{sql} AND w.vm = ?", self.vm) if self.vm else (f"{sql} AND w.customer = ?", tenant.customer)


@tenant_action("GET /v1/operations", role=TenantRole.READER, summary="List operations", response=responses.Operations)
class ListOwnOperations(_HistoryQuery, frozen=True, kw_only=True):
    """An operation is a change of a VM that takes time. Only the answer about a single one has its progress."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Operations:
        scope = self.scope(operations.OF_OWNED_VMS, tenant)
        rows, cursor = self.load(operations.OperationRow, reader, *scope, order="-created_index")
        return responses.Operations([operations.to_operation(row, tenant.customer) for row in rows], cursor)


@tenant_action(
    "GET /v1/operations/{operation}", role=TenantRole.READER, summary="Show an operation", response=responses.Operation
)
class ShowOwnOperation(TenantAgentRequest, frozen=True, kw_only=True):
    """Its state and progress; if it has failed, the reason."""

    operation: Annotated[str, field("ID of the operation.", resource="operation", min_length=1, max_length=63)]


@tenant_action("GET /v1/events", role=TenantRole.READER, summary="List events", response=responses.Events)
class ListOwnEvents(_HistoryQuery, frozen=True, kw_only=True):
    """What has happened to the VMs, the newest first."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Events:
        rows, cursor = self.load(events.EventRow, reader, *self.scope(events.OF_OWNED_VMS, tenant), order="-position")
        return responses.Events([events.to_event(reader, row, tenant.customer) for row in rows], cursor)


ACTIONS: Final = (ListOwnOperations, ShowOwnOperation, ListOwnEvents)
