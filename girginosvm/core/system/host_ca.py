"""The CA certificates that this host trusts, for our own clients and for libraries with a list of their own."""

from __future__ import annotations

import os
import ssl
from typing import Final

_ENTERPRISE_LINUX: Final = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
_DEBIAN: Final = "/etc/ssl/certs/ca-certificates.crt"


def host_ca_bundle() -> str | None:
    """Return a file with all CA certificates that the host trusts, or None. ``SSL_CERT_FILE`` names another one, as
    for OpenSSL."""
    candidates = (os.environ.get("SSL_CERT_FILE", ""), _ENTERPRISE_LINUX, _DEBIAN)
    return next((path for path in candidates if path and os.path.exists(path)), None)


def client_context(*, cafile: str | None = None, cadata: str | bytes | None = None) -> ssl.SSLContext:
    """Return a context that verifies servers by these CAs, or else by those of the host.

    Unlike Python's default, it accepts a home-made CA that lacks some extensions, as curl and browsers do.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
