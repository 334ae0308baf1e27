"""Interface between the HTTP layer and the daemon, for the requests of tenants."""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol

from girginosvm.core.errors import Problem
from girginosvm.core.tenant_actions import TenantRequest, TenantStreamingRequest
from girginosvm.core.tenants import CredentialKind, Tenant


class Credential(NamedTuple):
    """The secret of a session, from the cookie, or of an API token. It is never logged."""

    kind: CredentialKind
    secret: str


class TenantResult(NamedTuple):
    """The result of a tenant's request. ``value`` None is an empty body.

    ``session`` is the secret of a session that has begun, or empty if the session has ended. None: there is no change.
    """

    value: Any = None
    replayed: bool = False
    session: str | None = None


class TenantBackend(Protocol):
    """What the routes of tenants need from the daemon. Methods raise Problem for errors."""

    async def authenticate(self, credential: Credential, *, is_use: bool = True) -> Tenant:
        """Return the owner of a credential. Raises Unauthenticated ``token-invalid``, whatever is wrong with it.

        ``is_use``: the request keeps a session from being idle.
        """
        ...

    def authorize(self, kind: type[TenantRequest], tenant: Tenant) -> None:
        """Raise Forbidden unless the tenant may send such a request."""
        ...

    def count_change(self, tenant: Tenant, body_bytes: int) -> None:
        """Count a change before its body is parsed. Raises Unavailable above a limit."""
        ...

    async def check_stream(self, resolved: TenantStreamingRequest, tenant: Tenant) -> None:
        """Raise the reason for which a stream that is open has to end."""
        ...

    async def resolve[R: TenantRequest](self, request: R, tenant: Tenant) -> R:
        """Return the request with IDs in place of names. Raises NotFound if the tenant's customer lacks an object."""
        ...

    async def handle(self, request: TenantRequest, tenant: Tenant, *, idempotency_key: str) -> TenantResult:
        """Answer a request, after checking it as ``authorize`` and ``resolve`` do."""
        ...

    def filter_error(self, problem: Problem) -> Problem:
        """Return what a tenant may know of an error."""
        ...
