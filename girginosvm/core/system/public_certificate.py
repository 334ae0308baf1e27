"""Reads the certificate that users bring for the centers or the portal, and makes the TLS context that serves it.

The files come as people have them: the chain in any order, with or without its root, key and certificates in one file,
with the line ends of any editor, in PEM or in what ``pem.to_pem`` reads.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing import pem
from girginosvm.core.system import linux_calls
from girginosvm.core.system.host_ca import host_ca_bundle
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

_PEM_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_MAX_CHAIN: Final = 10


class PublicCertificate(msgspec.Struct, frozen=True, kw_only=True):
    """A certificate with its chain, from the server's to the last one before the root, and its key. All PEM."""

    chain: str
    key: str
    names: tuple[str, ...]  # DNS names and IP addresses
    issuer: str
    fingerprint: str  # SHA-256, hexadecimal
    valid_from_ms: int
    valid_until_ms: int
    warning: str = ""  # what may be wrong with it


def read_certificate(certificates: str, key: str, *, now_ms: int = 0) -> PublicCertificate:
    """Return the certificate in these texts, with its chain in order. Without ``key``, the first text has both.

    It has to be valid at ``now_ms``. 0 is for one that was issued a moment ago, perhaps by a CA with another clock.

    Raises Invalid: ``certificate-key`` if the key does not fit, ``certificate-unsuitable`` if browsers would reject the
    certificate. No error contains a part of the texts, because one of them is a secret.
    """
    certificate_blocks, key_blocks = _split_blocks(certificates, _unsuitable), _split_blocks(key, _key_error)
    if _count(certificate_blocks, "KEY") and _count(key_blocks, "CERTIFICATE") and not _count(key_blocks, "KEY"):
        raise _key_error(
            phrase("the files are swapped: the certificate file has the key, and the key file has the certificate")
        )
    found = _load_certificates([*certificate_blocks, *key_blocks])
    private_key = _load_key(key_blocks if _count(key_blocks, "KEY") else certificate_blocks)
    leaf = next((candidate for candidate in found if _public_bytes(candidate) == _public_bytes(private_key)), None)
    if leaf is None:
        raise _key_error(phrase("the key does not belong to the certificate for {found}", found=_describe(found[0])))
    chain, warning = _order_chain(leaf, found)
    if now_ms:
        _check_validity(leaf, datetime.fromtimestamp(now_ms / 1000, UTC))
    names = _check_usable(leaf)
    result = PublicCertificate(
        chain="".join(_pem(certificate) for certificate in chain),
        key=private_key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ).decode(),
        names=names,
        issuer=_name_of(leaf.issuer),
        fingerprint=leaf.fingerprint(hashes.SHA256()).hex(),
        valid_from_ms=_to_ms(leaf.not_valid_before_utc),
        valid_until_ms=_to_ms(leaf.not_valid_after_utc),
        warning=warning,
    )
    try:
        server_context(result.chain, result.key)
    except ssl.SSLError as error:
        raise _unsuitable(phrase("TLS does not accept it: {reason}", reason=error.reason or error)) from error
    return result


