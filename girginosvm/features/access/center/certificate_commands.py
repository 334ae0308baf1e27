"""Commands for the certificate of the centers: set it from files, and remove it.

It belongs to the cluster, so every center serves it. The node that gets the request reads the files; in the log are the
sorted chain, the encrypted key, and what the nodes need to know about them.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import acme_commands, certificates
from girginosvm.features.access.center.responses import StoredCertificate
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

_MAX_PEM_CHARS: Final = 100_000


@action(
    "POST /v1/center/certificate",
    cli="center certificate set",
    permission="center.certificate",
    summary="Use a certificate from files for the centers",
    audit="set the certificate of the centers",
    response=StoredCertificate,
    levels=(2,),
    examples=("girginosvm cluster certificate set --cert fullchain.pem --key privkey.pem",),
)
class SetCertificate(Command, frozen=True, kw_only=True):
    """Browsers and programs then trust the centers without importing the cluster's CA. All centers get the certificate,
    which replaces the previous one. It is not renewed automatically, so set a new certificate before it expires.
    """

    cert: Annotated[
        str,
        field(
            "Certificate and its chain, PEM, in any order.",
            min_length=1,
            max_length=_MAX_PEM_CHARS,
            file="cert",
        ),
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
    "POST /v1/center/certificate/store",
    permission="center.report",
    summary="Store the certificate of the centers",
    audit="store the certificate of the centers",
    response=StoredCertificate,
    levels=(2,),
)
class StoreCertificate(Command, frozen=True, kw_only=True):
    """Sent by the node that has read the certificate."""

    source: Annotated[Literal["file", "acme"], field("Where it comes from.")]
    chain: Annotated[str, field("The certificate and its chain, PEM, in order.", max_length=_MAX_PEM_CHARS)]
    key: Annotated[str, field("The private key, PEM. It is stored encrypted.", max_length=20_000, secret="seal")]
    names: Annotated[tuple[str, ...], field("DNS names and IP addresses.", min_length=1, max_length=1000)]
    issuer: Annotated[str, field("Name of the CA.", max_length=200)]
    fingerprint: Annotated[str, field("SHA-256 fingerprint, hexadecimal.", max_length=64)]
    valid_from_ms: Annotated[int, field("Beginning of its validity, in ms UTC.", ge=0)]
    valid_until_ms: Annotated[int, field("End of its validity, in ms UTC.", ge=0)]
    warning: Annotated[str, field("What may be wrong with it.", max_length=500)] = ""
    order: Annotated[int, field("Number of the order by ACME.", ge=0)] = 0

    def apply(self, tx: Tx) -> StoredCertificate:
        missing = check_names(tx, self.names)
        if self.source == "acme":
            acme_commands.end_order(tx, self.order)
        else:
            acme_commands.cancel_orders(tx)
        tx.execute("DELETE FROM center_certificate WHERE one = ?", (1,))
        tx.insert(
            "center_certificate",
            one=1,
            created_index=tx.index,
            source=self.source,
            chain=self.chain,
            sealed_key=self.key,
            names=" ".join(self.names),
            issuer=self.issuer,
            fingerprint=self.fingerprint,
            valid_from_ms=self.valid_from_ms,
            valid_until_ms=self.valid_until_ms,
            warning=self.warning,
            reminded=0,
            at_ms=tx.log_time_ms,
        )
        names, until = ", ".join(self.names[:5]), rfc3339(self.valid_until_ms)[:10]
        tx.event(
            "center.certificate.set",
            "center",
            "",
            event_text("center.certificate.set", names=names, issuer=self.issuer, until=until),
            fingerprint=self.fingerprint,
        )
        return StoredCertificate(
            names=list(self.names),
            issuer=self.issuer,
            valid_until=rfc3339(self.valid_until_ms),
            warning="; ".join(filter(None, (self.warning, certificates.describe_uncovered(missing)))),
        )


def check_names(reader: Reader | Tx, names: tuple[str, ...]) -> list[str]:
    """Return the public hosts of centers that a certificate with these names does not cover.

    Raises Invalid ``certificate-unsuitable`` if it covers none of them.
    """
    hosts = certificates.public_hosts(reader)
    missing = certificates.uncovered_hosts(hosts, names)
    if hosts and len(missing) == len(hosts):
        detail = phrase(
            "the certificate is for {names}, but users open {hosts}",
            names=", ".join(names[:5]),
            hosts=", ".join(hosts[:5]),
        )
        hint = phrase("to change the public URL: girginosvm cluster center promote NODE --public-url URL")
        raise Invalid("certificate-unsuitable", detail, hint=hint, errors=(field_error("/cert", detail),))
    return missing


@action(
    "DELETE /v1/center/certificate",
    cli="center certificate rm",
    permission="center.certificate",
    summary="Stop using a certificate of another CA for the centers",
    audit="remove the certificate of the centers",
    response=dict[str, bool],
    levels=(2,),
    destructive=True,
    preview_path="/v1/center/certificate",
    examples=("girginosvm cluster certificate delete",),
)
class RemoveCertificate(Command, frozen=True, kw_only=True):
    """The centers then use certificates of the cluster's CA again, which browsers do not trust unless users import that
    CA. The private key is deleted on all nodes, and no further certificate is ordered."""

    def apply(self, tx: Tx) -> dict[str, bool]:
        had_certificate = bool(tx.execute("DELETE FROM center_certificate WHERE one = ?", (1,)))
        if not acme_commands.cancel_orders(tx) and not had_certificate:
            raise NotFound(
                "center-certificate-missing", phrase("the centers already use certificates of the cluster's CA")
            )
        tx.event("center.certificate.removed", "center", "", event_text("center.certificate.removed"))
        return {"removed": True}


@action(
    "POST /v1/center/certificate/reminder",
    permission="center.report",
    summary="Record that the certificate of the centers expires soon",
    audit="remind of the certificate of the centers",
    response=dict[str, bool],
    levels=(2,),
)
class RemindOfCertificate(Command, frozen=True, kw_only=True):
    """Sent by the leader, once for each certificate."""

    certificate: Annotated[int, field("Log index of the certificate.", ge=1)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        stored = certificates.get_certificate(tx)
        if stored is None or stored.created_index != self.certificate or stored.reminded:
            return {"reminded": False}
        tx.execute("UPDATE center_certificate SET reminded = 1")
        until = rfc3339(stored.valid_until_ms)[:10]
        text = event_text("center.certificate.expires", names=", ".join(stored.names[:5]), until=until)
        tx.event("center.certificate.expires", "center", "", text)
        return {"reminded": True}
