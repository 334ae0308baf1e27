"""Requests that the agent answers itself, because they need the secrets of a channel in plain text."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import Name, field
from girginosvm.features.monitoring.alert.records import Severity
from girginosvm.features.monitoring.alert_channel.records import ChannelKind, ChannelRef, MailTls, WebhookFormat
from girginosvm.features.monitoring.alert_channel.responses import ChannelAccess, CheckedAlertChannel, SavedAlertChannel

MAX_RECIPIENTS: Final = 50
_Line = Annotated[str, field("", max_length=254)]
_Secret = Annotated[str, field("", max_length=4096)]
_Recipients = Annotated[tuple[_Line, ...], field("", max_length=MAX_RECIPIENTS)]


class ChannelFields(AgentRequest, frozen=True, kw_only=True):
    """The settings and secrets of all kinds. None: not given."""

    idempotent = True

    min_severity: Annotated[Severity | None, field("Send only alerts of at least this severity.")] = None
    label: Annotated[
        Annotated[str, field("", max_length=60)] | None,
        field("Name of this cluster in messages; default: `cluster of` and the name of its center or oldest node."),
    ] = None
    to: Annotated[_Recipients | None, field("email: addresses of the recipients.", separated=True)] = None
    sender: Annotated[_Line | None, field("email: address of the sender.", flag="from")] = None
    host: Annotated[_Line | None, field("email: name or address of the SMTP server.")] = None
    port: Annotated[
        Annotated[int, field("", ge=1, le=65535)] | None, field("email: its port; default: 587, 465 or 25, by `tls`.")
    ] = None
    tls: Annotated[MailTls | None, field("email: default: starttls, or implicit with port 465.")] = None
    user: Annotated[_Line | None, field("email: user name, if the server wants a sign-in.")] = None
    password: Annotated[_Secret | None, field("email: password.", secret="seal")] = None
    url: Annotated[_Secret | None, field("webhook, heartbeat: URL to call.", flag="endpoint", secret="seal")] = None
    format: Annotated[
        WebhookFormat | None,
        field("webhook: default: json, unless the URL is one of a known chat service.", flag="payload"),
    ] = None
    events: Annotated[bool | None, field("webhook in the format json: send the event log, too.")] = None
    signing_secret: Annotated[
        _Secret | None, field("webhook: key of the signature, whsec_...; default: a new one.", secret="seal")
    ] = None
    bearer_token: Annotated[
        _Secret | None, field("webhook, heartbeat: token for the header Authorization.", secret="seal")
    ] = None
    proxy: Annotated[
        _Secret | None, field("webhook, heartbeat: HTTP proxy, http://[USER:PASSWORD@]HOST:PORT.", secret="seal")
    ] = None
    insecure: Annotated[
        bool | None, field("webhook, heartbeat: allow a URL with http://. Others can then read the messages.")
    ] = None
    ca_cert: Annotated[
        Annotated[str, field("", max_length=16_384)] | None,
        field("Certificate of the server's CA, PEM; default: the CAs that the host trusts.", file="ca-cert"),
    ] = None


@action(
    "POST /v1/alert-channels",
    cli="alert channel add",
    permission="channel.change",
    summary="Add a channel that alerts are sent to",
    response=SavedAlertChannel,
    status=201,
    positionals=("name",),
    examples=(
        "girginosvm alert channel create ops --kind email --to ops@example.com --from cluster@example.com "
        "--host smtp.example.com --user cluster --password-file password.txt",
        "girginosvm alert channel create chat --kind webhook --endpoint-file slack-url.txt --min-severity critical",
        "girginosvm alert channel create alive --kind heartbeat --endpoint https://monitor.example.com/ping/cluster",
    ),
)
class AddAlertChannel(ChannelFields, frozen=True, kw_only=True):
    """The channel gets the alerts that begin or end from now on. A heartbeat channel gets no alerts: its URL is called
    each minute while the cluster has a quorum. `alert channel test` shows whether the channel works.
    """

    name: Name
    kind: Annotated[ChannelKind, field("Kind of the channel.")]


@action(
    "POST /v1/alert-channels/{channel}/settings",
    cli="alert channel set",
    permission="channel.change",
    summary="Change a channel",
    response=SavedAlertChannel,
    examples=("girginosvm alert channel set ops --to ops@example.com,night@example.com",),
)
class SetAlertChannel(ChannelFields, frozen=True, kw_only=True):
    """Settings that you leave out do not change, and an empty value removes a setting. Queued messages are tried again
    at once.
    """

    channel: ChannelRef
    name: Annotated[Name | None, field("New name.")] = None


@action(
    "POST /v1/alert-channels/{channel}/test",
    cli="alert channel test",
    permission="channel.test",
    summary="Send a test message to a channel, from every voting node",
    response=CheckedAlertChannel,
)
class CheckAlertChannel(AgentRequest, frozen=True, kw_only=True):
    """Any voting node may have to send alerts. The test fails if a node cannot send, and gives the reason for each such
    node.
    """

    channel: ChannelRef


@action(
    "GET /v1/alert-channels/{id}/access",
    permission="channel.test",
    summary="Send a test message to a channel from the connected node",
    response=ChannelAccess,
)
class SendTestMessage(AgentRequest, frozen=True, kw_only=True):
    """Nodes ask each other for it."""

    id: Annotated[str, field("ID of the channel.", max_length=64)]
    index: Annotated[int, field("First wait until this log entry is applied.", ge=0, le=2**63 - 1)] = 0
