"""Two customers whose e-mail goes to a real SMTP server, with the real reconciler and the routes of tenants."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from girginosvm.features.access.portal.commands import ChangePortal, EnablePortal
from girginosvm.features.monitoring.alert_channel.commands import StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.mail.queries import ListMails
from girginosvm.features.tenants.mail.reconciler import MailReconciler
from girginosvm.features.tenants.mail.settings_commands import ChangeMail
from tests.support.alert_receivers import Mail, MailServer
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_reconciler import run_round
from tests.support.tenant_api import ORIGIN, Portal, serve_tenants

BRAND = "Örnek Bulut"
MINUTE_MS = 60_000


def links_in(mail: Mail) -> list[str]:
    """Return the links with a secret in an e-mail."""
    return re.findall(r"https://\S+/#/(?:invitation|reset)/\S+", mail.text)


async def _is_leading() -> bool:
    return True


class MailCluster(CustomerCluster):
    """E-mail is switched on."""

    portal: Portal
    server: MailServer

    def connect(self, portal: Portal, server: MailServer) -> None:
        self.portal, self.server = portal, server
        settings = ChannelSettings(kind="email", host="127.0.0.1", port=server.port, tls="none", sender="a@example.net")
        self.channel = self.run(StoreAlertChannel(name="ops", settings=settings))["channel"]
        self.run(EnablePortal(public_url=ORIGIN))
        self.run(ChangePortal(name=BRAND, support="help@example.net"))
        self.run(ChangeMail(enabled=True, channel=self.channel, sender="cloud@example.net"))
        self.change_leader()

    def change_leader(self) -> None:
        """Replace the reconciler by one that knows only the database."""
        context = self.portal.harness.context
        self.reconciler = MailReconciler(context, Sender(context), _is_leading)

    def pass_time(self, ms: int) -> None:
        """Move the time of the log."""
        self.advance_time(ms)
        self.run(ChangePortal(name=BRAND))

    async def deliver(self) -> list[Mail]:
        """Run the reconciler until it proposes nothing more, and return the new e-mails at the server."""
        count, entries = len(self.server.mails), -1
        while entries != len(self.engine.log):
            entries = len(self.engine.log)
            await run_round(self.reconciler)
        return self.server.mails[count:]

    def listed(self, state: str) -> list[Any]:
        """Return the e-mails in this state, as the operator sees them."""
        return ListMails(filter=f"state={state}").fetch(self.engine.reader).items


@asynccontextmanager
async def serve_mail(root: Path, server: MailServer) -> AsyncIterator[MailCluster]:
    """Serve the tenant routes during the block."""
    cluster = MailCluster(level=REGISTRY.level)
    try:
        async with serve_tenants(cluster.engine, root) as portal:
            cluster.connect(portal, server)
            yield cluster
    finally:
        cluster.engine.close()
