"""These commands set the certificate of the tenant portal from files, order it by ACME, and remove it.

The node that gets the request reads the files; the log has the sorted chain and the encrypted key.
"""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import acme_commands
from girginosvm.features.access.center import certificates as center_certificates
from girginosvm.features.access.center.responses import StoredCertificate
from girginosvm.features.access.center.service import host_of
from girginosvm.features.access.portal import acme, service
from girginosvm.features.access.portal.responses import PortalChanged, describe_change
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.tx import Tx

_MAX_PEM_CHARS: Final = 100_000


@action(
    "POST /v1/portal/certificate",
    cli="portal certificate set",
    permission="portal.change",
    summary="Use a certificate from files for the tenant portal",
    audit="set the certificate of the tenant portal",
    response=StoredCertificate,
    levels=(3,),
    examples=("girginosvm portal certificate set --cert fullchain.pem --key privkey.pem",),
)
class SetPortalCertificate(Command, frozen=True, kw_only=True):
    """The portal uses it on all centers for new connections. Automatic renewal by ACME ends, so set a new certificate
    before this one expires.
    """

    cert: Annotated[
        str,
        field("Certificate and its chain, PEM, in any order.", min_length=1, max_length=_MAX_PEM_CHARS, file="cert"),
    ]
    key: Annotated[
        str,
        field(
            "Private key, PEM. Not needed if the certificate's file has it too.",
            max_length=_MAX_PEM_CHARS,
            secret="seal",
            file="key",
        ),
    ] = ""

    def apply(self, tx: Tx) -> StoredCertificate:
        raise Conflict("not-looked-up", phrase("the certificate was not read before the command was proposed"))


@action(
    "POST /v1/portal/certificate/store",
    permission="portal.report",
    summary="Store the certificate of the tenant portal",
    audit="store the certificate of the tenant portal",
    response=StoredCertificate,
    levels=(3, 4),
)
class StorePortalCertificate(Command, frozen=True, kw_only=True):
    """Sent by the node that has read the certificate."""

    chain: Annotated[str, field("The certificate and its chain, PEM, in order.", max_length=_MAX_PEM_CHARS)]
    key: Annotated[str, field("The private key, PEM. It is stored encrypted.", max_length=20_000, secret="seal")]
    names: Annotated[tuple[str, ...], field("DNS names and IP addresses.", min_length=1, max_length=1000)]
    issuer: Annotated[str, field("Name of the CA.", max_length=200)]
    fingerprint: Annotated[str, field("SHA-256 fingerprint, hexadecimal.", max_length=64)]
    valid_from_ms: Annotated[int, field("Beginning of its validity, in ms UTC.", ge=0)]
    valid_until_ms: Annotated[int, field("End of its validity, in ms UTC.", ge=0)]
    warning: Annotated[str, field("What may be wrong with it.", max_length=500)] = ""
    order: Annotated[int, field("Number of the order by ACME; 0: it is from a file.", ge=0, since=2)] = 0

    def apply(self, tx: Tx) -> StoredCertificate:
        names, host = ", ".join(self.names[:5]), host_of(service.public_url(tx))
        if host and not center_certificates.covers(self.names, host):
            detail = phrase("the certificate is for {names}, but users open {hosts}", names=names, hosts=host)
            hint = "girginosvm portal enable --public-url URL"
            raise Invalid("certificate-unsuitable", detail, hint=hint, errors=(field_error("/cert", detail),))
        if self.order:
            acme_commands.end_order(tx, self.order, "portal")
        else:
            _cancel_orders(tx)
        tx.execute("DELETE FROM portal_certificate WHERE one = ?", (1,))
        tx.insert(
            "portal_certificate",
            one=1,
            chain=self.chain,
            sealed_key=self.key,
            names=" ".join(self.names),
            issuer=self.issuer,
            fingerprint=self.fingerprint,
            valid_from_ms=self.valid_from_ms,
            valid_until_ms=self.valid_until_ms,
        )
        until = rfc3339(self.valid_until_ms)
        text = event_text("portal.certificate.set", names=names, issuer=self.issuer, until=until[:10])
        tx.event("portal.certificate.set", "portal", "", text, fingerprint=self.fingerprint)
        warning = "; ".join(filter(None, (self.warning, describe_change(tx).warning)))
        return StoredCertificate(names=list(self.names), issuer=self.issuer, valid_until=until, warning=warning)


@action(
    "POST /v1/portal/certificate/acme",
    cli="portal certificate acme",
    permission="portal.change",
    summary="Order a certificate for the tenant portal by ACME, and renew it in time",
    audit="order a certificate for the tenant portal",
    response=dict[str, str],
    status=202,
    levels=(4,),
    examples=("girginosvm portal certificate set --acme --email ops@example.net --agree-tos",),
)
class OrderPortalCertificate(acme_commands.AcmeRequest, frozen=True, kw_only=True):
    """The certificate is for the name in the portal's public URL. The CA opens http://NAME on port 80 to verify it, so
    that port has to be open from outside; the centers answer there only during an order. Without options, the last
    order is repeated."""


@action(
    "POST /v1/portal/certificate/acme/account",
    permission="portal.report",
    summary="Store the account for the tenant portal's orders by ACME",
    audit="order a certificate of {directory} for the tenant portal",
    response=dict[str, str],
    status=202,
    levels=(4,),
)
class StorePortalAcmeAccount(acme_commands.AccountCommand, frozen=True, kw_only=True):
    """Sent by the node that got the request. The leader then orders the certificate at once."""

    def apply(self, tx: Tx) -> dict[str, str]:
        return self.store(tx, "portal", acme.require_dns_names(tx))


@action(
    "DELETE /v1/portal/certificate",
    cli="portal certificate rm",
    permission="portal.change",
    summary="Use a self-signed certificate for the tenant portal again",
    audit="remove the certificate of the tenant portal",
    response=PortalChanged,
    levels=(3,),
    destructive=True,
    preview_path="/v1/portal",
    examples=("girginosvm portal certificate delete",),
)
class RemovePortalCertificate(Command, frozen=True, kw_only=True):
    """The private key is deleted on all nodes, no further certificate is ordered, and the browsers of customers warn
    about the portal."""

    def apply(self, tx: Tx) -> PortalChanged:
        was_ordering = _cancel_orders(tx)
        if tx.execute("DELETE FROM portal_certificate WHERE one = ?", (1,)) or was_ordering:
            tx.event("portal.certificate.removed", "portal", "", event_text("portal.certificate.removed"))
        return describe_change(tx)


def _cancel_orders(tx: Tx) -> bool:
    return acme.get_account(tx) is not None and acme_commands.cancel_orders(tx, "portal")
