"""Answers the requests with which tenants add and delete their passkeys, and replace their recovery codes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from girginosvm.core.clock import RandomSource
from girginosvm.core.tenant_actions import TenantAgentRequest
from girginosvm.daemon.passkeys.checker import PasskeyChecker
from girginosvm.daemon.tenants.backend import TenantHandler
from girginosvm.daemon.tenants.call import Call
from girginosvm.features.access.auth.second_factor import recovery_codes
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.passkey.responses import AddedPasskey, PasskeyOptions
from girginosvm.features.access.passkey.service import check_addition
from girginosvm.features.tenants.tenant import passkey_commands as commands
from girginosvm.features.tenants.tenant import passkey_routes as routes
from girginosvm.features.tenants.tenant.responses import TenantRecoveryCodes

# Raises a problem unless the request has all that a sign-in of its user needs.
Confirm = Callable[[Call, routes.ConfirmedRequest], Awaitable[None]]


class TenantPasskeys:
    """A session alone changes nothing here."""

    def __init__(self, checker: PasskeyChecker, confirm: Confirm, random_source: RandomSource) -> None:
        self._checker = checker
        self._confirm = confirm
        self._random_source = random_source

    def handlers(self) -> dict[type[TenantAgentRequest], TenantHandler]:
        """Return the handler of each request that this class answers."""
        return {
            routes.CreateChallenge: lambda _, request: self._checker.request_options(request.origin),
            routes.BeginOwnPasskey: self._begin,
            routes.AddOwnPasskey: self._add,
            routes.RemoveOwnPasskey: self._remove,
            routes.ReplaceOwnCodes: self._replace_codes,
        }

    async def _begin(self, call: Call, request: routes.BeginOwnPasskey) -> PasskeyOptions:
        tenant, host = call.tenant, await self._checker.host_at(request.origin)
        await call.read(lambda reader: check_addition(reader, tenant.user, request.name))
        await self._confirm(call, request)
        customer = await call.read(lambda reader: get_customer(reader, tenant.customer))
        label = f"{tenant.name} ({customer.name})"  # one person may be a user of several customers
        return await self._checker.creation_options(host, tenant.user, label, tenant.credential_id)

    async def _add(self, call: Call, request: routes.AddOwnPasskey) -> AddedPasskey:
        tenant, codes = call.tenant, recovery_codes.new_codes(self._random_source)
        key, is_verified = await self._checker.check_creation(request.attestation, tenant.credential_id)
        command = commands.RecordTenantPasskey(
            customer=tenant.customer,
            user=tenant.user,
            session=tenant.credential_id,
            name=request.name,
            key=key,
            is_verified=is_verified,
            hashes=tuple(map(recovery_codes.digest, codes)),
        )
        stored = await call.propose(command)
        return AddedPasskey(stored["id"], stored["name"], codes if stored["gets_codes"] else ())

    async def _remove(self, call: Call, request: routes.RemoveOwnPasskey) -> None:
        tenant = call.tenant
        await self._confirm(call, request)
        await call.propose(
            commands.RemoveTenantPasskey(
                customer=tenant.customer, user=tenant.user, session=tenant.credential_id, passkey=request.passkey
            )
        )

    async def _replace_codes(self, call: Call, request: routes.ReplaceOwnCodes) -> TenantRecoveryCodes:
        await self._confirm(call, request)
        tenant, codes = call.tenant, recovery_codes.new_codes(self._random_source)
        hashes = tuple(map(recovery_codes.digest, codes))
        await call.propose(commands.RecordTenantCodes(customer=tenant.customer, user=tenant.user, hashes=hashes))
        return TenantRecoveryCodes(codes)
