"""The request for the state of the encryption between nodes, and its answer."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.features.network.encryption.records import Phase

State = Literal["off", "switching", "encrypted", "faulty", "unknown"]


class NodeEncryption(msgspec.Struct, frozen=True, kw_only=True):
    """What a node has found just now. `encrypted`: it drops clear text, and its tunnels to all reachable nodes have
    carried a packet of full size there and back. `unknown`: it has not answered, or reaches no other node.

    ``unfragmented_mtu``: larger packets of guests cross the network in two fragments."""

    node: str
    state: State
    drops_clear_text: bool | None = None
    tunnels: int | None = None
    working_tunnels: int | None = None
    unfragmented_mtu: int | None = None
    public_key: str = ""
    problem: str = ""
    problem_message: Message | None = None


class EncryptionStatus(msgspec.Struct, frozen=True, kw_only=True):
    """``setting`` is what the cluster has to do. ``state`` is `encrypted` only if each listed node has proven it."""

    setting: Phase
    state: State
    items: list[NodeEncryption]


@action(
    "GET /v1/cluster/encryption",
    cli="cluster encryption status",
    permission="network.read",
    summary="Test the encryption between the nodes",
    response=EncryptionStatus,
    examples=("girginosvm status --encryption", "girginosvm status --encryption --node h2"),
)
class ShowEncryption(AgentRequest, frozen=True, kw_only=True):
    """Each node reads the state of its kernel now, and sends test packets through its tunnels. A witness has no
    tunnels.
    """

    node: Annotated[str, field("Node, by name or ID; empty: all.", resource="node", max_length=63)] = ""
