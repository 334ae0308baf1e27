"""The network over which VMs leave a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Literal

from girginosvm.core.action import Command, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext


def migration_network_of(reader: Reader, context: NodeContext) -> str:
    """Return ``cluster`` or ``replication``: what was chosen for this node, or else its setting."""
    chosen = reader.value("SELECT kind FROM migration_network WHERE node = ?", (context.node,))
    return str(chosen or context.settings.migration_network)


def follow_name(tx: Tx, former: str, node: str) -> None:
    """Give the choice for a host to the node as which it has returned."""
    tx.execute("UPDATE OR REPLACE migration_network SET node = ? WHERE node = ?", (node, former))


@action(
    "POST /v1/nodes/{node}/migration-network",
    cli="node migration-network",
    permission="node.locate",
    summary="Choose the network over which VMs leave a node",
    audit="set the network for migrations from node {node} to {network}",
    response=dict[str, str],
    levels=(5,),
    examples=("girginosvm node set h2 --migration-network replication",),
)
class SetMigrationNetwork(Command, frozen=True, kw_only=True):
    """It applies from the next migration on. That still uses the cluster network if one of its nodes has no address on
    the replication network, or if the target does not answer there."""

    node: Annotated[NameOrId, field("Node.", resource="node")]
    network: Annotated[
        Literal["cluster", "replication", "default"],
        field(
            "Network for migrations; default: that of the node's setting migration_network.", flag="migration-network"
        ),
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        row, chosen = nodes.get_node(tx, self.node), "" if self.network == "default" else self.network
        tx.execute("DELETE FROM migration_network WHERE node = ?", (row.id,))
        if chosen:
            tx.insert("migration_network", node=row.id, kind=chosen)
        text = event_text(f"node.migration-network.{self.network}", name=row.name)
        tx.event("node.migration-network", "node", row.id, text)
        return {"node": row.id, "migration_network": chosen}
