"""The queue of e-mails: its switch, a server that fails, a new leader, and its bounds."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import HostError, NoQuorum
from girginosvm.features.access.customer.commands import ChangeCustomer, RemoveCustomer
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.cluster_restore.origin import RecordOrigin
from girginosvm.features.monitoring.alert.rules import RULES
from girginosvm.features.monitoring.alert.rules.rule import Situation
from girginosvm.features.monitoring.alert_channel.commands import RemoveAlertChannel
from girginosvm.features.monitoring.alert_channel.sending import mail as smtp
from girginosvm.features.tenants.customer_end.commands import EndCustomer
from girginosvm.features.tenants.mail import causes, outbox, records
from girginosvm.features.tenants.mail.deliveries import ATTEMPT_MS, BeginMail, CollectMail, ReportMail
from girginosvm.features.tenants.mail.queries import ShowMail
from girginosvm.features.tenants.mail.requests import SendTestMail
from girginosvm.features.tenants.mail.settings_commands import ChangeMail
from girginosvm.features.tenants.suspension.commands import SuspendCustomer, UnsuspendCustomer
from tests.support.customer_mail import MINUTE_MS, MailCluster
from tests.support.feature_engine import ADMIN, NODE


def suspend_both(cloud: MailCluster) -> None:
    for customer in (cloud.acme, cloud.beta):
        cloud.run(SuspendCustomer(customer=customer))


def take_server_away(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise ConnectionRefusedError(111, "refused")

    monkeypatch.setattr(smtp, "_submit", refuse)


async def test_nothing_but_a_test_is_sent_while_mail_is_off(cloud: MailCluster) -> None:
    cloud.expect_refusal("mail-channel-needed", RemoveAlertChannel(channel=cloud.channel))
    cloud.run(ChangeMail(enabled=False))
    suspend_both(cloud)
    assert await cloud.deliver() == []
    await cloud.portal.as_operator(SendTestMail(to="me@example.net", language="tr"))
    assert [mail.recipients for mail in cloud.server.mails] == [["me@example.net"]]
    cloud.server.refusals["me@example.net"] = "550 5.1.1 unknown"
    with pytest.raises(HostError, match=r"550 5\.1\.1 unknown"):
        await cloud.portal.as_operator(SendTestMail(to="me@example.net"))
    cloud.run(ChangeMail(enabled=True))
    assert await cloud.deliver() == []
    cloud.run(ChangeMail(enabled=False))
    cloud.run(RemoveAlertChannel(channel=cloud.channel))
    cloud.expect_refusal("mail-channel-needed", ChangeMail(enabled=True))


async def test_sender_can_be_given_with_a_name(cloud: MailCluster) -> None:
    command = ChangeMail(sender='"Acme, Inc." <billing@example.net>')
    await cloud.portal.api.command(command, ADMIN, idempotency_key="", reason="")
    assert ShowMail().fetch(cloud.engine.reader).sender == "billing@example.net"


async def test_mails_wait_for_a_server_that_is_away_and_outdated_ones_are_dropped(cloud: MailCluster) -> None:
    suspend_both(cloud)
    with pytest.MonkeyPatch.context() as patch:
        take_server_away(patch)
        await cloud.deliver()
    status = ShowMail().fetch(cloud.engine.reader)
    assert (status.pending, "Connection refused" in status.error) == (2, True)
    assert sum(row.attempts for row in cloud.listed("pending")) == 1
    cloud.run(UnsuspendCustomer(customer=cloud.beta))
    cloud.run(ChangeCustomer(customer=cloud.acme, email="new@acme.io"))
    cloud.change_leader()
    cloud.pass_time(MINUTE_MS)
    sent = {mail.recipients[0]: "no longer" in mail.message["Subject"] for mail in await cloud.deliver()}
    assert (sent, len(cloud.server.mails)) == ({"new@acme.io": False, "ops@beta.io": True}, 2)
    assert ShowMail().fetch(cloud.engine.reader).error == ""


async def test_mail_is_given_up_after_three_days_with_the_reason(cloud: MailCluster, monkeypatch) -> None:
    take_server_away(monkeypatch)
    suspend_both(cloud)
    await cloud.deliver()
    cloud.pass_time(outbox.RETRY_PERIOD_MS)
    await cloud.deliver()
    assert ["Connection refused" in row.error for row in cloud.listed("failed")] == [True, True]
    assert len(cloud.engine.event_texts("mail.failed")) == 2


@pytest.mark.parametrize(
    ("reply", "state"), [("550 5.1.1 unknown", "failed"), ("450 later", "pending"), ("554 5.7.1 no relay", "pending")]
)
async def test_refused_recipient_delays_no_other(cloud: MailCluster, reply: str, state: str) -> None:
    cloud.server.refusals["ops@acme.io"] = reply
    suspend_both(cloud)
    assert [mail.recipients for mail in await cloud.deliver()] == [["ops@beta.io"]]
    assert [row.error for row in cloud.listed(state)] == [f"the recipient ops@acme.io was refused: {reply}"]
    cloud.server.refusals.clear()
    cloud.pass_time(MINUTE_MS)
    assert len(await cloud.deliver()) == (state == "pending")


async def test_attempt_of_another_leader_is_repeated_only_after_its_time(cloud: MailCluster) -> None:
    cloud.run(SuspendCustomer(customer=cloud.acme))
    cloud.run(CollectMail())
    (row,) = cloud.listed("pending")
    for attempt in ("first", "second"):
        cloud.run(BeginMail(mail=row.id, attempt=attempt))
    assert (records.find_mail(cloud.engine.reader, row.id).attempt, await cloud.deliver()) == ("first", [])
    cloud.pass_time(ATTEMPT_MS)
    assert len(await cloud.deliver()) == 1


async def test_mail_whose_report_fails_is_not_sent_again(cloud: MailCluster, monkeypatch) -> None:
    context = cloud.portal.harness.context
    propose = context.propose

    async def lose_reports(command):
        if isinstance(command, ReportMail):
            raise NoQuorum("no-leader", "no leader")
        return await propose(command)

    cloud.run(SuspendCustomer(customer=cloud.acme))
    monkeypatch.setattr(context, "propose", lose_reports)
    with pytest.raises(NoQuorum):
        await cloud.deliver()
    monkeypatch.setattr(context, "propose", propose)
    cloud.pass_time(ATTEMPT_MS)
    assert (await cloud.deliver(), len(cloud.server.mails), len(cloud.listed("sent"))) == ([], 1, 1)


async def test_full_queue_leaves_events_in_the_log_and_the_history_is_bounded(cloud: MailCluster, monkeypatch) -> None:
    for module, name, value in ((outbox, "MAX_PENDING", 2), (outbox, "MAX_ENDED", 3), (causes, "BATCH", 1)):
        monkeypatch.setattr(module, name, value)
    for number in range(5):
        cloud.run(SuspendCustomer(customer=cloud.add_customer(f"c{number}")))
    with pytest.MonkeyPatch.context() as patch:
        take_server_away(patch)
        await cloud.deliver()
    assert len(cloud.listed("pending")) == 2
    cloud.pass_time(MINUTE_MS)
    assert (len(await cloud.deliver()), len(cloud.listed("sent"))) == (5, 3)


async def test_nothing_of_a_removed_customer_is_sent_or_kept(cloud: MailCluster) -> None:
    cloud.run(SuspendCustomer(customer=cloud.acme))
    cloud.run(CollectMail())
    cloud.run(RemoveCustomer(customer=cloud.acme))
    assert (await cloud.deliver(), cloud.engine.rows("SELECT * FROM mail")) == ([], [])


async def test_customer_that_is_being_ended_is_not_told_that_its_data_stays(cloud: MailCluster) -> None:
    cloud.add_vm("web")
    await cloud.deliver()
    cloud.run(SuspendCustomer(customer=cloud.acme))
    cloud.run(EndCustomer(customer=cloud.acme))
    assert (await cloud.deliver(), len(cloud.listed("obsolete"))) == ([], 1)


async def test_rehearsal_sends_no_mail(cloud: MailCluster) -> None:
    cloud.run(SuspendCustomer(customer=cloud.acme))
    cloud.engine.run(CollectMail())
    cloud.engine.run(RecordOrigin(line_s=0, rehearsal=True))
    cloud.run(SuspendCustomer(customer=cloud.beta))
    assert (await cloud.deliver(), len(cloud.listed("pending"))) == ([], 1)


async def test_restored_center_sends_nothing_until_it_is_confirmed_and_nothing_old(cloud: MailCluster) -> None:
    cloud.run(SuspendCustomer(customer=cloud.acme))
    cloud.engine.run(CollectMail())
    cloud.engine.run(RestoreCluster(member=NODE, name="h1", restore="r", backup="b", backup_at_ms=1, backup_index=1))
    cloud.run(SuspendCustomer(customer=cloud.beta))
    assert await cloud.deliver() == []
    cloud.run(ConfirmRestore(confirm=True))
    assert [mail.recipients for mail in await cloud.deliver()] == [["ops@beta.io"]]


def has_alert_cause(cloud: MailCluster) -> bool:
    return any(RULES["customer-mail-failing"].find(Situation(cloud.engine.reader, cloud.engine.now_ms, "c1")))


async def test_alert_lasts_while_the_server_is_away(cloud: MailCluster) -> None:
    suspend_both(cloud)
    assert not has_alert_cause(cloud)
    with pytest.MonkeyPatch.context() as patch:
        take_server_away(patch)
        await cloud.deliver()
    assert has_alert_cause(cloud)
    cloud.pass_time(MINUTE_MS)
    await cloud.deliver()
    assert not has_alert_cause(cloud)


async def test_alert_for_refusals_needs_three_customers_and_ends_with_a_sent_mail(cloud: MailCluster) -> None:
    third = cloud.add_customer("third")
    cloud.run(ChangeCustomer(customer=third, email="ops@third.io"))
    cloud.server.data_reply = "554 5.7.1 rejected"
    suspend_both(cloud)
    await cloud.deliver()
    assert not has_alert_cause(cloud)
    cloud.run(SuspendCustomer(customer=third))
    await cloud.deliver()
    assert has_alert_cause(cloud)
    cloud.server.data_reply = "250 OK"
    cloud.pass_time(MINUTE_MS)
    for command in (UnsuspendCustomer, SuspendCustomer):
        cloud.run(command(customer=third))
    assert await cloud.deliver()
    assert not has_alert_cause(cloud)
