"""Reads who sends a request to the portal: the cookie of a session or an API token, and the address."""

from __future__ import annotations

import ipaddress
from typing import Final

import msgspec
from aiohttp import web

from girginosvm.core.errors import Forbidden, Unauthenticated
from girginosvm.core.tenants import ANONYMOUS, Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.credentials import bearer_token
from girginosvm.http.tenants.backend import Credential, TenantBackend

# Browsers accept a cookie with this prefix only from the host itself, over TLS (RFC 6265bis, 4.1.3.2).
COOKIE: Final = "__Host-girginosvm-portal"
# A page of another origin cannot send this header without a preflight request, which is never granted.
CSRF_HEADER: Final = "X-Requested-With"
# With this value, a page says that it refreshes itself while nobody uses it.
_UNATTENDED: Final = "unattended"
# The portal process sets it to the address of its client. Nobody else can open the socket.
ADDRESS_HEADER: Final = "X-Forwarded-For"
# It tells the portal process whose request it has passed on, so that it can limit each customer by itself.
CUSTOMER_HEADER: Final = "Girginosvm-Customer"
_CUSTOMER: Final = web.RequestKey("customer", str)


def address_of(request: web.Request) -> str:
    """Return the address of the portal's client, or ``unknown``."""
    try:
        return str(ipaddress.ip_address(request.headers.get(ADDRESS_HEADER, "").partition("%")[0]))
    except ValueError:
        return "unknown"


def credential_of(request: web.Request) -> Credential:
    """Return the API token, or else the session. Raises Unauthenticated ``sign-in-needed`` if there is neither."""
    if token := bearer_token(request):
        return Credential("token", token)
    if session := request.cookies.get(COOKIE):
        return Credential("session", session)
    raise Unauthenticated("sign-in-needed", phrase("sign in, or send an API token"))


async def identify(request: web.Request, backend: TenantBackend, *, is_public: bool, acts: bool) -> Tenant:
    """Return the sender of a request. ``acts``: the request changes something, or opens a WebSocket."""
    if acts:
        _check_same_origin(request)
    tenant = ANONYMOUS
    if not is_public:
        credential = credential_of(request)
        tenant = await backend.authenticate(credential, is_use=request.headers.get(CSRF_HEADER) != _UNATTENDED)
        request[_CUSTOMER] = tenant.customer
        # Browsers cannot add a header to a WebSocket, but they always name its origin.
        if acts and credential.kind == "session" and request.method != "GET" and CSRF_HEADER not in request.headers:
            raise Forbidden("cross-origin", phrase("a change with a session needs the header {name}", name=CSRF_HEADER))
    return msgspec.structs.replace(tenant, address=address_of(request))


def _check_same_origin(request: web.Request) -> None:
    """The panel on another port of the same host counts as another origin, although it gets the cookie."""
    own_origin = f"https://{request.host}"
    is_own = request.headers.get("Origin", own_origin) == own_origin
    if not is_own or request.headers.get("Sec-Fetch-Site", "none") not in ("same-origin", "none"):
        raise Forbidden(
            "cross-origin", phrase("the request comes from a page of another site, which may not change anything here")
        )


def set_session(response: web.Response, secret: str) -> None:
    """Store the secret of a session in the browser until that is closed. An empty secret deletes the cookie."""
    response.set_cookie(
        COOKIE, secret, max_age=None if secret else 0, path="/", secure=True, httponly=True, samesite="Strict"
    )


async def add_customer_header(request: web.Request, response: web.StreamResponse) -> None:
    """Name the customer in the response to an authenticated request. The portal process removes the header."""
    if _CUSTOMER in request:
        response.headers[CUSTOMER_HEADER] = request[_CUSTOMER]
