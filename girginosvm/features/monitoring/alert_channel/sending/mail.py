"""Sends a message by SMTP. It blocks, so it runs in a thread."""

from __future__ import annotations

import base64
import contextlib
import hmac
import re
import smtplib
import socket
from collections.abc import Collection
from datetime import UTC, datetime
from email import policy
from email.header import Header
from email.headerregistry import Address
from email.message import EmailMessage
from email.utils import formataddr
from typing import Final

from girginosvm.core.system.server_connection import Connection, SendError, tls_context
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.letter import Letter
from girginosvm.features.monitoring.alert_channel.notification import Notification
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings, OpenChannel
from girginosvm.features.monitoring.alert_channel.sending import causes
from girginosvm.features.monitoring.alert_channel.wording import one_line, text_of

_MAX_TEXT_BYTES: Final = 32 * 1024
_MAX_REPLY_LENGTH: Final = 200
_MAX_NAMED_RECIPIENTS: Final = 3
_POLICY: Final = policy.SMTP.clone(cte_type="7bit", refold_source="none")
_SIGNED_IN: Final = 235
_CONTINUE: Final = 334
_PERMANENT: Final = 500
_SIGN_IN_REQUIRED: Final = 530
_ENHANCED_STATUS: Final = re.compile(rb"[45]\.[0-9]{1,3}\.[0-9]{1,3}(?!\S)")  # RFC 3463
_Reply = tuple[int, bytes | str]


def compose(settings: ChannelSettings, message_id: str, message: Notification) -> bytes:
    """Return the e-mail. It is the same at each attempt and on each node."""
    mail = EmailMessage(_POLICY)
    mail["From"] = Address("girginosvm", addr_spec=settings.sender)
    mail["To"] = [Address(addr_spec=address) for address in settings.to]
    mail.set_raw("Subject", _subject(message.title))
    mail["Date"] = datetime.fromisoformat(message.timestamp)
    mail["Message-ID"] = f"<{message_id}@{settings.sender.rpartition('@')[2]}>"
    mail["Auto-Submitted"] = "auto-generated"  # RFC 3834: no answers from people who are on leave
    mail.set_content(text_of(message, _MAX_TEXT_BYTES), cte="quoted-printable")
    return mail.as_bytes()


def compose_letter(letter: Letter, now_s: int) -> bytes:
    """Return the e-mail of another feature."""
    mail, name = EmailMessage(_POLICY), one_line(letter.sender_name).replace("=?", "= ?")
    if name.isascii():
        mail.set_raw("From", formataddr((name, letter.sender)))
    else:
        mail.set_raw("From", f"{Header(name, 'utf-8', header_name='From').encode()}\n <{letter.sender}>")
    mail["To"] = Address(addr_spec=letter.recipient)
    if letter.reply_to:
        mail["Reply-To"] = Address(addr_spec=letter.reply_to)
    mail.set_raw("Subject", _subject(letter.subject))
    mail["Date"] = datetime.fromtimestamp(now_s, UTC)
    mail["Message-ID"] = f"<{letter.id}@{letter.sender.rpartition('@')[2]}>"
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(letter.text, cte="quoted-printable")
    mail["Content-Language"] = letter.language
    return mail.as_bytes()


def _subject(title: str) -> str:
    """Return the value of the header. The library's own folding puts a blank before subjects of some lengths."""
    line = one_line(title).replace("=?", "= ?")  # a name that looks like an encoded word (RFC 2047) stays text
    return line if line.isascii() else Header(line, "utf-8", header_name="Subject").encode()


class _Client(smtplib.SMTP):
    """Connects through a ``Connection``, and has read the greeting afterwards."""

    def __init__(self, connection: Connection, settings: ChannelSettings) -> None:
        self._connection = connection
        self._settings = settings
        super().__init__(settings.host, settings.port, local_hostname=socket.gethostname())

    def _get_socket(self, host: str, port: int, timeout: object) -> socket.socket:
        stream = self._connection.open(host, port)
        # The host's name is often unknown in DNS, which some servers refuse. An address is always valid (RFC 5321).
        own = stream.getsockname()[0]
        self._own_address = f"[IPv6:{own}]" if ":" in own else f"[{own}]"
        if self._settings.tls != "implicit":
            return stream
        return tls_context(self._settings.ca_cert).wrap_socket(stream, server_hostname=host)

    def ehlo(self, name: str = "") -> tuple[int, bytes]:
        """Greet with the name of the host if that has a domain, and else with its address."""
        has_domain = "." in self.local_hostname and not self.local_hostname.startswith("localhost")
        return super().ehlo(self.local_hostname if has_domain else self._own_address)


def send_mail(
    connection: Connection, channel: OpenChannel, message_id: str, message: Notification, settled: Collection[str]
) -> Attempt:
    """Send a message to the recipients that are not ``settled``. Raises SendError or OSError if none has got it."""
    settings = channel.settings
    recipients = [address for address in settings.to if address not in settled]
    if not recipients:
        return Attempt()
    try:
        refused = _submit(connection, channel, settings.sender, recipients, compose(settings, message_id, message))
    except smtplib.SMTPException as error:
        raise _to_send_error(error, connection.server, settings) from None
    if not refused:
        return Attempt()
    done = tuple(address for address in recipients if address not in refused or refused[address][0] >= _PERMANENT)
    return Attempt(_refusals(refused), is_refused=True, settled=done, is_final=len(done) == len(recipients))


