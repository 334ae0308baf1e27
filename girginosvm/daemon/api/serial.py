"""Serial console output of VMs, including those on other nodes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest
from girginosvm.core.errors import NotFound, Unavailable
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.on_host.serial_log import SerialReader
from girginosvm.features.vm.vm.queries import SerialOutput, node_id_of

_CHUNK_BYTES: Final = 64 * 1024
_POLL_INTERVAL_S: Final = 0.25


async def open_serial_output(
    context: NodeContext, request: AgentRequest, actor: Actor, *, forwarded: bool
) -> AsyncIterator[bytes]:
    """Return the end of a VM's serial log and, with ``follow``, what is appended to it.

    If the VM is on another node, the output is fetched from there in the name of ``actor``. A request that was already
    ``forwarded`` is not forwarded again.
    """
    if not isinstance(request, SerialOutput):
        raise NotFound("output-unknown", phrase("no output for {name}", name=type(request).__name__))
    node = await context.read(lambda reader: node_id_of(reader, request.vm))
    if node == context.node:
        return _read_log(context, request)
    if forwarded:
        raise Unavailable("vm-elsewhere", phrase("VM {vm} has moved to another node", vm=request.vm), retry_after_s=1)
    query = f"follow={str(request.follow).lower()}&tail={request.tail}"
    forwarded_request = ForwardedRequest(actor=actor, path=f"/v1/vms/{request.vm}/serial?{query}")
    try:
        return await _open_forwarded(context.peers.forward(node, forwarded_request))
    except Unavailable as error:
        if error.code != "node-unreachable":
            raise
        name = await context.read(lambda reader: node_name(reader, node))
        raise Unavailable(
            "node-unreachable",
            phrase("cannot read the serial console log: node {name}, which has the VM, is unreachable", name=name),
            hint=phrase("check its host and the network between the nodes: girginosvm node list"),
            retry_after_s=2,
        ) from error


async def _read_log(context: NodeContext, request: SerialOutput) -> AsyncIterator[bytes]:
    log = await asyncio.to_thread(SerialReader, context.serial_log_path(request.vm), tail=request.tail)
    try:
        while True:
            chunk = await asyncio.to_thread(log.read, _CHUNK_BYTES)
            if chunk:
                yield chunk
            elif not request.follow:
                return
            else:
                await asyncio.sleep(_POLL_INTERVAL_S)
    finally:
        log.close()


async def _open_forwarded(response: AbstractAsyncContextManager[AsyncIterator[bytes]]) -> AsyncIterator[bytes]:
    """Wait until the other node's response has begun, so that its error is raised here and not while streaming."""
    exit_stack = AsyncExitStack()
    chunks = await exit_stack.enter_async_context(response)

    async def stream() -> AsyncIterator[bytes]:
        async with exit_stack:
            async for chunk in chunks:
                yield chunk

    return stream()
