"""The preflight check of the tenant portal's certificate."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.system import public_certificate
from girginosvm.features.access.portal.certificate_commands import SetPortalCertificate, StorePortalCertificate
from girginosvm.features.shared.context import NodeContext


async def read_portal_certificate(context: NodeContext, command: SetPortalCertificate, _: Actor) -> Command:
    """Read the certificate and the key of the tenant portal, and return the command that stores them."""
    certificate = await asyncio.to_thread(
        public_certificate.read_certificate, command.cert, command.key, now_ms=context.clock.wall_ms()
    )
    return StorePortalCertificate(**msgspec.structs.asdict(certificate))


HANDLERS: Final[dict[Any, Any]] = {SetPortalCertificate: read_portal_certificate}
