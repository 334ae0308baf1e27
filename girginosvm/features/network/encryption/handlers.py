"""Answers `status --encryption` by asking each node."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.network.encryption.records import Participant, Setting, load_setting, participants
from girginosvm.features.network.encryption.requests import EncryptionStatus, NodeEncryption, ShowEncryption, State
from girginosvm.features.network.encryption.this_host import host_encryption
from girginosvm.features.shared.context import NodeContext

_TIMEOUT_S: Final = 15.0


async def _show(context: NodeContext, request: ShowEncryption, actor: Actor) -> EncryptionStatus:
    setting, nodes = await context.read(lambda reader: (load_setting(reader), participants(reader)))
    asked = [node for node in nodes if request.node in ("", node.id)]
    if request.node and not asked:
        raise Conflict("witness-only", phrase("this node is a witness: it has no VMs, images or disks"))
    items = await asyncio.gather(*(_ask(context, node, actor) for node in asked))
    return EncryptionStatus(setting=setting.phase, state=_summary(setting, items), items=items)


async def _ask(context: NodeContext, node: Participant, actor: Actor) -> NodeEncryption:
    if node.id == context.node:
        return await host_encryption(context).status()
    reason, request = phrase("node {name} is unreachable", name=node.name), ShowEncryption(node=node.id)
    try:
        if not node.is_unresponsive:
            return (await ask_node(context, node.id, request, actor, EncryptionStatus, timeout_s=_TIMEOUT_S)).items[0]
    except Problem as problem:
        reason = clauses([problem.cause])
    return NodeEncryption(node=node.name, state="unknown", problem=reason.text, problem_message=reason)


def _summary(setting: Setting, items: list[NodeEncryption]) -> State:
    """A node whose database is behind may answer for another setting than the cluster has."""
    if setting.deadline_ms:
        return "switching"
    expected: State = "encrypted" if setting.phase == "on" else "off"
    states = {item.state for item in items}
    if states - {expected, "unknown"}:
        return "faulty"
    return expected if states == {expected} or expected == "off" else "unknown"


HANDLERS: Final[dict[type, object]] = {ShowEncryption: _show}
