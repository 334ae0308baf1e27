"""The certificate of a node that runs for months, as clients see it."""

from __future__ import annotations

import asyncio
import io
import ssl
import time
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from cryptography import x509

from girginosvm.core.logger import Logger
from girginosvm.daemon.reconcilers.certificate import CertificateReconciler, certificate_names
from girginosvm.features.access.center.certificates import CenterCertificate, get_certificate
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.http.listener import HttpListener

DAY_MS = 24 * 3600 * 1000


class Node:
    """A node with a TLS port, the addresses that it reports, and a clock that the test moves."""

    port: int

    def __init__(self, directory: Path) -> None:
        self.now_ms = time.time_ns() // 1_000_000 - 61 * DAY_MS
        self.addresses: tuple[str, ...] = ("192.0.2.10",)
        self.center_host = ""
        self.center_certificate: CenterCertificate | None = None
        self.certificates = CertificateStore(directory)
        now = datetime.fromtimestamp(self.now_ms / 1000, UTC)
        self.certificates.ensure_certificate(certificate_names("n1", self.addresses), now=now)
        self.reconciler = CertificateReconciler(
            self.certificates,
            node="n1",
            node_name="n1",
            query_database=self._query_database,
            decrypt=lambda text: text.removeprefix("sealed:"),
            clock=self,
            log=Logger(io.StringIO()),
        )

    def wall_ms(self) -> int:
        return self.now_ms

    def monotonic_ms(self) -> int:
        return self.now_ms

    async def _query_database(self, fetch: Callable[[Any], Any]) -> Any:
        return self.center_certificate if fetch is get_certificate else (self.addresses, self.center_host, 2)

    async def run_pass(self) -> None:
        unused: Any = None
        await self.reconciler.reconcile(unused)

    async def fetch_certificate(self) -> x509.Certificate:
        """The certificate that a new connection gets from a client that trusts the cluster's CA."""
        context = ssl.create_default_context(cafile=str(self.certificates.ca_file))
        _, writer = await asyncio.open_connection("localhost", self.port, ssl=context)
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        await writer.wait_closed()
        return x509.load_der_x509_certificate(certificate)

    async def fetch_names(self) -> x509.SubjectAlternativeName:
        certificate = await self.fetch_certificate()
        return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node(tmp_path / "pki")
    listener = HttpListener(web.Application())
    node.port = await listener.listen_tls("127.0.0.1", 0, node.reconciler.current_context)
    yield node
    await listener.close()


async def test_running_node_renews_its_certificate_in_time(node: Node) -> None:
    first = await node.fetch_certificate()
    node.now_ms += 58 * DAY_MS
    await node.run_pass()
    assert (await node.fetch_certificate()).serial_number == first.serial_number
    node.now_ms += 3 * DAY_MS
    await node.run_pass()
    second = await node.fetch_certificate()
    assert second.serial_number != first.serial_number
    assert second.not_valid_after_utc > first.not_valid_after_utc
    assert second.issuer == first.issuer


async def test_certificate_has_new_address_of_the_host(node: Node) -> None:
    node.addresses = ("192.0.2.10", "2001:db8::7")
    await node.run_pass()
    names = await node.fetch_names()
    assert {"192.0.2.10", "2001:db8::7"} <= {str(address) for address in names.get_values_for_type(x509.IPAddress)}
    assert "n1" in names.get_values_for_type(x509.DNSName)


async def test_certificate_has_public_name_of_a_center(node: Node) -> None:
    node.center_host = "center.example.net"
    await node.run_pass()
    names = await node.fetch_names()
    assert "center.example.net" in names.get_values_for_type(x509.DNSName)
