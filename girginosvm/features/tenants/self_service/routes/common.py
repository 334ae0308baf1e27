"""The fields and the decorator that most routes share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantRequest, tenant_action
from girginosvm.core.tenants import TenantRole
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import projects_of
from girginosvm.features.tenants.self_service.responses import Accepted
from girginosvm.state.reader import Reader

OwnVm = Annotated[str, field("VM, by name or ID.", resource="vm", min_length=1, max_length=63)]
VmFilter = Annotated[str, field("Only those of this VM.", resource="vm", max_length=63)]
OwnProject = Annotated[str, field("Project; empty: the first one.", resource="project", max_length=63)]
Confirm = Annotated[bool, field("Confirms that the present data of the VM is lost.")]


def vm_change[R: type[TenantRequest]](route: str, summary: str, *, destructive: bool = False) -> Callable[[R], R]:
    """Declare a route with which members change a VM, and which answers with the operation."""
    return tenant_action(
        route, role=TenantRole.MEMBER, summary=summary, response=Accepted, status=202, destructive=destructive
    )


def require_confirmation(confirm: bool) -> None:
    """Raise SafetyCheckFailed ``confirm-missing`` unless the request is confirmed."""
    if not confirm:
        detail = phrase("this replaces the data of the VM; repeat the request with confirm set to true")
        raise SafetyCheckFailed("confirm-missing", detail)


def first_project(reader: Reader, customer: str) -> str:
    """Return the name of a customer's oldest project, or an empty string if it has none."""
    return next((project.name for project in projects_of(reader, customer)), "")
