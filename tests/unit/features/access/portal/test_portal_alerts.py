"""The alerts about the tenant portal."""

from girginosvm.features.access.portal.certificate_commands import StorePortalCertificate
from girginosvm.features.access.portal.commands import DisablePortal, EnablePortal, ReportPortal
from girginosvm.features.monitoring.alert.rules import RULES
from girginosvm.features.monitoring.alert.rules.rule import DAY_MS, Situation
from tests.support.feature_engine import NODE


def causes(engine, rule, later_ms=0):
    return [cause.object for cause in RULES[rule].find(Situation(engine.reader, engine.now_ms + later_ms, "c1"))]


def test_alert_lasts_while_an_enabled_portal_does_not_answer(engine):
    engine.furnish()
    engine.run(EnablePortal(public_url="https://portal.example.net"))
    for state, expected in (("not-running", [NODE]), ("serving", []), ("port-taken", [NODE])):
        engine.run(ReportPortal(node=NODE, state=state, bind="192.0.2.1:1998"))
        assert causes(engine, "portal-down") == expected
    engine.run(DisablePortal())
    assert causes(engine, "portal-down") == []


def test_alert_begins_21_days_before_the_certificate_expires(engine):
    engine.run(EnablePortal(public_url="https://portal.example.net"))
    texts = {"chain": "c", "key": "sealed:1:x", "issuer": "CA", "fingerprint": "f"}
    times = {"valid_from_ms": engine.now_ms, "valid_until_ms": engine.now_ms + 30 * DAY_MS}
    engine.run(StorePortalCertificate(names=("portal.example.net",), **texts, **times))
    found = [len(causes(engine, "portal-certificate-expiring", days * DAY_MS)) for days in (8, 10, 31)]
    assert found == [0, 1, 1]
