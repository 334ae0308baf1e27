"""The cluster CA and this node's certificate: created at first start, renewed in time. Only TLS 1.3 is used.

One certificate serves the panel, the API, the Raft port and requests to other nodes. It contains the names of the host
(for browsers) and the id of the member (for other nodes).
"""

from __future__ import annotations

import ipaddress
import ssl
import threading
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import replace_file
from girginosvm.core.system.tls_without_expiry import ignore_expiry
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.certificates import client_hello

VALID_DAYS: Final = 90
RENEW_DAYS: Final = 60
_CA_DAYS: Final = 3650
_CLOCK_SKEW: Final = timedelta(hours=1)


class CertificateStore:
    """The certificate files in ``directory``.

    These are ``ca.key`` and ``server.pem`` (key and certificate; 0600) and ``ca.crt`` (0644). A lock protects them,
    because independent reconcilers read and write several files that belong together.
    """

    def __init__(self, directory: Path, *, uri: str = "") -> None:
        """``uri`` identifies this node among the members (``core.ids.member_uri``)."""
        self._directory = directory
        self._uri = uri
        self.ca_file = directory / "ca.crt"
        self._lock = threading.RLock()
        self._served_ca = ""

    def ensure_certificate(self, names: Iterable[str], *, now: datetime | None = None) -> bool:
        """Create missing files, and renew the server certificate after 60 days or if ``names`` have changed.

        ``names`` are host names and addresses. Returns whether the server certificate is new.
        """
        with self._lock:
            return self._ensure_locked(names, now or datetime.now(UTC))

    def _ensure_locked(self, names: Iterable[str], now: datetime) -> bool:
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        ca_key, ca = self._load_or_create_ca(now)
        host_names = certificate_names(names)
        if self._is_current(host_names, ca, now):
            return False
        key = new_key()
        certificate = _sign(ca_key, ca, key.public_key(), host_names, self._uri, now)
        # One file for both, so that a crash never leaves a key without its certificate.
        _write(
            self._directory / "server.pem",
            _private_key_pem(key) + certificate.public_bytes(serialization.Encoding.PEM),
            0o600,
        )
        return True

    def server_context(self, *, request_client_certificate: bool = True) -> ssl.SSLContext:
        """Return a server context. ``reload`` updates it after a renewal.

        With ``request_client_certificate``, a client may show a certificate, which the cluster CA must have signed.
        Nodes authenticate like this. For browsers use a context that requests none (see ``client_hello``).
        """
        context = ignore_expiry(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.set_alpn_protocols([client_hello.HTTP_PROTOCOL])
        context.verify_mode = ssl.CERT_OPTIONAL if request_client_certificate else ssl.CERT_NONE
        with self._lock:
            self.reload(context)
            self._served_ca = self.issuing_ca().decode()
        return context

    def announced_cas(self) -> str:
        """Return the trusted CAs (PEM), first the one that has signed the certificate of the newest server context.

        A node that joins trusts only the first. A new CA is on the disk before the server has a certificate of it.
        """
        with self._lock:
            return self._served_ca + self.ca_file.read_text().replace(self._served_ca, "")

    def client_context(self) -> ssl.SSLContext:
        """Return a context for requests to other nodes, with this node's certificate.

        The server needs a certificate from the cluster CA. The caller must check which member it names
        (``core.ids.member_from_certificate``).
        """
        context = ignore_expiry(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.set_alpn_protocols([client_hello.NODE_PROTOCOL, client_hello.HTTP_PROTOCOL])
        self.reload(context)
        return context

    def reload(self, context: ssl.SSLContext) -> None:
        """Use the certificate on disk for new connections."""
        with self._lock:
            context.load_verify_locations(self.ca_file)
            context.load_cert_chain(self._directory / "server.pem")

    def sign_csr(self, request: bytes, names: Iterable[str], uri: str, *, now: datetime | None = None) -> bytes:
        """Return a certificate (PEM) for the public key in a signing request (PEM), for the member that ``uri`` names.

        Everything else in the request is ignored. Raises Invalid ``signing-request`` if it is malformed, or not signed
        with its own key.
        """
        now = now or datetime.now(UTC)
        try:
            csr = x509.load_pem_x509_csr(request)
            key = csr.public_key()
            if not csr.is_signature_valid or not isinstance(key, ec.EllipticCurvePublicKey):
                raise ValueError("it is not signed with its own elliptic-curve key")
        except ValueError as error:
            raise Invalid("signing-request", phrase("invalid certificate request: {reason}", reason=error)) from error
        ca_key, ca = self._load_or_create_ca(now)
        return _sign(ca_key, ca, key, certificate_names(names), uri, now).public_bytes(serialization.Encoding.PEM)

    def install_ca(self, key: str, certificates: Iterable[str]) -> bool:
        """Sign with this CA key from now on, and trust these CA certificates (PEM; the first one belongs to the key).

        Everything is written to ``authority.pem`` first. If ``ca.key`` or ``ca.crt`` cannot be updated after that, the
        next call does it. Returns False if nothing changed.
        """
        content = (key.strip() + "\n" + "".join(certificate.strip() + "\n" for certificate in certificates)).encode()
        file = self._directory / "authority.pem"
        with self._lock:
            is_unchanged = path_checks.exists(file) and file.read_bytes() == content
            if not is_unchanged:
                _write(file, content, 0o600)
            updated = self._sync_ca_files()
        return updated or not is_unchanged

    def _sync_ca_files(self) -> bool:
        """Update ``ca.key`` and ``ca.crt`` from ``authority.pem``, if it exists.

        Returns whether one of them changed.
        """
        file = self._directory / "authority.pem"
        if not path_checks.exists(file):
            return False
        changed = False
        key, marker, certificates = file.read_text().partition("-----BEGIN CERTIFICATE-----")
        for path, text, mode in (
            (self._directory / "ca.key", key, 0o600),
            (self.ca_file, marker + certificates, 0o644),
        ):
            if not path_checks.exists(path) or path.read_text() != text:
                _write(path, text.encode(), mode)
                changed = True
        return changed

    def issuing_ca(self) -> bytes:
        """Return the CA certificate in ``ca.crt`` (PEM) that signed the server certificate, or an empty value."""
        with self._lock:
            server_certificate = x509.load_pem_x509_certificate((self._directory / "server.pem").read_bytes())
            ca_certificates = x509.load_pem_x509_certificates(self.ca_file.read_bytes())
        for ca_certificate in ca_certificates:
            try:
                server_certificate.verify_directly_issued_by(ca_certificate)
            except ValueError, TypeError, InvalidSignature:
                continue
            return ca_certificate.public_bytes(serialization.Encoding.PEM)
        return b""

    def ca_keypair(self) -> tuple[str, str]:
        """Return the CA certificate and its key, both as PEM."""
        with self._lock:
            self._load_or_create_ca(datetime.now(UTC))
            return self.ca_file.read_text(), (self._directory / "ca.key").read_text()

    def fingerprint(self) -> str:
        """Return the SHA-256 fingerprint of the CA certificate, as operators compare it."""
        certificate = x509.load_pem_x509_certificate(self.ca_file.read_bytes())
        return certificate.fingerprint(hashes.SHA256()).hex(":").upper()

    def _load_or_create_ca(self, now: datetime) -> tuple[ec.EllipticCurvePrivateKey, x509.Certificate]:
        with self._lock:
            self._sync_ca_files()
            key_file = self._directory / "ca.key"
            if path_checks.exists(self.ca_file) or path_checks.exists(self._directory / "server.pem"):
                return _load_ca(key_file, self.ca_file)
            key = new_key()
            certificate = _create_ca_certificate(key, now)
            _write(key_file, _private_key_pem(key), 0o600)
            _write(self.ca_file, certificate.public_bytes(serialization.Encoding.PEM), 0o644)
            return key, certificate

    def _is_current(self, host_names: list[str], ca: x509.Certificate, now: datetime) -> bool:
        try:
            data = (self._directory / "server.pem").read_bytes()
            key = serialization.load_pem_private_key(data, None)
            certificate = x509.load_pem_x509_certificate(data)
            certificate.verify_directly_issued_by(ca)
            names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        except OSError, ValueError, TypeError, x509.ExtensionNotFound, InvalidSignature:
            return False
        valid_from = certificate.not_valid_before_utc
        key_matches = _public_key_bytes(key) == _public_key_bytes(certificate)
        is_recent = valid_from <= now < valid_from + timedelta(days=RENEW_DAYS)
        return key_matches and is_recent and set(names) == set(_alternative_names(host_names, self._uri))


class CertificateValidity(msgspec.Struct, frozen=True):
    """Age and remaining validity of a certificate file. If it cannot be read, ``problem`` says why."""

    path: str
    age_days: int
    days_left: int
    problem: str = ""


def certificate_validity(path: Path, *, now: datetime | None = None) -> CertificateValidity:
    """Return the validity of the first certificate in a PEM file, which is the one in use."""
    now = now or datetime.now(UTC)
    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
    except (OSError, ValueError) as error:
        return CertificateValidity(str(path), 0, 0, str(error) or type(error).__name__)
    age_days, days_left = (now - certificate.not_valid_before_utc).days, (certificate.not_valid_after_utc - now).days
    return CertificateValidity(str(path), age_days, days_left)


def certificate_names(names: Iterable[str]) -> list[str]:
    """Return the names and addresses for a certificate: the given ones and those of the local host."""
    return sorted({"localhost", "127.0.0.1", "::1", *filter(None, names)})


def create_csr(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Return a signing request (PEM, RFC 2986) for a key. It contains no names, because the CA decides on them."""
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
    return request.public_bytes(serialization.Encoding.PEM)


def new_key() -> ec.EllipticCurvePrivateKey:
    """Return a new key for a node (NIST P-256)."""
    return ec.generate_private_key(ec.SECP256R1())


def create_ca() -> tuple[str, str]:
    """Create a CA and return its certificate and its key, both as PEM."""
    key = new_key()
    certificate = _create_ca_certificate(key, datetime.now(UTC))
    return certificate.public_bytes(serialization.Encoding.PEM).decode(), _private_key_pem(key).decode()


def _create_ca_certificate(key: ec.EllipticCurvePrivateKey, now: datetime) -> x509.Certificate:
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"girginosvm CA {x509.random_serial_number():x}"[:60])])
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=True,
        crl_sign=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        _builder("", name, key.public_key(), now, _CA_DAYS)
        .subject_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )


def bundle_key_and_certificate(key: ec.EllipticCurvePrivateKey, certificate: bytes) -> bytes:
    """Return key and certificate in one PEM file. Raises HostError ``certificate-foreign`` if they do not match."""
    if _public_key_bytes(x509.load_pem_x509_certificate(certificate)) != _public_key_bytes(key):
        raise HostError("certificate-foreign", phrase("the received certificate belongs to another key"))
    return _private_key_pem(key) + certificate


def fingerprint(certificate: bytes) -> str:
    """Return the SHA-256 fingerprint of a certificate (PEM) as 64 hex digits.

    Raises Invalid ``certificate-unreadable``.
    """
    try:
        return x509.load_pem_x509_certificate(certificate).fingerprint(hashes.SHA256()).hex()
    except ValueError as error:
        raise Invalid("certificate-unreadable", phrase("invalid certificate: {reason}", reason=error)) from error


def first_certificate(certificates: str) -> str:
    """Return only the first certificate of a PEM text. Raises Invalid ``certificate-unreadable``.

    It is the one that ``fingerprint`` verifies, so any further content must not be trusted.
    """
    try:
        certificate = x509.load_pem_x509_certificate(certificates.encode("utf-8", "replace"))
    except ValueError as error:
        raise Invalid("certificate-unreadable", phrase("invalid certificate: {reason}", reason=error)) from error
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def _sign(
    ca_key: ec.EllipticCurvePrivateKey,
    ca: x509.Certificate,
    key: ec.EllipticCurvePublicKey,
    host_names: list[str],
    uri: str,
    now: datetime,
) -> x509.Certificate:
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, *([ExtendedKeyUsageOID.CLIENT_AUTH] if uri else [])]
    return (
        _builder(host_names[-1][:60], ca.subject, key, now, VALID_DAYS)
        .add_extension(x509.SubjectAlternativeName(_alternative_names(host_names, uri)), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False)
        .sign(ca_key, hashes.SHA256())
    )


def _alternative_names(host_names: list[str], uri: str) -> list[x509.GeneralName]:
    names = [_general_name(name) for name in host_names]
    return [*names, x509.UniformResourceIdentifier(uri)] if uri else names


def _load_ca(key_file: Path, ca_file: Path) -> tuple[ec.EllipticCurvePrivateKey, x509.Certificate]:
    """Return the existing CA key and certificate. Raises HostError ``pki-damaged``.

    They are never replaced automatically: no other node would trust a new CA.
    """
    try:
        key = serialization.load_pem_private_key(key_file.read_bytes(), None)
        certificate = x509.load_pem_x509_certificate(ca_file.read_bytes())
        certificate.verify_directly_issued_by(certificate)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or _public_key_bytes(key) != _public_key_bytes(certificate):
            raise ValueError("the key does not belong to the certificate")
    except (OSError, ValueError, TypeError, InvalidSignature) as error:
        reason = str(error).partition("\n")[0] or type(error).__name__
        raise HostError(
            "pki-damaged",
            phrase(
                "{key_file} and {ca_file} do not belong together or are damaged: {reason}",
                key_file=key_file,
                ca_file=ca_file,
                reason=reason,
            ),
            hint=phrase("restore both files from a backup"),
        ) from error
    return key, certificate


def _public_key_bytes(owner: Any) -> bytes:
    encoded: bytes = owner.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return encoded


def _builder(
    common_name: str, issuer: x509.Name, key: ec.EllipticCurvePublicKey, now: datetime, days: int
) -> x509.CertificateBuilder:
    builder = (
        x509.CertificateBuilder()
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + timedelta(days=days))
    )
    if common_name:
        builder = builder.subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)]))
    return builder


def _general_name(text: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        return x509.DNSName(text)


def _private_key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _write(path: Path, data: bytes, mode: int) -> None:
    replace_file(path, data, mode=mode, failpoint_name=f"pki.{path.name}")
