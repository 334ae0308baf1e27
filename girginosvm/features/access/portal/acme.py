"""Decides for which name, and when, the certificate of the tenant portal is ordered by ACME."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.certificates import AcmeAccount, CenterCertificate, OrderPlan
from girginosvm.features.access.center.service import host_of
from girginosvm.features.access.portal import service
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def get_account(reader: Reader | Tx) -> AcmeAccount | None:
    """Return the account for the portal's orders; None if the cluster orders no certificate for it."""
    return certificates.get_account(reader, "portal")


def dns_names(reader: Reader | Tx) -> list[str]:
    """Return the DNS name in the portal's URL. A disabled portal has none, and neither has one at an IP address."""
    host = host_of(service.public_url(reader))
    return [host] if host and not certificates.is_address(host) else []


def require_dns_names(reader: Reader | Tx) -> list[str]:
    """Return the DNS name of the portal. Raises Conflict ``portal-name-missing`` if it has none."""
    if names := dns_names(reader):
        return names
    raise Conflict(
        "portal-name-missing",
        phrase("the tenant portal has no public URL with a DNS name, for which a CA could issue a certificate"),
        hint="girginosvm portal enable --public-url https://portal.example.net:1998",
    )


def ordered_certificate(reader: Reader) -> CenterCertificate | None:
    """Return the portal's certificate, in the form of the centers' one, if the cluster has ordered it."""
    account, stored = get_account(reader), service.get_certificate(reader)
    if account is None or stored is None or not account.certificate_index:
        return None
    return CenterCertificate(
        created_index=account.certificate_index,
        source="acme",
        chain=stored.chain,
        sealed_key=stored.sealed_key,
        names=tuple(stored.names.split()),
        issuer=stored.issuer,
        fingerprint=stored.fingerprint,
        valid_from_ms=stored.valid_from_ms,
        valid_until_ms=stored.valid_until_ms,
        warning="",
        reminded=0,
        at_ms=account.at_ms,
    )


def get_order_plan(reader: Reader) -> OrderPlan | None:
    """Return the plan for the portal's orders; None if it has no account, or no DNS name."""
    return certificates.plan_orders(reader, "portal", dns_names(reader), ordered_certificate(reader))