def send_letter(connection: Connection, channel: OpenChannel, letter: Letter, now_s: int) -> Attempt:
    """Send an e-mail through the server of a channel. Raises SendError or OSError if the server is at fault."""
    try:
        _submit(connection, channel, letter.sender, [letter.recipient], compose_letter(letter, now_s))
    except smtplib.SMTPRecipientsRefused as error:
        return Attempt(
            _refusals(error.recipients), is_refused=True, is_final=_is_final(*error.recipients[letter.recipient])
        )
    except smtplib.SMTPDataError as error:
        code, text = error.smtp_code, error.smtp_error if isinstance(error.smtp_error, bytes) else b""
        status = _ENHANCED_STATUS.match(text)
        shown = _reply((code, (status[0] if status else b"") if letter.has_secret else text))
        reason = phrase("{server} has answered {reply}", server=connection.server, reply=shown)
        return Attempt(reason, is_refused=True, is_final=code >= _PERMANENT)
    except smtplib.SMTPException as error:
        raise _to_send_error(error, connection.server, channel.settings) from None
    return Attempt()


def _is_final(code: int, text: bytes) -> bool:
    """A refusal to relay, or to send without a sign-in, is a setting that the operator can still correct."""
    return code >= _PERMANENT and code != _SIGN_IN_REQUIRED and not text.startswith(b"5.7.")


def _submit(
    connection: Connection, channel: OpenChannel, sender: str, recipients: list[str], content: bytes
) -> dict[str, tuple[int, bytes]]:
    """Hand an e-mail to the server, and return its replies to the recipients that it has refused."""
    with contextlib.closing(_Client(connection, channel.settings)) as client:
        _secure(client, channel, connection.server)
        refused = client.sendmail(sender, recipients, content)
        with contextlib.suppress(OSError):  # the server has the message, however it takes its leave
            client.sock.settimeout(1)  # type: ignore[union-attr]
            client.quit()
    return refused


def _secure(client: _Client, channel: OpenChannel, server: str) -> None:
    """Begin TLS and sign in. A server that offers no TLS gets nothing."""
    settings, password = channel.settings, channel.secrets.get("password", "")
    client.ehlo_or_helo_if_needed()
    if settings.tls == "starttls":
        if not client.has_extn("starttls"):
            raise SendError(phrase("{server} does not offer STARTTLS; --tls none sends without TLS", server=server))
        client.starttls(context=tls_context(settings.ca_cert))
        client.ehlo_or_helo_if_needed()
    if not settings.user:
        return
    if (settings.user + password).isascii():
        client.login(settings.user, password)
    else:
        _sign_in_with_utf8(client, settings.user.encode(), password.encode())


def _sign_in_with_utf8(client: _Client, user: bytes, password: bytes) -> None:
    """Sign in by a mechanism that the server offers. The library's ``login`` takes ASCII only."""
    offered = client.esmtp_features.get("auth", "").upper().split()
    mechanism = next((name for name in ("PLAIN", "LOGIN", "CRAM-MD5") if name in offered), None)
    if mechanism is None:
        raise smtplib.SMTPNotSupportedError
    code, reply = client.docmd("AUTH", mechanism)
    answers = [user, password] if mechanism == "LOGIN" else [b"\0".join((b"", user, password))]
    if mechanism == "CRAM-MD5" and code == _CONTINUE:
        answers = [user + b" " + hmac.digest(password, base64.b64decode(reply), "md5").hex().encode()]
    while answers and code == _CONTINUE:
        code, reply = client.docmd(base64.b64encode(answers.pop(0)).decode())
    if code != _SIGNED_IN:
        raise smtplib.SMTPAuthenticationError(code, reply)


def _to_send_error(error: smtplib.SMTPException, server: str, settings: ChannelSettings) -> SendError:
    """The server's words are shown only if it speaks SMTP, and not for a sign-in, where it may repeat the password."""
    match error:
        case smtplib.SMTPRecipientsRefused():
            reason = _refusals(error.recipients)
        case smtplib.SMTPAuthenticationError():
            reason = _refused_sign_in(error, server, settings.user)
        case smtplib.SMTPResponseException() if error.smtp_code in range(400, 600):
            reason = phrase(
                "{server} has answered {reply}", server=server, reply=_reply((error.smtp_code, error.smtp_error))
            )
        case smtplib.SMTPResponseException():
            reason = phrase("{server} does not speak {protocol}", server=server, protocol="SMTP")
        case smtplib.SMTPServerDisconnected():
            reason = phrase("{server} has closed the connection", server=server)
        case _:
            reason = phrase("{server} offers no sign-in with a password", server=server)
    return SendError(reason, is_refused=isinstance(error, smtplib.SMTPDataError) and error.smtp_code >= _PERMANENT)


def _refused_sign_in(error: smtplib.SMTPAuthenticationError, server: str, user: str) -> Message:
    reply = error.smtp_error if isinstance(error.smtp_error, bytes) else error.smtp_error.encode()
    status = _ENHANCED_STATUS.match(reply)
    code = f"{error.smtp_code} {status[0].decode()}" if status else error.smtp_code
    reason = phrase("{server} has refused the sign-in of {user} ({code})", server=server, user=user, code=code)
    return clauses((reason, cause)) if (cause := causes.of_sign_in(reply)) else reason


def _refusals(refused: dict[str, tuple[int, bytes]]) -> Message:
    return clauses(
        phrase("the recipient {address} was refused: {reply}", address=address, reply=_reply(reply))
        for address, reply in list(refused.items())[:_MAX_NAMED_RECIPIENTS]
    )


def _reply(reply: _Reply) -> str:
    code, text = reply
    return one_line(f"{code} {text.decode(errors='replace') if isinstance(text, bytes) else text}", _MAX_REPLY_LENGTH)
