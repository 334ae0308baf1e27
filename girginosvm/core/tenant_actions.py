"""The ``@tenant_action`` decorator and the base classes of the requests that tenants can send.

These routes are a list of their own, which the agent serves only to the tenant portal. They share no request and no
answer with the operators' API, so a field that is added there does not reach tenants.

    @tenant_action("POST /v1/vms/{vm}/start", role=TenantRole.MEMBER, summary="Start a VM", response=Started)
    class StartOwnVm(TenantCommand):
        vm: Annotated[str, field("VM to start.", resource="vm")]

        def to_command(self, reader, tenant):
            return StartVm(vm=self.vm)

A field with ``resource`` is replaced by the ID of an object of the tenant's customer before any method is called.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from typing import Any, ClassVar, Final

import msgspec

from girginosvm.core.action import Command, ListParameters, Request, action
from girginosvm.core.errors import Problem
from girginosvm.core.tenants import Tenant, TenantRole

ErrorFilter = Callable[[Problem], Problem]
# Gets a reader, the tenant, and a name or ID. Returns the ID if the object belongs to the tenant's customer.
TenantResolver = Callable[[Any, Tenant, str], str | None]
# The cost of a password hash. A change costs 1, and 1 more for each KiB of its body.
PASSWORD_COST: Final = 30


class TenantRequest(Request, frozen=True, kw_only=True):
    """Base class of all requests of tenants."""

    least_role: ClassVar[TenantRole | None]  # None: the route is public
    # API tokens are refused.
    needs_session: ClassVar[bool] = False
    # It leads to access that outlasts the session. So the user must have just signed in, or given password or code.
    needs_confirmation: ClassVar[bool] = False
    # It concerns only how the user signs in. So it also works for a suspended customer, and for a user who has yet to
    # set up the second factor that the customer requires.
    is_about_sign_in: ClassVar[bool] = False

    @classmethod
    def acts(cls) -> bool:
        """Return whether such a request does more than read: it changes something, or opens a WebSocket."""
        return cls.action.method != "GET" or cls.action.status == 101

    def extra_cost(self) -> int:
        """Return the cost of work that the size of a change does not show, such as ``PASSWORD_COST``."""
        return 0


class TenantQuery(TenantRequest, frozen=True, kw_only=True):
    """A read of the local database, inside one read transaction."""

    @abstractmethod
    def fetch(self, reader: Any, tenant: Tenant) -> object:
        """Return the body of the response. It may run twice, so it must have no side effects."""


class TenantListQuery(ListParameters, TenantQuery, frozen=True, kw_only=True):
    """A read with the parameters that every list accepts."""


class TenantCommand(TenantRequest, frozen=True, kw_only=True):
    """A change that is one command of the log, which is proposed with the tenant's actor."""

    idempotent: ClassVar[bool] = True

    @abstractmethod
    def to_command(self, reader: Any, tenant: Tenant) -> Command:
        """Return the command. It must name objects by their IDs, since names in it are resolved in the whole
        cluster."""

    def hashes_password(self) -> bool:
        """Return whether the command has a password for a guest to hash. Such requests have a limit of their own."""
        return False

    def answer(self, reader: Any, tenant: Tenant, value: Any) -> object:
        """Return the body of the response for the result of the command. By default these are the fields that the
        declared response has, too.

        If a request is repeated with its Idempotency-Key after its object is gone, its names are not resolved.
        """
        return self.action.response and msgspec.convert(value, self.action.response)


class TenantAgentRequest(TenantRequest, frozen=True, kw_only=True):
    """A request that a handler ``(call, request)`` of the manifest answers. See ``features.tenant.calls``.

    Set ``idempotent = True`` if the handler proposes one command: the Idempotency-Key is then stored with it.
    """


class TenantStreamingRequest(TenantAgentRequest, frozen=True, kw_only=True):
    """A GET whose handler returns a ``Channel`` for a WebSocket (status 101), or else an asynchronous generator of
    bytes.

    The response ends when the credential is no longer valid, or when a name in the request no longer resolves.
    """

    media_type: ClassVar[str] = "text/plain; charset=utf-8"

    def check_again(self, reader: Any) -> None:
        """Raise a further reason for which the response has to end. It is called about once a second."""


class TenantApi(msgspec.Struct, frozen=True, kw_only=True):
    """What a feature adds to the API of tenants.

    ``resolvers`` are by resource. ``filter_error`` replaces every error before a tenant sees it; one feature has it.
    """

    actions: tuple[type[TenantRequest], ...] = ()
    resolvers: dict[str, TenantResolver] = {}
    filter_error: ErrorFilter | None = None


def tenant_action[R: type[TenantRequest]](
    route: str,
    *,
    role: TenantRole | None,
    summary: str,
    response: Any = None,
    status: int = 200,
    destructive: bool = False,
) -> Callable[[R], R]:
    """Attach route and least role to the request of a tenant. A route without a role needs no sign-in."""
    attach_action = action(
        route,
        permission="",
        summary=summary,
        response=response,
        status=status,
        destructive=destructive,
        public=role is None,
    )

    def attach(kind: R) -> R:
        kind.least_role = role
        return attach_action(kind)

    return attach
