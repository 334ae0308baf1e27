"""The part of the recorded log in which a customer gets e-mail, and learns of planned maintenance."""

from __future__ import annotations

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.portal.commands import EnablePortal
from girginosvm.features.monitoring.alert_channel.commands import RemoveAlertChannel, StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.mail import maintenance_commands as maintenance
from girginosvm.features.tenants.mail.deliveries import BeginMail, CollectMail, RecordForgottenPassword, ReportMail
from girginosvm.features.tenants.mail.settings_commands import ChangeMail, RecordTestMail, SetMailLanguage
from girginosvm.features.tenants.suspension.commands import SuspendCustomer
from girginosvm.features.tenants.tenant.user_commands import RecordTenant
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder

_ERROR = phrase("{text}", text="no route")


def record_mail(log: LogRecorder) -> None:
    """An invitation is sent, a link for a new password refused, and the notice of a suspension has to wait."""
    if log.engine.reader.level < 4:
        return
    log.expect_refusal("mail-channel-needed", ChangeMail(enabled=True))
    settings = ChannelSettings(kind="email", host="mail.example.org", port=25, sender="cloud@example.org")
    channel = log.run(StoreAlertChannel(name="customers", settings=settings))["channel"]
    log.run(EnablePortal(public_url="https://portal.example.org"))
    log.run(ChangeMail(channel=channel, logins=("tiny=cirros",)))
    for enabled in (True, False, True):
        log.run(ChangeMail(enabled=enabled))
    log.expect_refusal("mail-channel-needed", RemoveAlertChannel(channel=channel))
    log.run(RecordTestMail(to="me@example.org"))
    customer = log.run(CreateCustomer(name="mailed", email="ops@mailed.example"))["id"]
    log.run(SetMailLanguage(customer=customer, language="tr"))
    email = "ada@mailed.example"
    log.run(RecordTenant(customer=customer, email=email, role="owner", password_hash="a", invitation_hash=digest("m")))
    log.run(RecordForgottenPassword(email=email, client=digest("192.0.2.1")))
    log.run(SuspendCustomer(customer=customer))
    log.run(CollectMail())
    refusal = Attempt(_ERROR, is_refused=True, is_final=True)
    for kind, result in (("invitation", Attempt()), ("password", refusal), ("suspension", Attempt(_ERROR))):
        (mail,) = (row["id"] for row in log.engine.rows("SELECT id FROM mail WHERE kind = ?", kind))
        log.run(BeginMail(mail=mail, attempt=kind, link_hashes=(digest(kind),)))
        log.run(ReportMail(mail=mail, attempt=kind, result=result))
    start, end = (rfc3339(log.engine.now_ms + hours * 3_600_000) for hours in (1, 2))
    planned = log.run(maintenance.AnnounceMaintenance(starts_at=start, ends_at=end, text="A reboot.", nodes=(NODE,)))[
        "id"
    ]
    log.run(maintenance.QueueMaintenanceMail(maintenance=planned, revision=1, customers=(customer,)))
    log.run(maintenance.ChangeMaintenance(maintenance=planned, text_tr="Yeniden başlatma."))
    log.run(maintenance.CancelMaintenance(maintenance=planned))
    log.expect_refusal("maintenance-closed", maintenance.CancelMaintenance(maintenance=planned))
