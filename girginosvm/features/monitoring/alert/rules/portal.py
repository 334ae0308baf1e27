"""Rules about the tenant portal. `doctor` never fails because of the portal, since that would undo an update."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.portal import acme
from girginosvm.features.access.portal import service as portal
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import DAY_MS, Rule, Situation, command
from girginosvm.features.shared.timestamps import rfc3339

_NOTICE_MS: Final = 21 * DAY_MS


def _down(situation: Situation) -> Iterator[Cause]:
    if not portal.public_url(situation.db):
        return
    for node in situation.db.column("SELECT node FROM portal_found ORDER BY node"):
        if (report := portal.get_report(situation.db, node)).problem:
            name = situation.node_names.get(node, node)
            yield Cause(
                resource="node",
                object=node,
                name=name,
                node=node,
                message=phrase("the tenant portal does not answer on {name} ({bind})", name=name, bind=report.bind),
                advice=command("girginosvm portal status"),
                is_hidden=situation.is_excused(node),
            )


def _certificate_ending(situation: Situation) -> Iterator[Cause]:
    certificate = portal.get_certificate(situation.db) if portal.public_url(situation.db) else None
    if certificate is None:
        return
    ordered = acme.ordered_certificate(situation.db)  # it may be valid for a few days only
    if ordered.ends_soon(situation.now_ms) if ordered else certificate.valid_until_ms - _NOTICE_MS <= situation.now_ms:
        date = rfc3339(certificate.valid_until_ms)[:10]
        yield Cause(
            resource="cluster",
            object="portal certificate",
            name="portal certificate",
            message=phrase("the certificate of the tenant portal is valid only until {date}", date=date),
            advice=command(
                "girginosvm portal status"
                if ordered
                else "girginosvm portal certificate set --cert fullchain.pem --key privkey.pem"
            ),
        )


def _order_failing(situation: Situation) -> Iterator[Cause]:
    account = acme.get_account(situation.db) if portal.public_url(situation.db) else None
    if account is not None and account.problem:
        yield Cause(
            resource="cluster",
            object="portal certificate",
            name="portal certificate",
            message=phrase("the tenant portal got no new certificate: {why}", why=account.problem),
            advice=command("girginosvm portal status"),
        )


RULES: Final = (
    Rule(
        name="portal-down",
        description=phrase("the tenant portal does not answer on a center"),
        severity="critical",
        delay_s=60,
        find=_down,
        overview="girginosvm portal status",
    ),
    Rule(
        name="portal-certificate-expiring",
        description=phrase("the certificate of the tenant portal has expired, or expires within 21 days"),
        severity="warning",
        delay_s=0,
        find=_certificate_ending,
        overview="girginosvm portal status",
        interval_s=60,
    ),
    Rule(
        name="portal-renewal-failed",
        description=phrase("ordering a certificate for the tenant portal fails"),
        severity="warning",
        delay_s=1200,  # by then, the order has been repeated twice
        find=_order_failing,
        overview="girginosvm portal status",
        interval_s=60,
    ),
)
