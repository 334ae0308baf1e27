"""Makes the hashes and secrets for the requests about a customer's users, and proposes the commands with them."""

from __future__ import annotations

import asyncio
import secrets
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import passwords
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.portal.service import public_url
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.tenants.tenant import (
    password_hashes,
    queries,
    records,
    requests,
    routes,
    session_routes,
    session_use,
)
from girginosvm.features.tenants.tenant.calls import TenantCall
from girginosvm.features.tenants.tenant.responses import (
    InvitedTenant,
    NewTenantToken,
    SignInLink,
    TenantSession,
    TenantSessions,
)
from girginosvm.features.tenants.tenant.service import LINK_DURATION_MS
from girginosvm.features.tenants.tenant.session_commands import RecordTenantToken
from girginosvm.features.tenants.tenant.user_commands import RecordSignInLink, RecordTenant, RecordTenantChange
from girginosvm.state.reader import Reader

# One hash at a time, since each takes 64 MiB and a billing system may add many users at once.
_HASHING_THREAD: Final = ThreadPoolExecutor(1, thread_name_prefix="tenant-password")


class _NewLink(NamedTuple):
    url: str = ""
    secret_hash: str = ""


def new_secret(prefix: str = "") -> str:
    """Return the secret of a session, token or link, with 256 random bits."""
    return prefix + secrets.token_urlsafe(32)


async def _new_link(context: NodeContext, kind: records.LinkKind) -> _NewLink:
    """The secret is in the fragment, which browsers send to no server, not even as ``Referer``."""
    portal = await context.read(public_url)
    if not portal:
        raise Conflict(
            "portal-needed",
            phrase("cannot create a link: the tenant portal is not enabled"),
            hint="girginosvm portal enable --public-url URL",
        )
    secret = new_secret()
    return _NewLink(f"{portal.rstrip('/')}/#/{kind}/{secret}", digest(secret))


def _check_recorded(reader: Reader, table: str, secret_hash: str) -> None:
    """A request that is repeated with its Idempotency-Key gets the first result, which has another secret."""
    if secret_hash and reader.one(f"SELECT 1 FROM {table} WHERE secret_hash = ?", (secret_hash,)) is None:
        detail = phrase("the first request with this Idempotency-Key has succeeded; its secret is shown only once")
        raise Conflict("secret-shown-once", detail)


async def _hash(context: NodeContext, password: str, email: str) -> str:
    if not password:
        return ""
    passwords.check(password, email)
    namesakes = await context.read(lambda reader: records.users_with_password(reader, lowercase_email(email)))
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(_HASHING_THREAD, password_hashes.hash_password, password, namesakes)


async def _describe(context: NodeContext, customer: str, user: str, link: _NewLink) -> InvitedTenant:
    def describe(reader: Reader) -> InvitedTenant:
        _check_recorded(reader, "tenant_link", link.secret_hash)
        fields = msgspec.structs.asdict(queries.describe_user(reader, customer, user))
        return InvitedTenant(**fields, invitation_url=link.url)

    return await context.read(describe)


async def _add(context: NodeContext, request: requests.AddTenant, _: Actor) -> InvitedTenant:
    link = _NewLink() if request.password else await _new_link(context, "invitation")
    command = RecordTenant(
        customer=request.customer,
        email=request.email,
        role=request.role,
        password_hash=await _hash(context, request.password, request.email),
        invitation_hash=link.secret_hash,
    )
    return await _describe(context, request.customer, (await propose_as_user(command))["user"], link)


async def _change(context: NodeContext, request: requests.ChangeTenant, _: Actor) -> InvitedTenant:
    user = await context.read(lambda reader: records.get_user(reader, request.customer, request.user))
    link = await _new_link(context, "invitation") if request.invite else _NewLink()
    command = RecordTenantChange(
        customer=user.customer,
        user=user.id,
        role=request.role,
        password_hash=await _hash(context, request.password, user.email),
        invitation_hash=link.secret_hash,
        reset_second_factor=request.reset_second_factor,
        locked=request.locked,
    )
    await propose_as_user(command)
    return await _describe(context, user.customer, user.id, link)


async def _create_sign_in_link(context: NodeContext, request: requests.CreateSignInLink, _: Actor) -> SignInLink:
    link = await _new_link(context, "sign-in")
    recorded = await propose_as_user(
        RecordSignInLink(customer=request.customer, secret_hash=link.secret_hash, user=request.user, vm=request.vm)
    )
    await context.read(lambda reader: _check_recorded(reader, "tenant_link", link.secret_hash))
    return SignInLink(url=link.url, email=recorded["email"], valid_s=LINK_DURATION_MS["sign-in"] // 1000)


async def _add_own_user(call: TenantCall, request: routes.AddOwnUser) -> InvitedTenant:
    customer, link = call.tenant.customer, await _new_link(call.context, "invitation")
    command = RecordTenant(customer=customer, email=request.email, role=request.role, invitation_hash=link.secret_hash)
    return await _describe(call.context, customer, (await call.propose(command))["user"], link)


async def _invite_own_user(call: TenantCall, request: routes.InviteOwnUser) -> InvitedTenant:
    if request.user == call.tenant.user:  # or else a stolen session could replace the password without knowing it
        raise Conflict("invitation-own", phrase("you cannot invite yourself; change your password instead"))
    customer, link = call.tenant.customer, await _new_link(call.context, "invitation")
    await call.propose(RecordTenantChange(customer=customer, user=request.user, invitation_hash=link.secret_hash))
    return await _describe(call.context, customer, request.user, link)


async def _create_own_token(call: TenantCall, request: routes.CreateOwnToken) -> NewTenantToken:
    tenant, secret = call.tenant, new_secret("tnt-")
    command = RecordTenantToken(
        customer=tenant.customer,
        user=tenant.user,
        name=request.name,
        role=request.role or tenant.role.value,
        secret_hash=digest(secret),
        days=request.days,
    )
    recorded = await call.propose(command)

    def describe(reader: Reader) -> NewTenantToken:
        _check_recorded(reader, "tenant_token", command.secret_hash)
        token = next(each for each in queries.list_tokens(reader, tenant.user) if each.id == recorded["token"])
        return NewTenantToken(**msgspec.structs.asdict(token), token=secret)

    return await call.read(describe)


async def _list_own_sessions(call: TenantCall, _: session_routes.ListOwnSessions) -> TenantSessions:
    def load(reader: Reader) -> list[session_use.Session]:
        return session_use.open_sessions(reader, call.tenant.user, call.context.log_clock.now_ms(reader.log_time_ms))

    return TenantSessions(
        [
            TenantSession(
                id=session.id,
                current=session.id == call.tenant.credential_id,
                address=session.address,
                created_at=rfc3339(session.created_at_ms),
                last_used_at=rfc3339(session.used_at_ms),
                expires_at=rfc3339(session.expires_at_ms),
            )
            for session in await call.read(load)
        ]
    )


HANDLERS: Final = {
    requests.AddTenant: _add,
    requests.ChangeTenant: _change,
    requests.CreateSignInLink: _create_sign_in_link,
    routes.AddOwnUser: _add_own_user,
    routes.InviteOwnUser: _invite_own_user,
    routes.CreateOwnToken: _create_own_token,
    session_routes.ListOwnSessions: _list_own_sessions,
}
