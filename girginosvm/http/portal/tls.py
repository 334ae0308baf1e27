"""The TLS settings of the tenant portal, and the self-signed certificate that it has until an operator sets one.

The cluster's CA does not sign it: whoever took the portal over could then pose as a node.
"""

from __future__ import annotations

import ipaddress
import ssl
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from girginosvm.core.errors import Invalid
from girginosvm.core.system import public_certificate
from girginosvm.core.system.durable_files import replace_file
from girginosvm.core.system.public_certificate import PublicCertificate

# Mozilla's profile "intermediate" for TLS 1.2, without the suites that need parameters for Diffie-Hellman.
_CIPHERS: Final = (
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305"
)
# Apple's systems accept no longer validity, even for a certificate that the user has imported.
_VALIDITY: Final = timedelta(days=825)
_RENEWAL_BEFORE_END: Final = timedelta(days=30)


def server_context(chain: str, key: str) -> ssl.SSLContext:
    """Return the portal's TLS context. Unlike the panel it accepts TLS 1.2, for the old phones of customers."""
    context = public_certificate.server_context(chain, key)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(_CIPHERS)
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
    return context


def ensure_self_signed(path: Path, host: str, now: datetime) -> PublicCertificate:
    """Return the certificate in this file. It is replaced first if it is damaged, for another host, or ends soon."""
    try:
        stored = public_certificate.read_certificate(path.read_text(errors="replace"), "")
        if stored.names == (host,) and stored.valid_until_ms > (now + _RENEWAL_BEFORE_END).timestamp() * 1000:
            return stored
    except FileNotFoundError, Invalid:
        pass  # it is replaced below
    pem = _create_self_signed(host, now)
    replace_file(path, pem, failpoint_name="portal.certificate")
    return public_certificate.read_certificate(pem.decode(), "")


def _create_self_signed(host: str, now: datetime) -> bytes:
    """Return a new key and its certificate, in PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, host[:64])])
    start = now - timedelta(days=1)  # for clients whose clocks are behind
    name: x509.GeneralName
    try:
        name = x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        name = x509.DNSName(host)
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + _VALIDITY)
        .add_extension(x509.SubjectAlternativeName([name]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    key_pem = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return key_pem + certificate.public_bytes(pem)
