"""Asks another node for what only its host knows, in the name of a user."""

from __future__ import annotations

import asyncio
from urllib.parse import urlencode

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, Query
from girginosvm.core.errors import Conflict, NotFound, Unavailable
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext


async def older_release(context: NodeContext, node: str) -> Conflict:
    """Return the error for a valid request that another node has not understood."""
    name = await context.read(lambda reader: node_name(reader, node))
    return Conflict(
        "level-low", phrase("node {name} runs an older release, which does not support this request", name=name)
    )


async def ask_node[AnswerT](
    context: NodeContext,
    node: str,
    request: AgentRequest | Query,
    actor: Actor,
    kind: type[AnswerT],
    *,
    timeout_s: float = 5,
) -> AnswerT:
    """Send a GET request to another node in the name of ``actor``, and return its answer.

    Raises the problem that the node returns, Unavailable ``node-unreachable``, or Conflict ``level-low``.
    """
    values = msgspec.structs.asdict(request)
    query = urlencode({name: value for name, value in values.items() if name not in request.action.path_fields})
    forwarded = ForwardedRequest(actor=actor, path=f"{request.action.path.format(**values)}?{query}")
    try:
        async with asyncio.timeout(timeout_s), context.peers.forward(node, forwarded) as chunks:
            return msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=kind)
    except NotFound as error:
        if error.code != "route-missing":
            raise
        raise await older_release(context, node) from error
    except TimeoutError as error:
        name = await context.read(lambda reader: node_name(reader, node))
        raise Unavailable(
            "node-unreachable",
            phrase("node {name} did not answer within {timeout_s} s", name=name, timeout_s=f"{timeout_s:g}"),
        ) from error
    except Unavailable as error:
        if error.code != "node-unreachable":
            raise
        name = await context.read(lambda reader: node_name(reader, node))
        raise Unavailable(
            "node-unreachable",
            phrase("node {name} is unreachable", name=name),
            hint=phrase("check its host and the network between the nodes: girginosvm node list"),
            retry_after_s=2,
        ) from error
