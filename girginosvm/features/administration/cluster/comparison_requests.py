"""The request that replaces the database of a node, and its answer."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import NameOrId, field


class ReplacedDatabase(msgspec.Struct, frozen=True, kw_only=True):
    """``node`` has a copy of the database of ``source`` now. ``archive`` is the file with its former database."""

    node: str
    source: str
    archive: str


@action(
    "POST /v1/cluster/replace-database",
    cli="cluster replace-database",
    permission="cluster.recover",
    summary="Replace the database of this node by a copy from another node",
    response=ReplacedDatabase,
    status=200,
    examples=("girginosvm cluster replace-database", "girginosvm cluster replace-database --from-node h2"),
)
class ReplaceDatabase(AgentRequest, frozen=True, kw_only=True):
    """Run this as root on the node that the alert `database-differs` names. Its present database is kept in the
    archive. The node keeps its vote and its VMs keep running, but it applies no changes until the copy has arrived."""

    source: Annotated[
        NameOrId | None,
        field(
            "The node to copy from. Default: a node that agreed with the majority in the last comparison.",
            flag="from-node",
            former_flag="source",
            resource="member",
        ),
    ] = None
