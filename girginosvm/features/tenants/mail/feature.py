"""The manifest of the feature ``mail``. Its reconciler starts with those of the alert channels, also on a witness."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.tenants.mail import (
    deliveries,
    maintenance_commands,
    maintenance_queries,
    maintenance_records,
    outbox,
    queries,
    requests,
    routes,
    schema,
    settings_commands,
)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.tenants.mail.handlers import HANDLERS  # only the agent needs them

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="mail",
    resolvers={"maintenance": maintenance_records.find_id},
    object_names={"maintenance": "SELECT id, id AS name FROM maintenance"},
    actions=(
        queries.ShowMail,
        queries.ListMails,
        queries.ShowMailLanguages,
        requests.SendTestMail,
        settings_commands.ChangeMail,
        settings_commands.RecordTestMail,
        settings_commands.SetMailLanguage,
        deliveries.RecordForgottenPassword,
        deliveries.CollectMail,
        deliveries.BeginMail,
        deliveries.ReportMail,
        maintenance_queries.ListMaintenance,
        maintenance_commands.AnnounceMaintenance,
        maintenance_commands.ChangeMaintenance,
        maintenance_commands.CancelMaintenance,
        maintenance_commands.QueueMaintenanceMail,
    ),
    tenant_api=routes.TENANT_API,
    schema=schema.CHANGES,
    holdings=(
        Holding("mail_settings", restore=Call(outbox.begin_at_present)),
        Holding("mail", customer=Delete()),
        Holding("mail_language", customer=Delete()),
        Holding("maintenance_node", node=Delete(), restore=Keep()),
        Holding("maintenance_vm", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()),
        Holding("maintenance_told", customer=Delete()),
    ),
    before_command=settings_commands.keep_channel,
    handlers=_handlers,
    admin_permissions=("mail.change",),
    event_messages={
        "mail.enabled": "e-mail to customers was switched on",
        "mail.disabled": "e-mail to customers was switched off",
        "mail.changed": "the settings of e-mail to customers were changed",
        "mail.tested": "a test e-mail was sent to {email}",
        "mail.language-set": "e-mails to {name} are now in the language {language}",
        "mail.reset-requested": "a link for a new password was requested for {email} of customer {customer}",
        "mail.failed": "an e-mail for customer {customer} was given up: {why}",
        "maintenance.announced": "maintenance from {start} to {end} was announced",
        "maintenance.changed": "the maintenance from {start} to {end} was changed",
        "maintenance.cancelled": "the maintenance from {start} to {end} was cancelled",
    },
)
