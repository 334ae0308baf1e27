"""Keeps the screen of each guest from before its last reset, on the node that has reset it."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError, NotFound, Unavailable
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.system.durable_files import write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.ha.guest_probe.queries import Screenshot, ShowScreenshot
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_TIMEOUT_S: Final = 15.0
_LAST_RESETS: Final = (
    "SELECT * FROM guest_reset r WHERE generation = (SELECT max(generation) FROM guest_reset WHERE vm = r.vm)"
)


class _Reset(Record, frozen=True, kw_only=True):
    vm: str
    generation: int
    node: str
    at_ms: int


def _path(context: NodeContext, vm: str, generation: int) -> Path:
    return context.settings.path("screenshots", f"{vm}.{generation}.png")


async def save_screenshot(context: NodeContext, vm: str, generation: int) -> None:
    """Save the screen of a VM. A failure is only logged, since it must not prevent the reset."""
    await write_screenshot(context, vm, _path(context, vm, generation))


async def write_screenshot(context: NodeContext, vm: str, path: Path) -> None:
    """Write the screen of a VM to a file, or log why that is not possible."""
    try:
        image = await context.host.guest_probes.screenshot(vm)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        await asyncio.to_thread(write_file, path, image)
    except (HostError, OSError) as error:
        context.log.warning("guest-probe.no-screenshot", vm=vm, detail=str(error))


async def remove_old_screenshots(context: NodeContext, *, busy: Collection[str]) -> None:
    """Delete all that belong to no VM's last reset, except those of the ``busy`` VMs, whose reset may follow."""
    paths = [path for path in context.settings.path("screenshots").glob("*") if path.name.split(".")[0] not in busy]
    if not paths:
        return
    sql = _LAST_RESETS + " AND node = ? ORDER BY vm"
    resets = await context.read(lambda reader: reader.load(_Reset, sql, (context.node,)))
    for path in set(paths) - {_path(context, reset.vm, reset.generation) for reset in resets}:
        path.unlink(missing_ok=True)


async def show_screenshot(context: NodeContext, request: ShowScreenshot, actor: Actor) -> Screenshot:
    """Return the screenshot of a VM, from this node's files or from the node that has it."""

    def load(reader: Reader) -> tuple[str, _Reset | None]:
        return get_vm(reader, request.vm).name, reader.load_one(_Reset, _LAST_RESETS + " AND vm = ?", (request.vm,))

    name, reset = await context.read(load)
    if reset is None:
        detail = phrase("there is no screenshot of VM {name}: its probe has never reset it", name=name)
        raise NotFound("screenshot-missing", detail)
    if reset.node != context.node:
        return await fetch_screenshot(context, reset.node, f"/v1/vms/{reset.vm}/ha/screenshot", actor)
    try:
        image = await asyncio.to_thread(_path(context, reset.vm, reset.generation).read_bytes)
    except FileNotFoundError as error:
        detail = phrase("there is no screenshot of VM {name}: its node could not save one", name=name)
        raise NotFound("screenshot-missing", detail) from error
    return Screenshot(rfc3339(reset.at_ms), image)


async def fetch_screenshot(context: NodeContext, node: str, path: str, actor: Actor) -> Screenshot:
    """Ask the node that has a screenshot for it, at this path of the API."""
    request = ForwardedRequest(actor=actor, path=path)
    try:
        async with asyncio.timeout(_TIMEOUT_S), context.peers.forward(node, request) as chunks:
            return msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=Screenshot)
    except (TimeoutError, Unavailable) as error:
        name = await context.read(lambda reader: node_name(reader, node))
        detail = phrase("cannot read the screenshot: node {name}, which has it, is unreachable", name=name)
        hint = phrase("check its host and the network between the nodes: girginosvm node list")
        raise Unavailable("node-unreachable", detail, hint=hint, retry_after_s=5) from error
