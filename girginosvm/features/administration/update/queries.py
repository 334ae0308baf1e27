"""The state of the last update."""

from __future__ import annotations

from typing import ClassVar

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.features.administration.update.records import (
    NodeUpdate,
    find_update,
    installed_releases,
    mirror_url,
    node_updates,
    read_why,
)
from girginosvm.features.administration.update.responses import NodeProgress, UpdateStatus
from girginosvm.features.administration.update.service import can_roll_back, find_stoppage, is_reopened_for_rollback
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.cluster.node.service import stale_nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.update_turns import holds_level
from girginosvm.state.reader import Reader


@action(
    "GET /v1/update",
    cli="update status",
    permission="update.read",
    summary="Show the last update, and the release of each node",
    response=UpdateStatus,
)
class ShowUpdate(Query, frozen=True, kw_only=True):
    """It also says what the next turn waits for, or why the update has stopped."""

    etag_rows: ClassVar = (("update_run", "one"), ("update_mirror", "one"))

    def fetch(self, reader: Reader) -> UpdateStatus:
        rows, away = {row.node: row for row in node_updates(reader)}, stale_nodes(reader)
        releases = installed_releases(reader)
        nodes = [
            _with_progress(
                NodeProgress(
                    id=node.id, name=node.name, release=releases.get(node.id, ""), reachable=node.id not in away
                ),
                rows.get(node.id),
            )
            for node in sorted(members(reader), key=lambda member: member.name)
        ]
        status = UpdateStatus(state="none", level=reader.level, mirror=mirror_url(reader), nodes=nodes)
        if (update := find_update(reader)) is None:
            return status
        stoppage = find_stoppage(reader)
        why = stoppage.why if stoppage else read_why(update.why)
        is_possible = can_roll_back(reader, update) or is_reopened_for_rollback(reader, update)
        return msgspec.structs.replace(
            status,
            state=update.state,
            id=update.id,
            rollback=update.is_rollback,
            from_release=update.from_release,
            to_release=update.to_release,
            sha256=update.sha256,
            code=stoppage.code if stoppage else "",
            why=why.text if why else "",
            why_said=why,
            backup="" if update.backup_operation else update.backup,
            level_held=holds_level(reader),
            held_until=rfc3339(update.confirms_at_ms) if update.confirms_at_ms else None,
            hold=update.is_held,
            can_roll_back=is_possible and (not update.is_rollback or update.state == "abandoned"),
            started_at=rfc3339(update.started_at_ms),
        )


def _with_progress(progress: NodeProgress, row: NodeUpdate | None) -> NodeProgress:
    if row is None:
        return progress
    why = read_why(row.why)
    return msgspec.structs.replace(
        progress,
        state=row.state,
        step=row.step,
        code=row.code,
        why=why.text if why else "",
        why_said=why,
        changed_at=rfc3339(row.changed_at_ms),
    )
