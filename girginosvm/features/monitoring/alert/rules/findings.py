"""Rules about what `doctor` finds on the nodes, and about certificates."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import certificates
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.records import StoredFinding
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command
from girginosvm.features.shared.timestamps import rfc3339

# Checks whose subject has a rule of its own, so nodes do not report them.
COVERED_CHECKS: Final = ("pool", "physical disk", "center certificate", "portal certificate", "comparison")
# Nodes report these warnings, besides all critical findings.
EXPIRING: Final = ("certificate.ca-ends", "certificate.server-ends")
EXPIRED: Final = ("certificate.ca-ended", "certificate.server-ended")
_FAULTY_TUNNEL: Final = "encryption.faulty"
# Many nodes find these at the same time, so they make one alert of the cluster.
_SHARED: Final = ("clock.", "key.", "raft.", "certificate.ca-end")


def _findings(situation: Situation) -> list[StoredFinding]:
    return situation.db.load(StoredFinding, "SELECT * FROM doctor_finding ORDER BY since_ms, node, name, code")


def _cause(situation: Situation, finding: StoredFinding, *, is_explained: bool = False) -> Cause:
    node, name = finding.node, situation.node_names.get(finding.node, finding.node)
    is_shared = finding.code.startswith(_SHARED)
    return Cause(
        resource="cluster" if is_shared else "node",
        object=finding.name if is_shared else f"{node}/{finding.name}",
        name=finding.name if is_shared else name,
        node="" if is_shared else node,
        message=phrase("node {name}: {why}", name=name, why=finding.message),
        advice=phrase("on {name}: {advice}", name=name, advice=finding.advice),
        since_ms=finding.since_ms,
        is_hidden=is_explained or situation.is_excused(node),
    )


def _critical(situation: Situation) -> Iterator[Cause]:
    for finding in _findings(situation):
        if finding.code not in (*EXPIRING, *EXPIRED, _FAULTY_TUNNEL):
            is_explained = finding.name == "disk" and _has_storage_alert(situation, finding.node)
            yield _cause(situation, finding, is_explained=is_explained)


def _faulty_tunnels(situation: Situation) -> Iterator[Cause]:
    yield from (_cause(situation, finding) for finding in _findings(situation) if finding.code == _FAULTY_TUNNEL)


def _has_storage_alert(situation: Situation, node: str) -> bool:
    sql = "SELECT 1 FROM storage_health WHERE node = ? AND kind IN ('database', 'pool') AND instr(findings, '-full')"
    return situation.db.one(sql, (node,)) is not None


def _center_certificate(situation: Situation, *, has_expired: bool) -> Iterator[Cause]:
    certificate = certificates.get_certificate(situation.db)
    if certificate is None or not certificate.ends_soon(situation.now_ms):
        return
    is_over, date = certificate.valid_until_ms <= situation.now_ms, rfc3339(certificate.valid_until_ms)[:10]
    if is_over or not has_expired:
        yield Cause(
            resource="cluster",
            object="center certificate",
            name="center certificate",
            message=phrase("the certificate of the centers has expired on {date}", date=date)
            if has_expired
            else phrase("the certificate of the centers expires on {date}", date=date),
            advice=command(
                "girginosvm cluster certificate show"
                if certificate.source == "acme"
                else "girginosvm cluster certificate set --cert fullchain.pem --key privkey.pem"
            ),
            since_ms=certificate.valid_until_ms if has_expired else 0,
            is_hidden=is_over and not has_expired,
        )


def _expiring(situation: Situation) -> Iterator[Cause]:
    yield from _center_certificate(situation, has_expired=False)
    for finding in _findings(situation):
        if finding.code in (*EXPIRING, *EXPIRED):
            yield _cause(situation, finding, is_explained=finding.code in EXPIRED)


def _expired(situation: Situation) -> Iterator[Cause]:
    yield from _center_certificate(situation, has_expired=True)
    yield from (_cause(situation, finding) for finding in _findings(situation) if finding.code in EXPIRED)


RULES: Final = (
    Rule(
        name="doctor",
        description=phrase("a check of doctor fails on a node"),
        severity="critical",
        delay_s=120,
        find=_critical,
        overview="girginosvm doctor",
    ),
    Rule(
        name="encryption-faulty",
        description=phrase("an encrypted tunnel between nodes does not work"),
        severity="critical",
        delay_s=90,  # nodes test once a minute, so a single failed test raises none
        find=_faulty_tunnels,
        overview="girginosvm status --encryption",
    ),
    Rule(
        name="certificate-expiring",
        description=phrase("a certificate expires soon, and has not been renewed"),
        severity="warning",
        delay_s=3600,
        find=_expiring,
        overview="girginosvm doctor",
        interval_s=60,
    ),
    Rule(
        name="certificate-expired",
        description=phrase("a certificate has expired"),
        severity="critical",
        delay_s=0,
        find=_expired,
        overview="girginosvm doctor",
        interval_s=60,
    ),
)
