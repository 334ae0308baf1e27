"""The orders of the portal's certificate in the database. ``tests/integration/test_acme.py`` has a real CA."""

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, PreconditionFailed
from girginosvm.features.access.center import acme_commands as orders
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.certificate_commands import StoreCertificate
from girginosvm.features.access.portal import acme
from girginosvm.features.access.portal.certificate_commands import RemovePortalCertificate, StorePortalAcmeAccount
from girginosvm.features.access.portal.commands import DisablePortal, EnablePortal
from girginosvm.features.access.portal.queries import ShowPortal
from girginosvm.features.monitoring.alert.rules.rule import DAY_MS
from girginosvm.features.monitoring.diagnostics.cluster_checks import check_portal_certificate
from girginosvm.features.monitoring.diagnostics.facts import Situation
from tests.support.feature_engine import NODE
from tests.support.recorded_portal import CERTIFICATE
from tests.unit.features.access.portal.test_portal_alerts import causes

ACCOUNT = StorePortalAcmeAccount(email="", directory="https://ca.example/dir", key="sealed")


def begin(engine):
    engine.furnish()
    engine.run(EnablePortal(public_url="https://portal.example.net"))
    engine.run(ACCOUNT)
    return start(engine)


def start(engine):
    return engine.run(orders.StartAcmeOrder(node=NODE, holder="portal"))["order"]


def issue(engine, order, days=90):
    engine.run(
        replace(CERTIFICATE, order=order, valid_from_ms=engine.now_ms, valid_until_ms=engine.now_ms + days * DAY_MS)
    )


def days_until_order(engine):
    return max(0, round((acme.get_order_plan(engine.reader).due_ms - engine.now_ms) / DAY_MS))


def test_order_needs_an_enabled_portal_with_a_dns_name(engine):
    for command in (DisablePortal(), EnablePortal(public_url="https://192.0.2.1:1998")):
        engine.run(command)
        with pytest.raises(Conflict, match="no public URL with a DNS name"):
            engine.run(ACCOUNT)


def test_certificate_is_ordered_again_after_two_thirds_or_for_another_name(engine):
    issue(engine, begin(engine))
    assert (ShowPortal().fetch(engine.reader).certificate, days_until_order(engine)) == ("acme", 60)
    assert certificates.get_certificate(engine.reader) is None
    engine.run(EnablePortal(public_url="https://cloud.example.net"))
    assert (acme.get_order_plan(engine.reader).names, days_until_order(engine)) == (("cloud.example.net",), 0)
    engine.run(DisablePortal())
    assert acme.get_order_plan(engine.reader) is None


@pytest.mark.parametrize("command", [CERTIFICATE, RemovePortalCertificate()], ids=["file", "removal"])
def test_file_or_removal_ends_the_orders(engine, command):
    order = begin(engine)
    engine.run(orders.PublishChallenges(order=order, challenges=(orders.ChallengeAnswer("t", "a"),)))
    engine.run(command)
    assert (ShowPortal().fetch(engine.reader).acme, certificates.list_challenges(engine.reader)) == (None, ())
    with pytest.raises(PreconditionFailed):
        issue(engine, order)


def test_changes_of_the_centers_certificate_leave_the_portals_order_alone(engine):
    order = begin(engine)
    engine.run(orders.PublishChallenges(order=order, challenges=(orders.ChallengeAnswer("t", "a"),)))
    values = {name: getattr(CERTIFICATE, name) for name in CERTIFICATE.__struct_fields__}
    with pytest.raises(PreconditionFailed):
        engine.run(StoreCertificate(source="acme", **values | {"order": order}))
    engine.run(StoreCertificate(source="file", **values))
    assert [challenge.token for challenge in certificates.list_challenges(engine.reader)] == ["t"]


def test_failed_renewal_is_an_alert_and_a_finding_until_an_order_succeeds(engine):
    issue(engine, begin(engine), days=6)
    assert [len(causes(engine, "portal-certificate-expiring", int(days * DAY_MS))) for days in (4.5, 5.5)] == [0, 1]
    engine.run(orders.ReportAcmeFailure(order=start(engine), code="acme-unreachable", problem="no CA answers"))
    assert causes(engine, "portal-renewal-failed") == ["portal certificate"]
    (result,) = check_portal_certificate(Situation(engine.reader, "", engine.now_ms))
    assert (result.code, result.values["why"]) == ("portal.problem", "no CA answers")
    engine.run(ACCOUNT)
    assert (ShowPortal().fetch(engine.reader).certificate, days_until_order(engine)) == ("acme", 0)
    issue(engine, start(engine))
    assert causes(engine, "portal-renewal-failed") == []
