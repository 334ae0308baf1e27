"""The commands that set the overcommit of a node's memory and of a storage pool."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import get_node
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.state.tx import Tx


class Overcommit(msgspec.Struct, frozen=True):
    """The name of a node or of a storage pool, and how much of it can be provisioned."""

    name: str
    percent: int


@action(
    "POST /v1/nodes/{node}/overcommit",
    cli="node overcommit",
    permission="overcommit.set",
    summary="Let the VMs of a node get more memory than it has",
    audit="set the overcommit of node {node} to {percent}%",
    response=Overcommit,
    levels=(3,),
    examples=("girginosvm node set node1 --overcommit 150",),
)
class SetMemoryOvercommit(Command, frozen=True, kw_only=True):
    """If the guests then use more memory than the host has, the host swaps or kills a guest. The memory that is
    reserved for the host, and huge pages, are never multiplied. A lower value stops and moves no VM, but can leave no
    room for failovers: see `ha status --reserves`.
    """

    node: Annotated[NameOrId, field("Node.", resource="node")]
    percent: Annotated[int, field("Share of its memory that VMs can get; 100: no overcommit.", ge=100, le=400)]

    def apply(self, tx: Tx) -> Overcommit:
        name = get_node(tx, self.node).name
        tx.execute("INSERT OR REPLACE INTO node_overcommit VALUES (?, ?)", (self.node, self.percent))
        text = event_text("node.overcommit-set", name=name, percent=self.percent)
        tx.event("node.overcommit-set", "node", self.node, text)
        return Overcommit(name, self.percent)


@action(
    "POST /v1/pools/{pool}/overcommit",
    cli="storage pool overcommit",
    permission="overcommit.set",
    summary="Let the thin disks in a storage pool get more space than it has",
    audit="set the overcommit of storage pool {pool} to {percent}%",
    response=Overcommit,
    levels=(3,),
    examples=("girginosvm storage pool set default --overcommit 200",),
)
class SetPoolOvercommit(Command, frozen=True, kw_only=True):
    """The limit applies on each node. A new disk must still fit into the space that is really free above the reserve.
    If the pool fills up, the guests that write to it are paused. A lower value changes no disk.
    """

    pool: Annotated[NameOrId, field("Storage pool: a directory or a thin pool.", resource="pool")]
    percent: Annotated[int, field("Share of its space that disks can get; 100: no overcommit.", ge=100, le=1000)]

    def apply(self, tx: Tx) -> Overcommit:
        pool = get_pool(tx, self.pool)
        if self.percent > 100 and not pool.kind.is_thin:
            detail = phrase(
                "cannot overcommit pool {name}: disks in a volume group take their full size; use a thin pool",
                name=pool.name,
            )
            raise Invalid("body-invalid", detail, errors=(field_error("/percent", detail),))
        tx.execute("INSERT OR REPLACE INTO pool_overcommit VALUES (?, ?)", (self.pool, self.percent))
        text = event_text("pool.overcommit-set", name=pool.name, percent=self.percent)
        tx.event("pool.overcommit-set", "pool", self.pool, text)
        return Overcommit(pool.name, self.percent)


def follow_name(tx: Tx, former: str, node: str) -> None:
    """Keep the setting of a host that joins again as another node, since its VMs come back with it."""
    tx.execute("UPDATE OR REPLACE node_overcommit SET node = ? WHERE node = ?", (node, former))
