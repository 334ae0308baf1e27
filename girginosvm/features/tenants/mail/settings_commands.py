"""The commands that switch e-mail on and off, choose its server and sender, and set languages."""

from __future__ import annotations

import re
from typing import Annotated, Final, Literal, Self

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.monitoring.alert_channel.commands import RemoveAlertChannel
from girginosvm.features.monitoring.alert_channel.records import StoredChannel, find_channel
from girginosvm.features.tenants.mail import outbox, queries, records
from girginosvm.features.tenants.mail.addresses import smtp_address
from girginosvm.features.tenants.mail.records import Language
from girginosvm.features.tenants.mail.responses import MailLanguages, MailStatus
from girginosvm.features.tenants.tenant import service as users
from girginosvm.features.tenants.tenant.records import get_user
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

LanguageChoice = Annotated[
    Literal["en", "tr", "default"],
    field("en: English; tr: Turkish; default: the customer's language, or else the provider's."),
]
_NAMED_ADDRESS: Final = re.compile(r"[^<>@]*<([^<>]+)>\s*")
_LOGIN: Final = re.compile(r"[A-Za-z0-9._-]{1,63}=[A-Za-z0-9._-]{1,32}")
_Login = Annotated[str, field("", max_length=100)]


def invalid(name: str, detail: Message) -> Invalid:
    """Return the error for the value of one field."""
    return Invalid("body-invalid", detail, errors=(field_error(f"/{name}", detail),))


def parse_address(name: str, text: str) -> str:
    """Return the address in a field. Raises Invalid."""
    if address := smtp_address(text.strip()):
        return address
    raise invalid(name, phrase("{text} is not an address such as ops@example.com", text=repr(text)))


def get_mail_channel(db: Database, channel: str) -> StoredChannel:
    """Return the alert channel with this ID. Raises Conflict ``mail-channel-needed`` unless it sends e-mail."""
    row = find_channel(db, channel)
    if row is None or row.kind != "email":
        detail = phrase("e-mail to customers needs an alert channel of the kind email, whose SMTP server it uses")
        raise Conflict("mail-channel-needed", detail, hint="girginosvm portal set --mail --channel NAME")
    return row


def keep_channel(tx: Tx, command: Command) -> None:
    """Refuse to remove the alert channel through which customers get e-mail."""
    if not isinstance(command, RemoveAlertChannel):
        return
    settings, channel = records.get_settings(tx), find_channel(tx, command.channel)
    if settings.is_enabled and channel and channel.id == settings.channel:
        detail = phrase(
            "e-mail to customers uses channel {name}; choose another one, or switch that e-mail off", name=channel.name
        )
        raise Conflict("mail-channel-needed", detail, hint="girginosvm portal set --mail --channel NAME")


