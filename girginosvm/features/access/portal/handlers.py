"""The preflight checks of the tenant portal's certificate."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.system import public_certificate
from girginosvm.features.access.center.handlers import open_account
from girginosvm.features.access.portal import acme
from girginosvm.features.access.portal.certificate_commands import (
    OrderPortalCertificate,
    SetPortalCertificate,
    StorePortalAcmeAccount,
    StorePortalCertificate,
)
from girginosvm.features.shared.context import NodeContext


async def read_portal_certificate(context: NodeContext, command: SetPortalCertificate, _: Actor) -> Command:
    """Read the certificate and the key of the tenant portal, and return the command that stores them."""
    certificate = await asyncio.to_thread(
        public_certificate.read_certificate, command.cert, command.key, now_ms=context.clock.wall_ms()
    )
    return StorePortalCertificate(**msgspec.structs.asdict(certificate))


async def order_portal_certificate(context: NodeContext, command: OrderPortalCertificate, _: Actor) -> Command:
    """Return the command that stores the account for the certificate of the tenant portal."""
    await context.read(acme.require_dns_names)
    return await open_account(context, command, "portal", StorePortalAcmeAccount)


HANDLERS: Final[dict[Any, Any]] = {
    SetPortalCertificate: read_portal_certificate,
    OrderPortalCertificate: order_portal_certificate,
}
