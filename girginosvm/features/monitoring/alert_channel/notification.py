"""The content of a message, before it gets the format of a channel. Its JSON is what a webhook receives as ``data``."""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from girginosvm.features.access.center import service as centers
from girginosvm.features.backup.policy.report import BackupReport
from girginosvm.state.reader import Reader


class Cluster(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster that sends a message. ``url`` is that of its panel, or empty if it has no center."""

    id: str
    label: str
    url: str


class SentNotice(msgspec.Struct, frozen=True, kw_only=True):
    """The start or the end of an alert. Both have the same ``alert``.

    ``since`` is when its cause began, and ``cleared_at`` when it was gone, if that is known to be before ``at``.
    """

    id: str
    alert: str
    kind: Literal["start", "end"]
    rule: str
    severity: str
    resource: str
    object: str
    object_name: str
    customer: str = ""
    since: str
    cleared_at: str | None = None
    at: str
    text: str
    advice: str


class Omitted(msgspec.Struct, frozen=True):
    """The number of further notices of one sort, which a message for people has no room for."""

    rule: str
    kind: Literal["start", "end"]
    count: int


class Notification(msgspec.Struct, frozen=True, kw_only=True):
    """One message. ``undelivered`` is the number of earlier ones that were given up since the last that arrived."""

    type: Literal["alerts", "events", "backup-report", "test"]
    timestamp: str
    cluster: Cluster
    title: str
    notices: tuple[SentNotice, ...] = ()
    omitted: tuple[Omitted, ...] = ()
    events: tuple[dict[str, Any], ...] = ()
    undelivered: int = 0
    backups: BackupReport | None = None


def describe_cluster(reader: Reader, cluster: str, label: str) -> Cluster:
    """Return the cluster with the label of a channel. Without one, it is named after its center or its oldest node."""
    url = next((center.public_url for center in centers.list_centers(reader)), "")
    oldest = reader.value("SELECT name FROM node ORDER BY created_index, id LIMIT 1")
    host = centers.host_of(url) or oldest
    return Cluster(id=cluster, label=label or (f"cluster of {host}" if host else "girginosvm"), url=url)
