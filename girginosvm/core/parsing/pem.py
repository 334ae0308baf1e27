"""Converts the other formats in which people have certificates and keys to PEM (RFC 7468)."""

from __future__ import annotations

import base64
import re
from typing import Final

from girginosvm.core.texts.phrases import phrase

_SEQUENCE: Final = rb"0(?:[\x00-\x80]|\x81.|\x82..|\x83...)"
_PKCS: Final = rb"\x06.\x2a\x86\x48\x86\xf7\x0d\x01"  # the beginning of the object identifiers 1.2.840.113549.1
# The labels of PEM, each with the first elements of its outer sequence in DER.
_BEGINNINGS: Final = {
    "CERTIFICATE": _SEQUENCE + rb"[\xa0\x02]",  # a version or a serial number (RFC 5280)
    "PKCS7": _PKCS + rb"\x07\x02",  # RFC 2315
    "PKCS12": rb"\x02\x01\x03",  # RFC 7292
    "PRIVATE KEY": rb"\x02\x01[\x00\x01]0",  # RFC 5958
    "ENCRYPTED PRIVATE KEY": _SEQUENCE + _PKCS + rb"[\x05\x0c]",
    "RSA PRIVATE KEY": rb"\x02\x01\x00\x02",  # RFC 8017
    "EC PRIVATE KEY": rb"\x02\x01\x01\x04",  # RFC 5915
}
# The certificate services of Windows give a chain in PKCS#7 the label of a single certificate.
_POSSIBLE_CONTAINER: Final = re.compile(r"-----BEGIN (CERTIFICATE|PKCS7|CMS|PKCS12)-----([^-]*)-----END \1-----")
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.S)
_LINE_LENGTH: Final = 64


def to_pem(text: str) -> str:
    """Return a text with PEM in place of DER in base64, and with the certificates of PKCS#7 in place of that.

    Any other text is returned as it is. Raises ValueError for PKCS#12, and for PKCS#7 without certificates.
    """
    if "-----BEGIN" in text:
        return _POSSIBLE_CONTAINER.sub(lambda block: _unpack(_decode(block[2])) or block[0], text)
    data = _decode(text.removeprefix("\ufeff"))
    label = _label_of(data)
    return (_unpack(data) or _block(label, data)) if label else text


def clean_pem(text: str) -> str:
    """Return what ``to_pem`` does, without a byte order mark and without spaces around its lines."""
    return "".join(f"{line.strip()}\n" for line in to_pem(text).removeprefix("\ufeff").strip().splitlines())


def parse_ca_cert(text: str) -> str:
    """Return only the certificates of a file, which may have a private key as well. Raises ValueError."""
    from cryptography import x509  # slow to import, and rarely needed

    pem = "".join(f"{block}\n" for block in _CERTIFICATE.findall(clean_pem(text)))
    try:
        x509.load_pem_x509_certificates(pem.encode())
    except ValueError:
        raise ValueError(phrase("expected a certificate in the format PEM, DER or PKCS#7")) from None
    return pem


def _decode(text: str) -> bytes:
    try:
        return base64.b64decode("".join(text.split()), validate=True)
    except ValueError:
        return b""


def _label_of(data: bytes) -> str:
    return next((label for label, start in _BEGINNINGS.items() if re.match(_SEQUENCE + start, data, re.DOTALL)), "")


def _block(label: str, data: bytes) -> str:
    body = base64.b64encode(data).decode()
    lines = (body[start : start + _LINE_LENGTH] for start in range(0, len(body), _LINE_LENGTH))
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def _unpack(data: bytes) -> str:
    """Return the certificates in a container, or an empty text if the data is none."""
    label = _label_of(data)
    if label == "PKCS12":
        raise ValueError(
            phrase("the file is in the format PKCS#12; convert it first: openssl pkcs12 -in FILE -noenc -out all.pem")
        )
    if label != "PKCS7":
        return ""
    from cryptography.exceptions import UnsupportedAlgorithm  # slow to import, and rarely needed
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs7

    try:
        certificates = pkcs7.load_der_pkcs7_certificates(data)
    except ValueError, UnsupportedAlgorithm:
        raise ValueError(phrase("the file is in the format PKCS#7, but is damaged or has no certificate")) from None
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates)
