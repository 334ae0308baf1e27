"""Authenticates requests: by bearer token, or as root on the Unix socket.

Cookies are not used, so a browser never adds credentials by itself. Proxy headers are ignored.
"""

from __future__ import annotations

import os
import socket
import struct
import time
from collections.abc import Callable
from typing import Final

import msgspec
from aiohttp import web

from girginosvm.core.access import Actor, Role, is_allowed, needs_grant
from girginosvm.core.errors import Forbidden, Problem, Unauthenticated, Unavailable
from girginosvm.core.peers import POSTED_PERMISSION
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.backend import Backend, Caller
from girginosvm.http.peer_client import ACTOR_HEADER, decode_actor, peer_certificate

_UCRED: Final = struct.Struct("3i")  # pid, uid, gid: unix(7), SO_PEERCRED
_SAFE_METHODS: Final = ("GET", "HEAD", "OPTIONS")
_MAX_TOKEN_LENGTH: Final = 256


def peer_uid(request: web.Request) -> int | None:
    """Return the user id of the process at the other end of the Unix socket, or None for TCP."""
    connection = request.transport.get_extra_info("socket") if request.transport else None
    if connection is None or connection.family != socket.AF_UNIX:
        return None
    _, uid, _ = _UCRED.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))
    return int(uid)


def client_address(request: web.Request) -> str:
    """Return the client's address as the kernel reports it. X-Forwarded-For is ignored."""
    peer = request.transport.get_extra_info("peername") if request.transport else None
    return str(peer[0]) if isinstance(peer, tuple) else "local"


def bearer_token(request: web.Request) -> str:
    """Return the bearer token, or an empty string. Only the header is read (RFC 6750, 2.1)."""
    scheme, _, token = request.headers.get("Authorization", "").partition(" ")
    return token.strip()[: _MAX_TOKEN_LENGTH + 1] if scheme.lower() == "bearer" else ""


def check_same_origin(request: web.Request) -> None:
    """Raise Forbidden ``cross-origin`` if a page of another site sends a change."""
    if request.method in _SAFE_METHODS:
        return
    origin = request.headers.get("Origin")
    fetch_site = request.headers.get("Sec-Fetch-Site")
    scheme = "https" if request.secure else "http"
    if (origin is not None and origin != f"{scheme}://{request.host}") or fetch_site not in (
        None,
        "same-origin",
        "none",
    ):
        raise Forbidden(
            "cross-origin", phrase("the request comes from a page of another site, which may not change anything here")
        )


async def authenticate(request: web.Request, backend: Backend, *, public: bool, permission: str) -> Caller:
    """Return the caller of an action. Raises Unauthenticated without a valid token, unless the action is public."""
    check_same_origin(request)
    token = bearer_token(request)
    if public:
        return Caller(token=token, address=client_address(request))
    if ACTOR_HEADER in request.headers and (request.method in _SAFE_METHODS or permission == POSTED_PERMISSION):
        await backend.authenticate_peer(peer_certificate(request))
        actor = decode_actor(request.headers[ACTOR_HEADER])
        return Caller(actor=actor, address=actor.address, forwarded=True)
    if not token:
        uid = peer_uid(request)
        if uid is not None and uid in (0, os.geteuid()):
            return Caller(actor=Actor("local", "local", "root", Role.ADMIN, "local"), address="local")
        raise Unauthenticated(
            "sign-in-needed",
            phrase("sign-in required: the request has no token"),
            hint=phrase("create a token as root on a node: girginosvm token create NAME"),
        )
    if len(token) > _MAX_TOKEN_LENGTH:
        raise Unauthenticated("token-invalid", phrase("invalid or expired token"))
    caller = await backend.authenticate(token, client_address(request))
    if caller.must_change_password and not permission.startswith("self."):
        raise Forbidden("password-must-change", phrase("change your one-time password first: POST /v1/auth/password"))
    if caller.must_enable_second_factor and not permission.startswith("self."):
        detail = phrase("your role requires a second factor; set it up first")
        raise Forbidden("second-factor-required", detail, hint="girginosvm user totp enable")
    return _as_viewer(caller, permission) if caller.is_isolated and request.method in _SAFE_METHODS else caller


def _as_viewer(caller: Caller, permission: str) -> Caller:
    """Reduce the caller to the role ``viewer`` on a node that cannot know whether the user still has their role.

    Changes need no such rule, because their permissions are checked again when they are applied.
    """
    if caller.actor is None:
        return caller
    if not is_allowed(Role.VIEWER, permission):
        raise Unavailable(
            "node-cut-off",
            phrase(
                "no contact with a leader for a minute: this node cannot check whether you still have this permission"
            ),
            hint=phrase("connect to another node, or run the command as root on this node"),
            retry_after_s=10,
        )
    if caller.actor.role in (Role.BILLING, Role.NONE):  # a viewer reads more
        return caller
    return msgspec.structs.replace(caller, actor=msgspec.structs.replace(caller.actor, role=Role.VIEWER))


class AccessRecheck:
    """Checks during a long response whether its caller may still receive it.

    The backend is asked every ``interval_s`` seconds, when the token expires, and at once when
    ``count_access_changes()`` returns another number: it counts the changes of users, sessions, tokens and grants. A
    response to another node ends when that node is removed from the cluster. ``vm`` is the VM that the response is
    about, if any.
    """

    def __init__(
        self,
        request: web.Request,
        caller: Caller,
        backend: Backend,
        *,
        permission: str,
        interval_s: float,
        count_access_changes: Callable[[], int],
        vm: str = "",
    ) -> None:
        self._certificate = peer_certificate(request) if caller.forwarded else None
        self._caller = caller
        self._backend = backend
        self._interval_s = interval_s
        self._permission = permission
        self._vm = vm
        self._count_access_changes = count_access_changes
        self._seen_changes: int | None = None  # the caller may have lost the access since it was authenticated
        self._due_at = 0.0
        self._plan_check(caller.expires_in_s)

    @property
    def remaining_s(self) -> float:
        """The seconds until the next check."""
        return max(0.0, self._due_at - time.monotonic())

    def _plan_check(self, expires_in_s: float | None = None) -> None:
        wait_s = self._interval_s if expires_in_s is None else min(self._interval_s, expires_in_s)
        self._due_at = time.monotonic() + wait_s

    async def still_valid(self) -> bool:
        """Return False if the token or the node's certificate is known to be invalid.

        If the backend cannot tell, the response continues.
        """
        changes = self._count_access_changes()
        if changes == self._seen_changes and self.remaining_s:
            return True
        self._plan_check()
        if not (self._caller.token or self._caller.forwarded):
            return True
        try:
            if self._caller.forwarded:
                await self._backend.authenticate_peer(self._certificate)
            else:
                caller = await self._backend.authenticate(self._caller.token, self._caller.address)
                self._plan_check(caller.expires_in_s)
                if caller.must_enable_second_factor or not await self._is_allowed(caller):
                    return False
        except Unauthenticated:
            return False
        except Problem as problem:
            return not (self._caller.forwarded and isinstance(problem, Forbidden))
        self._seen_changes = changes
        return True

    async def _is_allowed(self, caller: Caller) -> bool:
        actor, before = caller.actor, self._caller.actor
        if actor is None or (caller.is_isolated and not is_allowed(Role.VIEWER, self._permission)):
            return False
        if is_allowed(actor.role, self._permission):
            return True
        # A response that began with a role in the whole cluster is not limited to projects.
        began_with_grant = before is not None and needs_grant(before, self._permission)
        return began_with_grant and await self._backend.has_grant(actor, self._permission, self._vm)
