"""Adds, changes and tests channels."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import secrets
import uuid
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.system.server_connection import TIMEOUT_S
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.membership import service as members
from girginosvm.features.cluster.membership.votes import reported_voters
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.monitoring.alert_channel import records, requests
from girginosvm.features.monitoring.alert_channel.backup_reports import SetBackupReport
from girginosvm.features.monitoring.alert_channel.commands import StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.deliveries import ReportAlertChannel
from girginosvm.features.monitoring.alert_channel.notification import Notification, describe_cluster
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings, OpenChannel, StoredChannel
from girginosvm.features.monitoring.alert_channel.responses import ChannelAccess, CheckedAlertChannel, SavedAlertChannel
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.monitoring.alert_channel.validation import SIGNING_PREFIX, with_changes
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.shared.zone_data import add_zone_rules
from girginosvm.state.reader import Reader

_CATCH_UP_S: Final = 4
_POLL_S: Final = 0.05
_NODE_TIMEOUT_S: Final = TIMEOUT_S + _CATCH_UP_S + 2
_SIGNING_KEY_BYTES: Final = 32
# These services allow one message a second in each chat, so the nodes of a test take turns.
_PAUSE_S: Final = {"google-chat": 1.5, "telegram": 1.5}


async def add_channel(context: NodeContext, request: requests.AddAlertChannel, actor: Actor) -> SavedAlertChannel:
    """Store a new channel. It is not tested: the receiver of a webhook may need the signing secret first."""
    channel = with_changes(OpenChannel(ChannelSettings(kind=request.kind)), _given_fields(request))
    return await _store(context, channel, request.name, None)


async def set_channel(context: NodeContext, request: requests.SetAlertChannel, actor: Actor) -> SavedAlertChannel:
    """Store a channel with the given settings in place of its own."""
    old = await context.read(lambda reader: records.get_channel(reader, request.channel))
    channel = with_changes(old.open(context.decrypt), _given_fields(request))
    return await _store(context, channel, request.name or old.name, old)


def _given_fields(request: requests.ChannelFields) -> dict[str, Any]:
    values = {name: getattr(request, name) for name in requests.ChannelFields.__struct_fields__}
    return {name: value for name, value in values.items() if value is not None}


async def _store(context: NodeContext, channel: OpenChannel, name: str, old: StoredChannel | None) -> SavedAlertChannel:
    settings, made = channel.settings, {}
    if settings.has_json and "signing_secret" not in channel.secrets:
        made["signing_secret"] = SIGNING_PREFIX + base64.b64encode(secrets.token_bytes(_SIGNING_KEY_BYTES)).decode()
    command = StoreAlertChannel(name=name, settings=settings, secrets=channel.secrets | made)
    result = await propose_as_user(
        msgspec.structs.replace(command, id=old.id, revision=old.revision) if old else command
    )
    row = await context.read(lambda reader: records.get_channel(reader, result["channel"]))
    # A repeated request has stored nothing. It gets the secret of the first one, unless that was replaced since.
    shows_secret = made and row.revision == result["revision"]
    return SavedAlertChannel(
        id=row.id,
        name=row.name,
        kind=row.kind,
        target=row.settings.target,
        format=row.settings.format if row.kind == "webhook" else None,
        signing_secret=context.decrypt(row.sealed_secrets["signing_secret"]) if shows_secret else None,
    )


async def check_channel(context: NodeContext, request: requests.CheckAlertChannel, actor: Actor) -> CheckedAlertChannel:
    """Send a test message from each voter. Raises HostError ``channel-failed`` if one of them cannot."""

    def load(reader: Reader) -> tuple[StoredChannel, dict[str, str], int]:
        names = {member.id: member.name for member in members.members(reader)}
        voters = {node: names[node] for node in reported_voters(reader) if node in names}
        return records.get_channel(reader, request.channel), voters, reader.applied_index

    channel, voters, index = await context.read(load)
    voters, question = voters or {context.node: context.node_name}, requests.SendTestMessage(id=channel.id, index=index)

    async def ask(node: str) -> ChannelAccess | None:
        await asyncio.sleep(list(voters).index(node) * _PAUSE_S.get(channel.settings.format, 0))
        if node == context.node:
            return await send_test_message(context, question, actor)
        with contextlib.suppress(Unavailable):
            return await ask_node(context, node, question, actor, ChannelAccess, timeout_s=_NODE_TIMEOUT_S)
        return None

    answers = dict(zip(voters.values(), await asyncio.gather(*map(ask, voters)), strict=True))
    results = sorted(filter(None, answers.values()), key=lambda result: result.node)
    if not results:
        raise Unavailable("node-unreachable", phrase("no voting node is reachable"), hint="girginosvm status --quorum")
    failures = [
        phrase("{subject}: {reason}", subject=result.node, reason=result.problem_said)
        for result in results
        if not result.ok
    ]
    error = clauses(failures) if failures else None
    with contextlib.suppress(NoQuorum, OutcomeUnknown):  # channels are also used without a quorum
        await propose_as_user(ReportAlertChannel(channel=channel.id, error=error, is_test=True))
    if error:
        detail = phrase(
            "the test has failed on {failed} of {count} nodes: {reasons}",
            failed=len(failures),
            count=len(results),
            reasons=error,
        )
        raise HostError("channel-failed", detail, hint="girginosvm explain channel-failed")
    return CheckedAlertChannel(
        name=channel.name,
        target=channel.settings.target,
        sent_by=[result.node for result in results],
        not_asked=sorted(name for name, answer in answers.items() if answer is None),
    )


async def send_test_message(context: NodeContext, request: requests.SendTestMessage, actor: Actor) -> ChannelAccess:
    """Send a test message from this node, once it has the settings that the asking node has."""
    for _ in range(round(_CATCH_UP_S / _POLL_S)):
        if await context.read(lambda reader: reader.applied_index) >= request.index:
            break
        await asyncio.sleep(_POLL_S)
    else:
        raise Unavailable("node-unreachable", phrase("node {name} lacks the latest changes", name=context.node_name))
    channel = await context.read(lambda reader: records.get_channel(reader, request.id))
    cluster = await context.read(lambda reader: describe_cluster(reader, context.cluster, channel.settings.label))
    title = f"[TEST] {cluster.label}: node {context.node_name} can send alerts to channel {channel.name}"
    message = Notification(type="test", timestamp=rfc3339(context.clock.wall_ms()), cluster=cluster, title=title)
    error = (await Sender(context).send(channel, str(uuid.uuid4()), message)).error
    return ChannelAccess(node=context.node_name, ok=not error, problem=error.text if error else "", problem_said=error)


HANDLERS: Final[dict[type, object]] = {
    requests.AddAlertChannel: add_channel,
    requests.SetAlertChannel: set_channel,
    requests.CheckAlertChannel: check_channel,
    SetBackupReport: add_zone_rules,
    requests.SendTestMessage: send_test_message,
}
