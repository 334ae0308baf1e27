"""The preflight checks of centers and of their certificate."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.system import public_certificate
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.acme_commands import (
    LETS_ENCRYPT,
    AccountCommand,
    AcmeRequest,
    OrderCertificate,
    StoreAcmeAccount,
)
from girginosvm.features.access.center.certificate_commands import SetCertificate, StoreCertificate, check_names
from girginosvm.features.access.center.commands import DemoteCenter, PromoteCenter
from girginosvm.features.cluster.membership.handlers import default_to_this_node
from girginosvm.features.shared.context import NodeContext


async def read_certificate(context: NodeContext, command: SetCertificate, _: Actor) -> Command:
    """Read the certificate and the key that a user has given, and return the command that stores them."""
    certificate = await asyncio.to_thread(
        public_certificate.read_certificate, command.cert, command.key, now_ms=context.clock.wall_ms()
    )
    await context.read(lambda reader: check_names(reader, certificate.names))
    return StoreCertificate(source="file", **msgspec.structs.asdict(certificate))


async def order_certificate(context: NodeContext, command: OrderCertificate, _: Actor) -> Command:
    """Return the command that stores the account for the certificate of the centers."""
    await context.read(certificates.require_dns_names)
    return await open_account(context, command, "center", StoreAcmeAccount)


async def open_account(
    context: NodeContext, command: AcmeRequest, holder: certificates.Holder, store: type[AccountCommand]
) -> Command:
    """Ask the CA for its terms, and return the command of the kind ``store`` that stores the account.

    An account that exists is used again: CAs limit the number of new ones. Its terms were accepted before.
    """
    from girginosvm.features.access.center.acme_client import AcmeClient, create_key  # its libraries take 10 MB

    account = await context.read(lambda reader: certificates.get_account(reader, holder))
    directory = command.directory or (account.directory if account else LETS_ENCRYPT)
    email = command.email or (account.email if account and account.directory == directory else "")
    is_same = account is not None and (account.directory, account.email) == (directory, email)
    if account is not None and is_same and not command.eab_kid:
        return store(email=email, directory=directory, key=context.decrypt(account.sealed_key))
    key = create_key()
    client = await asyncio.to_thread(AcmeClient, directory, key, email)
    terms = await asyncio.to_thread(client.terms_of_service)
    if terms and not command.agree_tos:
        detail = phrase("the CA requires that you accept its terms of service: {terms}", terms=terms)
        raise SafetyCheckFailed("acme-terms", detail, hint="--agree-tos")
    await asyncio.to_thread(client.create_account, command.eab_kid, command.eab_hmac_key)
    return store(email=email, directory=directory, key=key)


HANDLERS: Final[dict[Any, Any]] = {
    PromoteCenter: default_to_this_node,
    DemoteCenter: default_to_this_node,
    SetCertificate: read_certificate,
    OrderCertificate: order_certificate,
}
