"""REST answers of the portal feature."""

from __future__ import annotations

import msgspec

from girginosvm.features.access.portal import service
from girginosvm.state.tx import Tx


class PortalChanged(msgspec.Struct, frozen=True, kw_only=True):
    """The portal after a change. ``warning``: what may be wrong with its settings."""

    enabled: bool
    public_url: str
    warning: str


def describe_change(tx: Tx) -> PortalChanged:
    """Return the answer to a command that has changed the portal."""
    url, warnings = service.public_url(tx), (service.WARNINGS[code] for code in service.list_warnings(tx))
    return PortalChanged(enabled=bool(url), public_url=url, warning="; ".join(warnings))


class PortalCenter(msgspec.Struct, frozen=True, kw_only=True):
    """The portal on one center. ``state``: serving, starting, failed, stopping.

    ``fingerprint`` is the SHA-256 of the certificate that it serves.
    """

    node: str
    name: str
    state: str
    bind: str
    fingerprint: str
    problem: str


class PortalWarning(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is wrong with the settings. ``code``: no-center, shared-name, other-name, self-signed,
    old-passkeys."""

    code: str
    detail: str


class PortalAcme(msgspec.Struct, frozen=True, kw_only=True):
    """The orders of the portal's certificate. ``next_order`` is empty during an order, and while the portal has no DNS
    name. ``problem`` says why the last order has failed."""

    directory: str
    email: str
    is_ordering: bool
    next_order: str
    problem: str
    problem_code: str


class PortalStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of the tenant portal, and whether each center serves it.

    ``certificate``: ``self-signed``, ``file`` or ``acme``; the fields after it describe one that is not self-signed.
    ``acme`` is null unless the cluster orders the certificate.
    """

    enabled: bool
    public_url: str
    name: str
    colour: str
    support: str
    has_logo: bool
    trusted_proxies: list[str]
    strict_contracts: bool = False
    certificate: str
    certificate_names: list[str]
    issuer: str
    valid_until: str
    acme: PortalAcme | None
    centers: list[PortalCenter]
    warnings: list[PortalWarning]
    applied_index: int