@action(
    "POST /v1/mail/settings",
    cli="portal mail set",
    permission="mail.change",
    summary="Switch e-mail to customers on or off, and choose its server",
    audit="change the settings of e-mail to customers",
    response=MailStatus,
    levels=(4,),
    examples=("girginosvm portal set --mail --channel ops --from cloud@example.net --enabled",),
)
class ChangeMail(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change. Switching e-mail off drops the queued e-mails, and nothing is sent
    later about events that happen while it is off.
    """

    enabled: Annotated[bool | None, field("Send e-mail to customers.")] = None
    channel: Annotated[
        Annotated[str, field("", max_length=63)] | None,
        field("Alert channel of the kind email. Its server is used, but not its recipients.", resource="channel"),
    ] = None
    sender: Annotated[
        Annotated[str, field("", max_length=254)] | None,
        field("Address of the sender; empty: the channel's sender address.", flag="from"),
    ] = None
    language: Annotated[Language | None, field("Language for customers who have chosen none.")] = None
    logins: Annotated[
        Annotated[tuple[_Login, ...], field("", max_length=200)] | None,
        field("Login names for the e-mail about a new VM, each as IMAGE=NAME. Replaces the list.", separated=True),
    ] = None

    def with_defaults(self, reader: Reader, actor: Actor) -> Self:
        """Take the address out of `Name <address>`. The name in an e-mail is always that of the portal."""
        return self._with_bare_sender()

    def _with_bare_sender(self) -> Self:
        named = _NAMED_ADDRESS.fullmatch(self.sender or "")
        return msgspec.structs.replace(self, sender=named[1]) if named else self

    def validate(self) -> None:
        """Check all values."""
        if not self._with_bare_sender()._changes():
            raise invalid("enabled", phrase("nothing to change: give at least one setting"))

    def apply(self, tx: Tx) -> MailStatus:
        before, changes = records.get_settings(tx), self._changes()
        after = msgspec.structs.replace(before, **changes)
        if after.is_enabled or self.channel:
            get_mail_channel(tx, after.channel)
        tx.execute("DELETE FROM mail_settings WHERE one = ?", (1,))
        tx.insert("mail_settings", one=1, **msgspec.structs.asdict(after))
        kind = "mail.changed"
        if after.is_enabled != before.is_enabled:
            kind = "mail.enabled" if after.is_enabled else "mail.disabled"
            outbox.begin_at_present(tx)
        outbox.retry_now(tx)
        tx.event(kind, "portal", "", event_text(kind))
        return queries.describe_settings(tx)

    def _changes(self) -> dict[str, str | bool]:
        """Return the given settings as they are stored. Raises Invalid."""
        logins = None if self.logins is None else [entry.strip() for entry in self.logins if entry.strip()]
        if wrong := next((entry for entry in logins or () if not _LOGIN.fullmatch(entry)), None):
            raise invalid(
                "logins", phrase("expected IMAGE=NAME, such as debian-12=debian, not {text}", text=repr(wrong))
            )
        given: dict[str, str | bool | None] = {
            "is_enabled": self.enabled,
            "channel": self.channel,
            "sender": self.sender and parse_address("sender", self.sender),
            "language": self.language,
            "logins": None if logins is None else " ".join(logins),
        }
        return {name: value for name, value in given.items() if value is not None}


@action(
    "POST /v1/mail/tests",
    permission="mail.report",
    summary="Record that a test e-mail was sent",
    audit="record a test e-mail",
    response=dict[str, str],
    levels=(4,),
)
class RecordTestMail(Command, frozen=True, kw_only=True):
    """The server works, so the e-mails that wait are tried at once."""

    to: Annotated[str, field("Its recipient.", max_length=400)]

    def apply(self, tx: Tx) -> dict[str, str]:
        outbox.retry_now(tx)
        tx.execute("UPDATE mail_settings SET error = ?", ("",))
        tx.event("mail.tested", "portal", "", event_text("mail.tested", email=self.to))
        return {}


@action(
    "POST /v1/customers/{customer}/language",
    cli="customer language set",
    permission="tenant.change",
    summary="Set the language of the e-mails to a customer or to one of its users",
    audit="set the language of customer {customer}",
    response=MailLanguages,
    levels=(4,),
    positionals=("language",),
    examples=(
        "girginosvm customer set acme --language tr",
        "girginosvm customer set acme --language en --user ada@acme.io",
    ),
)
class SetMailLanguage(Command, frozen=True, kw_only=True):
    """The language also applies to queued e-mails. Tenants can choose it in the portal, too."""

    customer: CustomerRef
    language: LanguageChoice
    user: Annotated[str, field("E-mail address or ID of a user; default: the customer.", max_length=254)] = ""

    def apply(self, tx: Tx) -> MailLanguages:
        users.check_sender(tx, self.customer)
        customer = get_customer(tx, self.customer)
        user = get_user(tx, customer.id, self.user) if self.user else None
        key = (customer.id, user.id if user else "")
        tx.execute(
            "DELETE FROM mail_language WHERE customer = ?1 AND (user = ?2 OR (user <> '' AND user NOT IN "
            "(SELECT id FROM tenant_user WHERE customer = ?1)))",
            key,
        )
        if self.language != "default":
            tx.execute("INSERT INTO mail_language VALUES (?, ?, ?)", (*key, self.language))
        name = user.email if user else customer.name
        text = event_text("mail.language-set", name=name, language=records.language_of(tx, *key))
        tx.event("mail.language-set", "customer", customer.id, text)
        return queries.describe_languages(tx, customer.id)