def server_context(chain: str, key: str) -> ssl.SSLContext:
    """Return a TLS context with this certificate, for clients that are not nodes. Raises SSLError.

    OpenSSL reads the key from a file. That file is in memory only, and has no name.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(["http/1.1"])
    file = linux_calls.memfd_create("certificate")
    try:
        os.write(file, (key + chain).encode())
        context.load_cert_chain(f"/proc/self/fd/{file}")
    finally:
        os.close(file)
    return context


def _split_blocks(text: str, refuse: Callable[[Message], Invalid]) -> list[tuple[str, str]]:
    """Return the kind and the text of each PEM block. Comments between them, and blanks around lines, are dropped."""
    try:
        text = pem.to_pem(text)
    except ValueError as error:
        raise refuse(phrase("{reason}", reason=error)) from None
    return [
        (kind, "\n".join([f"-----BEGIN {kind}-----", *body.split(), f"-----END {kind}-----", ""]))
        for kind, body in _PEM_BLOCK.findall(text)
    ]


def _count(blocks: Sequence[tuple[str, str]], ending: str) -> int:
    return sum(kind.endswith(ending) for kind, _ in blocks)


def _load_certificates(blocks: Iterable[tuple[str, str]]) -> list[x509.Certificate]:
    """Return all different certificates, in order."""
    found: dict[bytes, x509.Certificate] = {}
    for kind, text in blocks:
        if kind in ("CERTIFICATE", "X509 CERTIFICATE"):
            try:
                certificate = x509.load_pem_x509_certificate(text.encode())
            except ValueError:
                raise _unsuitable(phrase("a certificate in the file is damaged")) from None
            found.setdefault(certificate.fingerprint(hashes.SHA256()), certificate)
    if not found:
        raise _unsuitable(phrase("the file contains no certificate in PEM format (-----BEGIN CERTIFICATE-----)"))
    return list(found.values())


def _load_key(blocks: Sequence[tuple[str, str]]) -> PrivateKeyTypes:
    keys = [text for kind, text in blocks if kind.endswith("PRIVATE KEY")]
    if not keys:
        raise _key_error(phrase("there is no private key in PEM format (-----BEGIN PRIVATE KEY-----)"))
    if len(keys) > 1:
        raise _key_error(phrase("the file has several private keys; give only the key that belongs to the certificate"))
    if "ENCRYPTED" in keys[0]:
        hint = phrase("remove its password first: openssl pkey -in key.pem -out plain.pem")
        raise _key_error(phrase("the private key is encrypted with a password"), hint)
    try:
        return serialization.load_pem_private_key(keys[0].encode(), None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise _key_error(phrase("the private key is damaged, or of an unknown type")) from None


def _order_chain(leaf: x509.Certificate, found: Sequence[x509.Certificate]) -> tuple[list[x509.Certificate], str]:
    """Return the chain from the server's certificate on, without the root, and a warning if it may be incomplete.

    Raises Invalid if a certificate is certainly missing. Public CAs never sign a server's certificate with their root
    (CA/Browser Forum, Baseline Requirements 6.1.7), and their certificates are listed in public logs (RFC 6962, 3.3).
    """
    chain = [leaf]
    while len(chain) < _MAX_CHAIN and not _is_issued_by(chain[-1], chain[-1]):
        issuer = next((other for other in found if _is_issued_by(chain[-1], other)), None)
        if issuer is None:
            break
        chain.append(issuer)
    last = chain[-1]
    if _is_issued_by(last, last):
        return (chain[:-1] or chain), ""
    if any(_is_issued_by(last, root) for root in _host_roots(last.issuer)):
        return chain, ""
    missing = phrase("the certificate of its issuer, {issuer}, is missing", issuer=_name_of(last.issuer))
    if len(chain) < len(found) or (last is leaf and _is_publicly_logged(leaf)):
        raise _unsuitable(
            phrase("the chain is incomplete: {missing}", missing=missing),
            phrase("use the file with the whole chain: fullchain.pem"),
        )
    return chain, f"the chain may be incomplete: this host does not know the issuer {_name_of(last.issuer)}"


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _host_roots(subject: x509.Name) -> list[x509.Certificate]:
    """Return the CA certificates with this name that the host trusts."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        context.load_verify_locations(host_ca_bundle())
    except OSError, TypeError:  # none is installed
        return []
    wanted = subject.public_bytes()
    return [x509.load_der_x509_certificate(data) for data in context.get_ca_certs(binary_form=True) if wanted in data]


def _is_publicly_logged(certificate: x509.Certificate) -> bool:
    try:
        certificate.extensions.get_extension_for_class(x509.PrecertificateSignedCertificateTimestamps)
    except x509.ExtensionNotFound:
        return False
    return True


def _check_validity(leaf: x509.Certificate, now: datetime) -> None:
    if leaf.not_valid_after_utc <= now:
        raise _unsuitable(
            phrase(
                "the certificate for {leaf} expired on {not_valid_after_utc}",
                leaf=_describe(leaf),
                not_valid_after_utc=f"{leaf.not_valid_after_utc:%Y-%m-%d}",
            )
        )
    if leaf.not_valid_before_utc > now:
        raise _unsuitable(
            phrase(
                "the certificate for {leaf} is not valid before {not_valid_before_utc} UTC",
                leaf=_describe(leaf),
                not_valid_before_utc=f"{leaf.not_valid_before_utc:%Y-%m-%d %H:%M}",
            ),
            phrase("check the clock of this host: timedatectl"),
        )


def _check_usable(leaf: x509.Certificate) -> tuple[str, ...]:
    """Return the names of a certificate. Raises Invalid if browsers would reject it for every host."""
    try:
        usages = leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        usages = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    if not {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE} & set(usages):
        raise _unsuitable(phrase("the certificate for {leaf} is not for servers", leaf=_describe(leaf)))
    names = _names(leaf)
    if not names:
        raise _unsuitable(phrase("the certificate has no DNS name (subject alternative name), which browsers require"))
    return names


def _names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    addresses = [str(address) for address in names.get_values_for_type(x509.IPAddress)]
    return (*names.get_values_for_type(x509.DNSName), *addresses)


def _describe(certificate: x509.Certificate) -> str:
    return ", ".join(_names(certificate)[:3]) or _name_of(certificate.subject)


def _name_of(name: x509.Name) -> str:
    """Return the organization and the common name, without what a terminal would not print."""
    parts = [attribute for oid in (NameOID.ORGANIZATION_NAME, NameOID.COMMON_NAME) for attribute in _values(name, oid)]
    return " ".join(dict.fromkeys(parts))[:200] or name.rfc4514_string()[:200] or "an unnamed CA"


def _values(name: x509.Name, oid: x509.ObjectIdentifier) -> list[str]:
    values = [str(attribute.value) for attribute in name.get_attributes_for_oid(oid)]
    return ["".join(letter for letter in value if letter.isprintable()) for value in values]


def _public_bytes(owner: x509.Certificate | PrivateKeyTypes) -> bytes:
    return owner.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def _pem(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def _to_ms(time: datetime) -> int:
    return int(time.timestamp() * 1000)


def _key_error(detail: Message | str, hint: Message | str = "") -> Invalid:
    return Invalid("certificate-key", detail, hint=hint, errors=(field_error("/key", detail),))


def _unsuitable(detail: Message | str, hint: Message | str = "") -> Invalid:
    return Invalid("certificate-unsuitable", detail, hint=hint, errors=(field_error("/cert", detail),))
