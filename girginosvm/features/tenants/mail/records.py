"""The settings and the rows of the queue as records, and the functions that load them."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.features.access.portal.service import public_url
from girginosvm.features.shared.restore_pause import is_paused, is_rehearsal
from girginosvm.features.tenants.tenant.records import TenantUser, users_with_password
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

Language = Literal["en", "tr"]
MailKind = Literal[
    "invitation",
    "password",
    "new-vm",
    "traffic",
    "suspension",
    "suspension-end",
    "maintenance",
    "maintenance-changed",
    "maintenance-cancelled",
]
MailState = Literal["pending", "sent", "failed", "obsolete"]
# These go to a user, and have a link. All others go to the customer's own address, which no tenant can choose.
KINDS_WITH_LINK: Final = ("invitation", "password")
MAX_LINKS: Final = 10
# The e-mail about a new VM waits until its node has created it.
_IS_READY: Final = """(kind <> 'new-vm' OR NOT EXISTS (SELECT 1 FROM vm LEFT JOIN vm_found f ON f.vm = vm.id
  WHERE vm.id = mail.about AND ifnull(f.generation, 0) = 0))"""


class MailSettings(Record, frozen=True, kw_only=True):
    """The settings, how far the event log has been read, and whether the server is failing.

    ``channel`` is the ID of the alert channel whose server is used. ``logins`` are ``IMAGE=NAME``, separated by blanks.
    """

    is_enabled: bool = False
    channel: str = ""
    sender: str = ""
    language: Language = "en"
    logins: str = ""
    event_index: int = 0
    event_number: int = 0
    failures: int = 0
    retry_at_ms: int = 0
    error: str = ""


class StoredMail(Record, frozen=True, kw_only=True):
    """One e-mail. ``about`` is the ID of a user, VM, customer or maintenance, or the address of a forgotten password.

    ``occasion`` tells e-mails about the same object apart: the end of an invitation, the revision of a maintenance, or
    the time of the cause. ``attempt`` names the attempt in progress, and ``links`` has the hashes of its links.
    """

    id: str
    customer: str
    kind: MailKind
    about: str
    occasion: int
    recipient: str
    state: MailState
    created_at_ms: int
    expires_at_ms: int
    next_ms: int
    ended_at_ms: int
    attempts: int
    attempt: str
    links: str
    error: str


def get_settings(db: Database) -> MailSettings:
    """Return the settings. Nothing is sent until an administrator has changed them."""
    return db.load_one(MailSettings, "SELECT * FROM mail_settings") or MailSettings()


def is_sending(db: Database) -> bool:
    """Return whether e-mail is on. A rehearsal sends none, nor does a restored cluster until it is confirmed."""
    return get_settings(db).is_enabled and not is_rehearsal(db) and not is_paused(db)


def sends_links(db: Reader | Tx) -> bool:
    """Return whether invitations and links for a new password can be sent."""
    return is_sending(db) and bool(public_url(db))


def find_mail(db: Database, mail: str) -> StoredMail | None:
    """Return the e-mail with this ID, or None."""
    return db.load_one(StoredMail, "SELECT * FROM mail WHERE id = ?", (mail,))


def next_due(db: Database, now_ms: int) -> StoredMail | None:
    """Return the e-mail to send now, or None. A user waits for those with a link, and none that fails blocks others."""
    if not is_sending(db) or get_settings(db).retry_at_ms > now_ms:
        return None
    sql = f"""SELECT * FROM mail WHERE state = 'pending' AND next_ms <= ?1 AND expires_at_ms > ?1 AND {_IS_READY}
    ORDER BY attempts, kind NOT IN {KINDS_WITH_LINK}, created_index, id LIMIT 1"""
    return db.load_one(StoredMail, sql, (now_ms,))


def expired_mails(db: Database, now_ms: int, limit: int) -> list[StoredMail]:
    """Return e-mails that have waited too long, without those that are just being sent."""
    sql = """SELECT * FROM mail WHERE state = 'pending' AND expires_at_ms <= ?1 AND (attempt = '' OR next_ms <= ?1)
    ORDER BY expires_at_ms, id LIMIT ?2"""
    return db.load(StoredMail, sql, (now_ms, limit))


def count_mails(db: Database, state: MailState) -> int:
    """Return how many e-mails have this state."""
    return int(db.value("SELECT count(*) FROM mail WHERE state = ?", (state,)))


def chosen_language(db: Database, customer: str, user: str = "") -> Language | None:
    """Return the language that was set for a customer, or for one of its users."""
    sql = "SELECT language FROM mail_language WHERE customer = ? AND user = ?"
    language: Language | None = db.value(sql, (customer, user))
    return language


def language_of(db: Database, customer: str, user: str = "") -> Language:
    """Return the language of a user, or else that of the customer, or else the default."""
    return chosen_language(db, customer, user) or chosen_language(db, customer) or get_settings(db).language


def resettable_users(db: Database, email: str) -> list[TenantUser]:
    """Return the users with this address who can get a link for a new password, the oldest first.

    A user without a password gets none: that would bring back an invitation that has ended, or bypass the sign-in of a
    billing system.
    """
    return [user for user in users_with_password(db, email) if not user.is_locked][:MAX_LINKS]
