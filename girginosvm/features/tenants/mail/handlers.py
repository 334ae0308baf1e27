"""Sends the test e-mail, and takes the requests of visitors who have forgotten a password."""

from __future__ import annotations

import asyncio
import uuid
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden, HostError
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.service import EMAIL
from girginosvm.features.access.auth.sign_in_attempts import normalize_source
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.monitoring.alert_channel.letter import Letter
from girginosvm.features.monitoring.alert_channel.records import StoredChannel
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.tenants.mail import letters, records
from girginosvm.features.tenants.mail.deliveries import RecordForgottenPassword, check_request_limits
from girginosvm.features.tenants.mail.requests import SendTestMail
from girginosvm.features.tenants.mail.responses import SentTestMail
from girginosvm.features.tenants.mail.routes import RequestPasswordReset
from girginosvm.features.tenants.mail.settings_commands import RecordTestMail, get_mail_channel, invalid, parse_address
from girginosvm.features.tenants.tenant.calls import TenantCall
from girginosvm.state.reader import Reader


async def _send_test_mail(context: NodeContext, request: SendTestMail, _: Actor) -> SentTestMail:
    recipient = parse_address("to", request.to)

    def load(reader: Reader) -> tuple[StoredChannel, Letter]:
        settings = records.get_settings(reader)
        channel, language = get_mail_channel(reader, settings.channel), request.language or settings.language
        return channel, letters.trial_letter(reader, channel, recipient, language, str(uuid.uuid4()))

    if error := (await Sender(context).send_letter(*await context.read(load))).error:
        detail = phrase("the test e-mail was not sent: {reason}", reason=error)
        raise HostError("channel-failed", detail, hint="girginosvm explain channel-failed")
    await propose_as_user(RecordTestMail(to=recipient))
    return SentTestMail(to=recipient, node=context.node_name)


@once_per_agent
def _request_turn(context: NodeContext) -> asyncio.Lock:
    """Requests take turns, so that each sees the count of the one before, and none above a limit enters the log."""
    return asyncio.Lock()


async def _request_reset(call: TenantCall, request: RequestPasswordReset) -> None:
    """Nothing here depends on whether a user has the address: the leader looks that up later."""
    context, email = call.context, lowercase_email(request.email)
    client = digest(normalize_source(call.tenant.address))
    if not EMAIL.fullmatch(email):
        raise invalid("email", phrase("this is not an e-mail address"))

    def check(reader: Reader) -> None:
        if not records.sends_links(reader):
            raise Forbidden("provider-only", phrase("your provider sends no e-mail; ask for a new invitation"))
        check_request_limits(reader, client, context.log_clock.now_ms(reader.log_time_ms))

    async with _request_turn(context):
        await call.read(check)
        await context.propose(RecordForgottenPassword(email=email, client=client))


HANDLERS: Final = {SendTestMail: _send_test_mail, RequestPasswordReset: _request_reset}
