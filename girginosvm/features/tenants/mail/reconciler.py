"""As leader, queues the e-mails to customers, and sends them one after the other."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.letter import Letter
from girginosvm.features.monitoring.alert_channel.records import StoredChannel
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.tenants.mail import causes, letters, maintenance_records, records
from girginosvm.features.tenants.mail.deliveries import BeginMail, CollectMail, ReportMail
from girginosvm.features.tenants.mail.maintenance_commands import QueueMaintenanceMail, has_room
from girginosvm.features.tenants.mail.records import StoredMail
from girginosvm.features.tenants.mail.settings_commands import get_mail_channel
from girginosvm.features.tenants.tenant.handlers import new_secret
from girginosvm.state.reader import Reader

# No table changes when this node becomes the leader, and the event log changes too often to be watched. Forgotten
# passwords are not watched either, so that no work follows a request at once, which a visitor could measure.
_POLL_S: Final = 5.0
# VMs that come to a node after the announcement of its maintenance are looked for this often.
_LATECOMERS_MS: Final = 60_000
_MAILS_PER_TASK: Final = 50


class MailReconciler:
    """``is_leading`` returns whether this node is the leader, and can commit changes."""

    name = "customer-mail"
    watched_tables = ("mail_settings", "maintenance", "cluster_restore")
    resync_s = 600.0

    def __init__(self, context: NodeContext, sender: Sender, is_leading: Callable[[], Awaitable[bool]]) -> None:
        self._context = context
        self._sender = sender
        self._is_leading = is_leading
        # Without this, a leader whose report fails would send the e-mail again.
        self._unreported: ReportMail | None = None
        # When all customers of a maintenance were last found to know its revision.
        self._told_at_ms: dict[tuple[str, int], int] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start what is due. Returns the seconds until the next look."""
        context = self._context
        if not await context.read(records.is_sending):
            return None
        is_leading = await self._is_leading()
        if is_leading and "queue" not in queue.active() and await context.read(self._next_command) is not None:
            queue.keep_running("queue", self._fill_queue)
        if self._unreported or (is_leading and await context.read(self._next_mail) is not None):
            queue.keep_running("send", self._send_due)
        return _POLL_S

    def _now_ms(self, reader: Reader) -> int:
        return self._context.log_clock.now_ms(reader.log_time_ms)

    def _next_command(self, reader: Reader) -> CollectMail | QueueMaintenanceMail | None:
        now_ms = self._now_ms(reader)
        if causes.has_work(reader, now_ms):
            return CollectMail()
        self._told_at_ms = {key: at_ms for key, at_ms in self._told_at_ms.items() if now_ms - at_ms < _LATECOMERS_MS}
        for row in maintenance_records.not_ended(reader, now_ms) if has_room(reader) else ():
            if (row.id, row.revision) in self._told_at_ms:
                continue
            if customers := maintenance_records.customers_to_tell(reader, row, causes.BATCH):
                return QueueMaintenanceMail(maintenance=row.id, revision=row.revision, customers=tuple(customers))
            self._told_at_ms[row.id, row.revision] = now_ms
        return None

    async def _fill_queue(self) -> None:
        if command := await self._context.read(self._next_command):
            await self._context.propose(command)

    def _next_mail(self, reader: Reader) -> StoredMail | None:
        return records.next_due(reader, self._now_ms(reader))

    async def _send_due(self) -> None:
        await self._report()
        for _ in range(_MAILS_PER_TASK):
            mail = await self._context.read(self._next_mail) if await self._is_leading() else None
            if mail is None:
                return
            if not await self._attempt(mail):  # the time of the log is behind that of this node
                await asyncio.sleep(_POLL_S)
            await self._report()

    async def _report(self) -> None:
        if self._unreported:
            await self._context.propose(self._unreported)
            self._unreported = None

    async def _attempt(self, due: StoredMail) -> bool:
        """Return False if the log has neither begun nor ended the e-mail. Only this method has its links' secrets."""
        count = {"invitation": 1, "password": records.MAX_LINKS}.get(due.kind, 0)
        attempt, by_hash = secrets.token_hex(8), {digest(each): each for each in (new_secret() for _ in range(count))}
        await self._context.propose(BeginMail(mail=due.id, attempt=attempt, link_hashes=tuple(by_hash)))

        def load(reader: Reader) -> tuple[StoredChannel, Letter | None] | bool:
            mail = records.find_mail(reader, due.id)
            if mail is None or mail.attempt != attempt:
                return mail != due
            channel = get_mail_channel(reader, records.get_settings(reader).channel)
            return channel, letters.write_letter(reader, channel, mail, by_hash)

        loaded = await self._context.read(load)
        if isinstance(loaded, bool):
            return loaded
        channel, letter = loaded
        if letter is None:  # the next attempt finds that it is no longer true
            result = Attempt(phrase("what it is about has changed"), is_refused=True)
        else:
            result = await self._sender.send_letter(channel, letter)
        self._unreported = ReportMail(mail=due.id, attempt=attempt, result=result)
        return True
