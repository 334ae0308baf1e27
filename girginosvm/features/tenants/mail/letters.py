"""Writes an e-mail from what the database says at the moment when it is sent."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from girginosvm.core.parsing.units import format_size
from girginosvm.features.access.customer.records import Customer
from girginosvm.features.access.customer.service import customer_of_vm, get_customer
from girginosvm.features.access.portal import service as portal
from girginosvm.features.monitoring.alert_channel.letter import Letter
from girginosvm.features.monitoring.alert_channel.records import StoredChannel
from girginosvm.features.monitoring.alert_channel.wording import one_line
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.mail import maintenance_records, records, vm_facts
from girginosvm.features.tenants.mail.addresses import smtp_address
from girginosvm.features.tenants.mail.deliveries import RESET_LINK_MS
from girginosvm.features.tenants.mail.records import Language, StoredMail
from girginosvm.features.tenants.mail.texts import TEXTS
from girginosvm.features.tenants.tenant.records import TenantUser, find_link, find_user_by_id
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import find_suspension
from girginosvm.state.reader import Reader

_MAX_NAMED_VMS: Final = 100


class _Writer:
    """Has the operator's name and the portal's configured address, from which every link is built."""

    def __init__(self, reader: Reader, channel: StoredChannel, language: Language) -> None:
        settings = portal.get_settings(reader)
        self.reader, self.language, self.url, self._support = reader, language, settings.public_url, settings.support
        self._sender = records.get_settings(reader).sender or channel.settings.sender
        self.brand = settings.name or self._sender.rpartition("@")[2]

    def say(self, key: str, **values: object) -> str:
        """Return a sentence in the recipient's language."""
        return TEXTS[self.language][key].format(brand=self.brand, **values)

    def date(self, at_ms: int) -> str:
        """Return the day of a time, in UTC."""
        day = rfc3339(at_ms)[:10]
        return ".".join(reversed(day.split("-"))) if self.language == "tr" else day

    def time(self, at_ms: int) -> str:
        """Return a time to the minute, in UTC."""
        return f"{self.date(at_ms)} {rfc3339(at_ms)[11:16]} UTC"

    def letter(self, key: str, paragraphs: list[str], recipient: str, message_id: str, has_secret: bool) -> Letter:
        """Return the e-mail with the subject of ``key``, a greeting, and the operator's signature."""
        contacts = (
            self.url and self.say("portal", url=self.url),
            self._support and self.say("support", support=self._support),
        )
        signature = "\n".join(("-- ", self.brand, *filter(None, contacts)))
        return Letter(
            id=message_id,
            sender=self._sender,
            sender_name=self.brand,
            reply_to=smtp_address(self._support),
            recipient=smtp_address(recipient),
            language=self.language,
            subject=f"{self.brand}: {self.say(f'{key}.subject')}",
            text="\n\n".join((self.say("greeting"), *paragraphs, signature)),
            has_secret=has_secret,
        )


def trial_letter(reader: Reader, channel: StoredChannel, recipient: str, language: Language, message_id: str) -> Letter:
    """Return the test e-mail."""
    writer = _Writer(reader, channel, language)
    return writer.letter("test", [writer.say("test")], recipient, message_id, False)


def write_letter(reader: Reader, channel: StoredChannel, mail: StoredMail, secrets: Mapping[str, str]) -> Letter | None:
    """Return the e-mail, or None if what it is about has just gone. ``secrets`` are those of its links, by hash."""
    if mail.kind in records.KINDS_WITH_LINK:
        return _link_letter(reader, channel, mail, secrets)
    customer, key = get_customer(reader, mail.customer), str(mail.kind)
    writer = _Writer(reader, channel, records.language_of(reader, customer.id))
    if mail.kind.startswith("maintenance"):
        paragraphs = list(_maintenance(writer, mail))
    elif mail.about == customer.id:
        reason = customer.suspension_reason if mail.kind == "suspension" else ""
        paragraphs = [writer.say(key, customer=customer.name), *_reason(writer, reason)]
    else:
        key = f"{key}.vm" if key.startswith("suspension") else key
        paragraphs = _about_vm(writer, customer, key, mail.about)
    return writer.letter(key, paragraphs, mail.recipient, mail.id, False) if paragraphs else None


