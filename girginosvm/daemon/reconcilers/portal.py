"""Gives the process of the tenant portal its configuration on a center, and reports whether it answers."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import ssl
from datetime import UTC, datetime
from typing import Final

import msgspec

from girginosvm.core.portal_files import PortalConfig, PortalFiles
from girginosvm.features.access.center import service as centers
from girginosvm.features.access.portal import service
from girginosvm.features.access.portal.commands import ReportPortal
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.http.portal import tls

# For so long the process may be starting, restarting or too busy to answer, before that is reported.
_GRACE_S: Final = 10.0
_RETRY_S: Final = 0.25
_CHECK_INTERVAL_S: Final = 5.0
_CONNECT_TIMEOUT_S: Final = 3.0
_LOOPBACK: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}


class PortalReconciler:
    """Writes the file whose existence makes systemd start the portal, and deletes it, which ends the portal."""

    name = "portal"
    watched_tables = ("center", "portal", "portal_certificate", "portal_found")
    resync_s = 3600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._files = PortalFiles(context.settings.runtime_path())
        self._failing_since: float | None = None

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        node = self._context.node
        settings, certificate, center, reported = await self._context.read(
            lambda reader: (
                service.get_settings(reader),
                service.get_certificate(reader),
                centers.get_center(reader, node),
                service.get_report(reader, node),
            )
        )
        if not settings.public_url or not center.bind:
            self._files.config.unlink(missing_ok=True)
            self._failing_since = None
            if reported.state:
                await self._context.propose(ReportPortal(node=node))
            return None
        config, fingerprint = await asyncio.to_thread(self._write_config, settings, certificate)
        found = await _observe(config, fingerprint)
        if self._may_be_starting(found):
            return _RETRY_S
        if found != reported:
            await self._context.propose(ReportPortal(node=node, **msgspec.structs.asdict(found)))
        return _CHECK_INTERVAL_S

    def _may_be_starting(self, found: service.PortalReport) -> bool:
        now = asyncio.get_running_loop().time()
        self._failing_since = (self._failing_since or now) if found.problem else None
        return self._failing_since is not None and now - self._failing_since < _GRACE_S

    def _write_config(
        self, settings: service.PortalSettings, certificate: service.PortalCertificate | None
    ) -> tuple[PortalConfig, str]:
        """Return the configuration that was written, and the fingerprint of its certificate."""
        node_settings = self._context.settings
        if certificate is not None:
            chain, fingerprint = certificate.chain, certificate.fingerprint
            key = self._context.decrypt(certificate.sealed_key)
        else:
            now = datetime.fromtimestamp(self._context.clock.wall_ms() / 1000, UTC)
            own = tls.ensure_self_signed(
                node_settings.path("pki", "portal.pem"), centers.host_of(settings.public_url), now
            )
            chain, key, fingerprint = own.chain, own.key, own.fingerprint
        config = PortalConfig(
            bind=node_settings.portal_bind or node_settings.bind,
            port=node_settings.portal_port,
            chain=chain,
            key=key,
            trusted_proxies=tuple(settings.trusted_proxies.split()),
            name=settings.name,
            colour=settings.colour,
            support=settings.support,
            logo=base64.b64decode(settings.logo),
        )
        if self._files.write_config(config):
            self._failing_since = None
        return config, fingerprint


async def _observe(config: PortalConfig, fingerprint: str) -> service.PortalReport:
    """Connect to the portal's port. The portal is recognized by its certificate, and nothing else is read from it."""
    bind = f"[{config.bind}]:{config.port}" if ":" in config.bind else f"{config.bind}:{config.port}"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(_LOOPBACK.get(config.bind, config.bind), config.port, ssl=context)
    except ssl.SSLError:
        return service.PortalReport(state="port-taken", bind=bind)
    except OSError:
        return service.PortalReport(state="not-running", bind=bind)
    served = writer.get_extra_info("ssl_object").getpeercert(binary_form=True) or b""
    writer.transport.abort()
    if hashlib.sha256(served).hexdigest() != fingerprint:
        return service.PortalReport(state="port-taken", bind=bind)
    return service.PortalReport(state="serving", bind=bind, fingerprint=fingerprint)
