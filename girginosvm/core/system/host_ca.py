"""Finds the CA certificates that this host trusts, for libraries that would otherwise use a list of their own."""

from __future__ import annotations

import os
from typing import Final

_ENTERPRISE_LINUX: Final = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
_DEBIAN: Final = "/etc/ssl/certs/ca-certificates.crt"


def host_ca_bundle() -> str | None:
    """Return a file with all CA certificates that the host trusts, or None. ``SSL_CERT_FILE`` names another one, as
    for OpenSSL."""
    candidates = (os.environ.get("SSL_CERT_FILE", ""), _ENTERPRISE_LINUX, _DEBIAN)
    return next((path for path in candidates if path and os.path.exists(path)), None)
