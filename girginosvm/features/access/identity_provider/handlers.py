"""Adds, changes and tests identity providers."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError
from girginosvm.core.system.server_connection import SendError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.identity_provider import queries, records, redirects, requests
from girginosvm.features.access.identity_provider.commands import StoreIdentityProvider
from girginosvm.features.access.identity_provider.protocols import ldap, ldapsearch, oidc_check
from girginosvm.features.access.identity_provider.records import ProviderSettings
from girginosvm.features.access.identity_provider.responses import CheckedProvider, IdentityProvider
from girginosvm.features.access.identity_provider.roles import role_of
from girginosvm.features.access.identity_provider.validation import invalid, with_changes
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user


async def add_provider(context: NodeContext, request: requests.AddIdentityProvider, actor: Actor) -> IdentityProvider:
    """Store a new provider. It is not tested: its redirect URI may have to be registered first."""
    settings, secret = with_changes(ProviderSettings(kind=request.kind), "", _given_fields(request))
    if request.kind == "ldap":
        await ldapsearch.require_program()
    return await _store(context, StoreIdentityProvider(name=request.name, settings=settings, secret=secret))


async def set_provider(context: NodeContext, request: requests.SetIdentityProvider, actor: Actor) -> IdentityProvider:
    """Store a provider with the given settings in place of its own."""
    old = await context.read(lambda reader: records.get_provider(reader, request.provider))
    settings, secret = with_changes(old.settings, context.decrypt(old.sealed_secret), _given_fields(request))
    command = StoreIdentityProvider(id=old.id, revision=old.revision, name=old.name, settings=settings, secret=secret)
    return await _store(context, command)


def _given_fields(request: requests.ProviderFields) -> dict[str, Any]:
    values = {name: getattr(request, name) for name in requests.ProviderFields.__struct_fields__}
    return {name: value for name, value in values.items() if value is not None}


async def _store(context: NodeContext, command: StoreIdentityProvider) -> IdentityProvider:
    provider = (await propose_as_user(command))["provider"]
    return await context.read(lambda reader: queries.describe(reader, records.get_provider(reader, provider)))


async def check_provider(
    context: NodeContext, request: requests.CheckIdentityProvider, actor: Actor
) -> CheckedProvider:
    """Ask the provider from this node. Raises HostError ``provider-failed`` with the reason."""
    provider = await context.read(lambda reader: records.get_provider(reader, request.provider))
    settings, secret = provider.settings, context.decrypt(provider.sealed_secret)
    result = CheckedProvider(name=provider.name, server=settings.server, node=context.node_name)
    if request.user and provider.kind == "oidc":
        raise invalid("user", phrase("this option does not apply to a provider of the kind {kind}", kind=provider.kind))
    try:
        if provider.kind == "ldap":
            return await _check_directory(settings, secret, request.user.strip(), result)
        uris = await context.read(lambda reader: redirects.all_uris(reader, provider.name))
        await oidc_check.check(settings, secret, uris)
        if not uris:
            raise redirects.no_center()
        return msgspec.structs.replace(result, redirect_uris=uris)
    except SendError as error:
        detail = phrase("{subject}: {reason}", subject=context.node_name, reason=error.reason)
        raise HostError("provider-failed", detail, hint="girginosvm explain provider-failed") from None


async def _check_directory(
    settings: ProviderSettings, secret: str, user: str, result: CheckedProvider
) -> CheckedProvider:
    await ldap.check(settings, secret)
    if not user:
        return result
    name = records.without_domain(settings, records.normalize_login(user))
    try:
        found = await ldap.find_user(settings, secret, name)
    except ldap.UnknownUserError as error:
        raise SendError(phrase("{subject}: {reason}", subject=user, reason=error.reason)) from None
    groups = (await ldap.with_groups(settings, secret, found)).groups
    role = role_of(settings, groups)
    return msgspec.structs.replace(
        result,
        dn=found.entry.dn,
        groups=list(groups),
        role=role.value if role else "none",
        uncounted_group=await ldap.uncounted_group(settings, secret, found, groups),
    )


HANDLERS: Final[dict[type, object]] = {
    requests.AddIdentityProvider: add_provider,
    requests.SetIdentityProvider: set_provider,
    requests.CheckIdentityProvider: check_provider,
}
