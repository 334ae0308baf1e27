"""What a voter says by itself while it has no leader, and when it has one again. Pure.

The log cannot help then, so the voter keeps an ``Outage`` in a file. All messages about one outage name the same alert.
Each of them has an ID of its own, since receivers drop a message whose ID they know.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.ids import derive_uuid
from girginosvm.features.monitoring.alert_channel.deliveries import RETRY_PERIOD_MS
from girginosvm.features.monitoring.alert_channel.notification import Cluster, Notification, SentNotice
from girginosvm.features.monitoring.alert_channel.wording import title_of
from girginosvm.features.shared.timestamps import rfc3339

RULE: Final = "no-quorum"
DELAY_MS: Final = 60_000
REPEAT_MS: Final = 3600 * 1000


class Outage(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which this node has had no leader, with its latest message. Times are those of this node's clock.

    ``number`` counts the messages. ``sent`` are the channels that have the latest one, and ``settled`` the recipients
    that have it of the other channels. ``frozen`` are the IDs of the frozen VMs of this host, and ``vms_say`` is what
    the host has said of its VMs.
    """

    node: str
    node_name: str
    since_ms: int
    unreachable: tuple[str, ...]
    frozen: tuple[str, ...] = ()
    vms_say: tuple[str, ...] = ()
    number: int = 1
    at_ms: int
    has_ended: bool = False
    sent: tuple[str, ...] = ()
    settled: dict[str, tuple[str, ...]] = {}

    @property
    def alert(self) -> str:
        """The ID of the alert."""
        return derive_uuid(self.node, self.since_ms)

    def message_id(self, channel: str) -> str:
        """Return the ID of the latest message for a channel."""
        return derive_uuid(derive_uuid(self.alert, self.number), int(channel.replace("-", ""), 16))

    def followed(self, now_ms: int, unreachable: tuple[str, ...], *, has_ended: bool) -> Outage:
        """Return the outage with its next message."""
        changes = {"number": self.number + 1, "at_ms": now_ms, "unreachable": unreachable, "has_ended": has_ended}
        return msgspec.structs.replace(self, sent=(), settled={}, **changes)

    def is_reminder_due(self, now_ms: int) -> bool:
        """Return whether the latest message is an hour old, or the clock was set back by that much."""
        return abs(now_ms - self.at_ms) >= REPEAT_MS

    def is_given_up(self, now_ms: int) -> bool:
        """Return whether its end has been tried for as long as any other message."""
        return self.has_ended and now_ms - self.at_ms >= RETRY_PERIOD_MS

    def message(self, cluster: Cluster) -> Notification:
        """Return the latest message."""
        notice = SentNotice(
            id=f"{self.alert}-{'end' if self.has_ended else 'start'}",
            alert=self.alert,
            kind="end" if self.has_ended else "start",
            rule=RULE,
            severity="critical",
            resource="node",
            object=self.node,
            object_name=self.node_name,
            since=rfc3339(self.since_ms),
            at=rfc3339(self.at_ms),
            text=self._text(),
            advice="" if self.has_ended else self._advice(),
        )
        title = title_of(cluster.label, (notice,))
        return Notification(type="alerts", timestamp=notice.at, cluster=cluster, title=title, notices=(notice,))

    def _text(self) -> str:
        if self.has_ended:
            return f"the quorum is back: node {self.node_name} has a leader again"
        unreachable = f", and cannot reach {', '.join(self.unreachable)}" if self.unreachable else ""
        frozen = f"; frozen VMs there: {len(self.frozen)}" if self.frozen else ""
        return f"no quorum: node {self.node_name} has no leader{unreachable}{frozen}"

    def _advice(self) -> str:
        general = "Without a quorum there are no changes, failovers or other alerts, and protected VMs can freeze"
        of_host = (text[:1].upper() + text[1:] for text in self.vms_say)
        return ". ".join([f"run `girginosvm status --quorum` on {self.node_name}", general, *of_host])
