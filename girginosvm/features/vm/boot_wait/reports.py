"""The report of a node on which a user has started VMs without a quorum."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.timestamps import readable_time
from girginosvm.state.tx import Tx

MAX_NAMES_LENGTH: Final = 20_000
_KIND: Final = "node.started-without-quorum"
_YEAR_9000_MS: Final = 221_845_392_000_000


@action(
    "POST /v1/nodes/{node}/starts-without-quorum",
    permission="vm.report",
    summary="Report that a user has started VMs without a quorum",
    audit="report a start without a quorum on node {node}",
    response=dict[str, str],
    levels=(5,),
)
class ReportStartWithoutQuorum(Command, frozen=True, kw_only=True):
    """Writes one event for each use of `node start-waiting-vms`, however often it is reported."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    user: Annotated[str, field("Name of the user.", max_length=320)]
    requested_ms: Annotated[int, field("Time of the request by the host's clock, in ms UTC.", ge=0, le=_YEAR_9000_MS)]
    vms: Annotated[str, field("Names of the VMs.", max_length=MAX_NAMES_LENGTH)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        is_reported = tx.one(
            """SELECT 1 FROM event WHERE noun = 'node' AND subject_id = ? AND kind = ?
              AND fields ->> 'requested_ms' = ? ORDER BY log_index, n LIMIT 1""",
            (self.node, _KIND, self.requested_ms),
        )
        if not is_reported:
            values = {"user": self.user, "time": readable_time(self.requested_ms), "vms": self.vms}
            text = event_text("node.started-without-quorum", name=nodes.node_name(tx, self.node), **values)
            tx.event(_KIND, "node", self.node, text, requested_ms=self.requested_ms)
        return {"node": self.node}