def _link_letter(reader: Reader, channel: StoredChannel, mail: StoredMail, secrets: Mapping[str, str]) -> Letter | None:
    """Each attempt has other links, so it has a Message-ID of its own: a mailbox must not drop it as a duplicate."""
    found: list[tuple[TenantUser, str]] = []
    for secret_hash in mail.links.split():
        link = find_link(reader, secret_hash, reader.log_time_ms)
        if user := find_user_by_id(reader, link.user) if link else None:
            found.append((user, secrets[secret_hash]))
    if not found or not portal.public_url(reader):
        return None
    writer = _Writer(reader, channel, records.language_of(reader, found[0][0].customer, found[0][0].id))
    page, key = ("invitation", "invitation") if mail.kind == "invitation" else ("reset", "password.link")
    links = [
        f"{writer.say(key, customer=get_customer(reader, user.customer).name)}\n{writer.url}/#/{page}/{secret}"
        for user, secret in found
    ]
    if mail.kind == "invitation":
        paragraphs = [*links, writer.say("invitation.end", time=writer.time(mail.occasion))]
    else:
        paragraphs = [writer.say("password"), *links, writer.say("password.end", minutes=RESET_LINK_MS // 60_000)]
    return writer.letter(mail.kind, paragraphs, mail.recipient, f"{mail.id}.{mail.attempt}", True)


def _reason(writer: _Writer, reason: str) -> list[str]:
    return [writer.say("suspension.reason", reason=one_line(reason, 1000))] if reason else []


def _about_vm(writer: _Writer, customer: Customer, key: str, vm: str) -> list[str]:
    reader = writer.reader
    if customer_of_vm(reader, vm) != customer:
        return []
    name, page = get_vm(reader, vm).name, [f"{writer.url}/#/vms/{vm}"] if writer.url else []
    if key == "new-vm":
        ways = vm_facts.ways_in(reader, vm, customer.id, has_portal=bool(writer.url))
        facts = ("\n".join(_new_vm_lines(writer, vm)), " ".join(writer.say(f"new-vm.{way}") for way in ways))
        return [writer.say(key, vm=name), *filter(None, facts), writer.say("new-vm.end"), *page]
    if key != "traffic":
        suspension = find_suspension(reader, vm)
        return [writer.say(key, vm=name), *_reason(writer, suspension.reason if suspension else ""), *page]
    traffic = vm_facts.low_traffic(reader, vm, reader.log_time_ms)
    if traffic is None:
        return []
    used, volume = (format_size(size) for size in (traffic.counted_bytes, traffic.volume.volume_bytes))
    if writer.language == "tr":
        used, volume = (text.translate(str.maketrans(".,", ",.")) for text in (used, volume))
    mbit_s = traffic.volume.throttled_mbit_s
    slowed = [writer.say("traffic.slowed", mbit_s=mbit_s)] if mbit_s else []
    return [writer.say(key, vm=name, used=used, volume=volume, date=writer.date(traffic.until_ms)), *slowed, *page]


def _new_vm_lines(writer: _Writer, vm: str) -> Iterator[str]:
    row, addresses = get_vm(writer.reader, vm), vm_facts.addresses(writer.reader, vm)
    yield writer.say("new-vm.image", image=row.image_name)
    yield from (writer.say("new-vm.address", address=address) for address in addresses)
    if not addresses:
        yield writer.say("new-vm.no-address")
    yield from (writer.say(f"new-vm.{key}", login=name) for key, name in vm_facts.logins(writer.reader, row))
    if row.user_data:
        yield writer.say("new-vm.user-data")


def _maintenance(writer: _Writer, mail: StoredMail) -> Iterator[str]:
    row = maintenance_records.find_maintenance(writer.reader, mail.about)
    if row is None or row.revision != mail.occasion:
        return
    yield writer.say(mail.kind)
    yield writer.say("maintenance.time", start=writer.time(row.starts_at_ms), end=writer.time(row.ends_at_ms))
    if names := maintenance_records.vms_of(writer.reader, mail.customer, row.id):
        more = len(names) - _MAX_NAMED_VMS
        listed = ", ".join(names[:_MAX_NAMED_VMS]) + (f" {writer.say('more', count=more)}" if more > 0 else "")
        yield writer.say("maintenance.vms", vms=listed)
    text = row.text_tr if writer.language == "tr" and row.text_tr else row.text
    yield "\n".join(one_line(line, len(text)) for line in text.splitlines())
