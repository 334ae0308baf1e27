"""The routes with which tenants follow operations, and read what has happened to their VMs."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantAgentRequest, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.administration.event import timelines as event_timelines
from girginosvm.features.cluster.operation import timelines as operation_timelines
from girginosvm.features.tenants.self_service import events, operations, responses
from girginosvm.features.tenants.self_service.pages import PageQuery
from girginosvm.features.tenants.self_service.routes.common import VmFilter
from girginosvm.state.reader import Reader
from girginosvm.state.visibility.row_filter import quote


class _HistoryQuery(PageQuery, frozen=True, kw_only=True):
    """A list about one VM, or about all that the customer has or has deleted."""

    vm: VmFilter = ""

    def scope(self, sql: str, tenant: Tenant) -> tuple[str, str]:
        """Return a query over ``vm_owner w`` with the condition for these VMs, and the parameter of that."""
        return (f"{sql} AND w.vm = ?", self.vm) if self.vm else (f"{sql} AND w.customer = ?", tenant.customer)

    def owners(self, tenant: Tenant) -> str:
        """Return these VMs as the owners of a timeline."""
        condition = f"vm = {quote(self.vm)}" if self.vm else f"customer = {quote(tenant.customer)}"
        return f"SELECT vm AS owner, since_index AS since FROM vm_owner WHERE {condition}"


@tenant_action("GET /v1/operations", role=TenantRole.READER, summary="List operations", response=responses.Operations)
class ListOwnOperations(_HistoryQuery, frozen=True, kw_only=True):
    """An operation is a change of a VM that takes time. To see the progress, request a single operation."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Operations:
        timeline = operation_timelines.of_owners(reader, self.owners(tenant))
        scope = self.scope(operations.BY_ENTRY if timeline else operations.OF_OWNED_VMS, tenant)
        rows, cursor = self.load(operations.OperationRow, reader, *scope, order="-created_index", timeline=timeline)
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
        scope, timeline = self.scope(events.OF_OWNED_VMS, tenant), event_timelines.of_owners(self.owners(tenant))
        rows, cursor = self.load(events.EventRow, reader, *scope, order="-position", timeline=timeline)
        return responses.Events([events.to_event(reader, row, tenant.customer) for row in rows], cursor)


ACTIONS: Final = (ListOwnOperations, ShowOwnOperation, ListOwnEvents)
