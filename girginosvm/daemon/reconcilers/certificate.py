"""Renew this node's certificate in time, and serve the certificate of the centers to users."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.logger import Logger
from girginosvm.core.system.public_certificate import server_context
from girginosvm.features.access.center import certificates as center_certificates
from girginosvm.features.access.center import service as centers
from girginosvm.features.access.center.certificates import CenterCertificate
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.http.certificates.client_hello import is_node_hello
from girginosvm.http.certificates.tls import CertificateStore

_LEVEL_CHECK_INTERVAL_S: Final = 60.0  # while nodes of release 0.1.0 may still connect


class CertificateReconciler:
    """Issues the certificate for the names and addresses that the node has reported, and provides the TLS contexts.

    Open connections keep their certificate; new ones use the new one. Users who open a name of the centers' certificate
    get that one, at any port. Nodes always get the node's own.
    """

    name = "certificate"
    watched_tables = ("node", "center", "center_certificate")
    resync_s = 3600.0

    def __init__(
        self,
        certificates: CertificateStore,
        *,
        node: str,
        node_name: str,
        query_database: ReadFn,
        decrypt: Callable[[str], str],
        clock: Clock,
        log: Logger,
        extra_names: tuple[str, ...] = (),
    ) -> None:
        """``extra_names``: further names from the node's settings. ``decrypt``: with the cluster key."""
        self._extra_names = extra_names
        self._decrypt = decrypt
        self._center_certificate: CenterCertificate | None = None
        self._center_context: ssl.SSLContext | None = None
        self._certificates = certificates
        self.reload()
        self._allow_release_0_1 = True  # until the cluster's feature level excludes it
        self._node = node
        self._node_name = node_name
        self._query_database = query_database
        self._clock = clock
        self._log = log

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        addresses, center_host, level = await self._query_database(
            lambda reader: (
                nodes.addresses(reader, self._node),
                centers.get_center(reader, self._node).host,
                reader.level,
            )
        )
        self._allow_release_0_1 = level < 2
        now = datetime.fromtimestamp(self._clock.wall_ms() / 1000, UTC)
        center_names = (center_host,) if center_host else ()
        names = certificate_names(self._node_name, (*addresses, *self._extra_names, *center_names))
        if await asyncio.to_thread(self._certificates.ensure_certificate, names, now=now):
            self.reload()
            self._log.info("certificate.renewed", names=names)
        await self.load_center_certificate()
        return _LEVEL_CHECK_INTERVAL_S if self._allow_release_0_1 else None

    async def load_center_certificate(self) -> None:
        """Use the present certificate of the centers for new connections.

        Raises HostError ``seal-broken`` if this node does not have the new cluster key yet. The previous certificate
        stays in use until then.
        """
        certificate: CenterCertificate | None = await self._query_database(center_certificates.get_certificate)
        if certificate == self._center_certificate:
            return
        self._center_context = (
            await asyncio.to_thread(server_context, certificate.chain, self._decrypt(certificate.sealed_key))
            if certificate is not None
            else None
        )
        self._center_certificate = certificate
        if certificate is not None:  # the feature level that introduced it excludes release 0.1.0
            self._allow_release_0_1 = False
        self._log.info("certificate.center", names=certificate.names if certificate else ())

    def reload(self) -> None:
        """Use the stored certificate and CAs for new connections."""
        self._node_context = self._certificates.server_context()
        self._user_context = self._certificates.server_context(request_client_certificate=False)
        self._user_context.sni_callback = self._select_certificate

    def _select_certificate(self, connection: ssl.SSLObject, host: str | None, _: ssl.SSLContext) -> None:
        """Use the certificate of the centers if the user has opened one of its names (RFC 6066, 3)."""
        certificate, context = self._center_certificate, self._center_context
        if host and certificate and context and center_certificates.covers(certificate.names, host):
            connection.context = context

    def current_context(self, hello: bytes) -> ssl.SSLContext:
        """The TLS context for a connection that begins with ``hello``. Only nodes are asked for a certificate."""
        return (
            self._node_context
            if is_node_hello(hello, accept_release_0_1=self._allow_release_0_1)
            else self._user_context
        )


def certificate_names(node_name: str, addresses: tuple[str, ...]) -> list[str]:
    """The names in the certificate: the node's, the host's, and its addresses."""
    return sorted({node_name, socket.gethostname(), *addresses})
