"""Certificate files and addresses of members."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.core.system.tls_without_expiry import ignore_expiry


class TlsFiles(msgspec.Struct, frozen=True):
    """The CA certificate of the cluster, this member's certificate and key in one PEM file, and the id of the cluster
    that certificates of peers must contain."""

    ca: Path
    certificate_and_key: Path
    cluster: str = ""

    def create_context(self, *, server: bool) -> ssl.SSLContext:
        """A context for TLS 1.3 with certificates on both sides. ssl.SSLError or OSError if a file cannot be used."""
        context = ignore_expiry(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT))
        context.check_hostname = False  # the transport checks the URI in the certificate instead
        context.verify_mode = ssl.CERT_REQUIRED
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.load_verify_locations(self.ca)
        context.load_cert_chain(self.certificate_and_key)
        if server:
            context.num_tickets = 0
        return context


class Address(msgspec.Struct, frozen=True):
    """Where a member listens."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Read `host:port`, as `parse_host_port` does."""
        return cls(*parse_host_port(text))


NO_ADDRESS: Final = Address("", 0)
