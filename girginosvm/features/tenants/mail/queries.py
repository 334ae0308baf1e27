"""Shows the settings of e-mail to customers, its queue, and the languages of a customer."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.texts.stored_messages import decode_message, decode_text
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.monitoring.alert_channel.records import find_channel
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.tenants.mail import records
from girginosvm.features.tenants.mail.responses import (
    CustomerMail,
    CustomerMails,
    MailLanguage,
    MailLanguages,
    MailStatus,
)
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.sqlite import Row

_MAILS: Final = "SELECT *, (SELECT name FROM customer WHERE id = mail.customer) AS customer_name FROM mail"
_COLUMNS: Final = {
    **{name: name for name in ("id", "kind", "recipient", "state", "attempts")},
    "customer": "customer_name",
    "created_at": "created_index",
}


def describe_settings(db: Database) -> MailStatus:
    """Return the settings, and the state of the queue."""
    settings = records.get_settings(db)
    channel = find_channel(db, settings.channel)
    return MailStatus(
        enabled=settings.is_enabled,
        channel=channel.name if channel else "",
        sender=settings.sender or (channel.settings.sender if channel else ""),
        language=settings.language,
        logins=settings.logins.split(),
        pending=records.count_mails(db, "pending"),
        failed=records.count_mails(db, "failed"),
        error=decode_text(settings.error, ""),
        error_said=decode_message(settings.error, ""),
    )


def describe_languages(db: Database, customer: str) -> MailLanguages:
    """Return the language of a customer, and then that of each of its users."""
    sql = "SELECT id, email FROM tenant_user WHERE customer = ? ORDER BY email"
    emails = {"": get_customer(db, customer).email, **db.mapping(sql, (customer,))}
    return MailLanguages(
        [
            MailLanguage(
                recipient="user" if user else "customer",
                email=email,
                language=records.language_of(db, customer, user),
                chosen=records.chosen_language(db, customer, user) is not None,
            )
            for user, email in emails.items()
        ]
    )


@action(
    "GET /v1/mail",
    cli="portal mail status",
    permission="mail.read",
    summary="Show whether customers get e-mail, and how many e-mails are queued",
    response=MailStatus,
)
class ShowMail(Query, frozen=True, kw_only=True):
    """If the server cannot be reached, it also shows why."""

    etag_rows = (("mail_settings", "one"),)

    def fetch(self, reader: Reader) -> MailStatus:
        return describe_settings(reader)


@action(
    "GET /v1/mail/messages",
    cli="portal mail list",
    permission="mail.read",
    summary="List the e-mails to customers, newest first",
    response=CustomerMails,
    examples=("girginosvm portal mail list --filter state=failed",),
)
class ListMails(ListQuery, frozen=True, kw_only=True):
    """Lists all queued e-mails, and the last 1,000 in each other state, with the reason for each failure. The texts of
    the e-mails are not kept.
    """

    def fetch(self, reader: Reader) -> CustomerMails:
        request = msgspec.structs.replace(self, sort=self.sort or "-created_at")
        rows, cursor = fetch_page(reader, _MAILS, _COLUMNS, request)
        return CustomerMails([_to_mail(row) for row in rows], cursor)


def _to_mail(row: Row) -> CustomerMail:
    error, said = decode_text(row["error"], ""), decode_message(row["error"], "")
    return to_answer(CustomerMail, row, customer=row["customer_name"], error=error, error_said=said)


@action(
    "GET /v1/customers/{customer}/language",
    cli="customer language show",
    permission="tenant.read",
    summary="Show the languages of the e-mails to a customer and to its users",
    response=MailLanguages,
)
class ShowMailLanguages(Query, frozen=True, kw_only=True):
    """A user who has chosen no language gets the customer's language. A customer without a language gets the language
    that is set with `portal set --mail`.
    """

    etag_rows = (("mail_language", "customer"),)

    customer: CustomerRef

    def fetch(self, reader: Reader) -> MailLanguages:
        return describe_languages(reader, self.customer)
