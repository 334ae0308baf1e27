"""Asks each host whether it can make a change, and then begins the run."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.access import Actor
from girginosvm.core.errors import ErrorInfo, Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run.records import Needs
from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.administration.host_run.responses import HostRunPlan
from girginosvm.features.administration.host_run.start import begin
from girginosvm.features.administration.network_change import requests
from girginosvm.features.administration.network_change.device_layout import ChangeOptions, refusal
from girginosvm.features.administration.network_change.notes import describe_change
from girginosvm.features.administration.network_change.options import Request, read_request
from girginosvm.features.administration.network_change.preparation import prepare_change
from girginosvm.features.administration.network_change.requests import ChangePreview, PreviewNetworkChange
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext

_TIMEOUT_S: Final = 15.0


async def _start(context: NodeContext, request: Request, actor: Actor) -> HostRunPlan:
    names, options = await context.read(lambda reader: read_request(reader, request))
    encoded = msgspec.json.encode(options).decode()
    start = StartHostRun(kind="network", nodes=tuple(names), options=encoded, leaves_vms=request.keep_vms)
    try:
        needs, notes = await _ask_hosts(context, actor.through_node(), names, options)
    except Problem as problem:
        if not request.dry_run:
            raise
        info = ErrorInfo(problem.code, problem.detail, problem.detail_message)
        return replace(await begin(context, start, dry_run=True), refusal=info)
    plan = await begin(context, start, dry_run=request.dry_run, forecast=needs.get)
    notes += [
        phrase("node {name} gets the replication address {address}", name=names[node], address=address)
        for node, address in options.addresses.items()
        if address
    ]
    return replace(plan, notes=[*(note.text for note in notes), *plan.notes], notes_said=[*notes, *plan.notes_said])


async def _ask_hosts(
    context: NodeContext, actor: Actor, names: Mapping[str, str], options: ChangeOptions
) -> tuple[dict[str, Needs], list[Message]]:
    """Return what each host needs, by its name, and the notes of all. Raises the problem of the first that has one."""

    async def ask(node: str) -> ChangePreview | Problem:
        own = replace(options, addresses={key: text for key, text in options.addresses.items() if key == node})
        try:
            return await _preview(
                context, PreviewNetworkChange(node=node, options=msgspec.json.encode(own).decode()), actor
            )
        except Problem as problem:
            return problem

    needs, notes = {}, []
    for node, answer in zip(names, await asyncio.gather(*map(ask, names)), strict=True):
        if isinstance(answer, Problem):
            detail = phrase("node {name} cannot make this change: {reason}", name=names[node], reason=answer.cause)
            raise type(answer)(answer.code, detail, hint=answer.hint_message or answer.hint)
        needs[names[node]] = Needs(drains=answer.is_needed, restarts=answer.is_needed)
        notes += answer.notes
    if options.deletes and not any(each.restarts for each in needs.values()):
        raise refusal(phrase("none of these hosts has a device {name}", name=options.device))
    return needs, notes


async def _preview(context: NodeContext, request: PreviewNetworkChange, actor: Actor) -> ChangePreview:
    if request.node != context.node:
        return await ask_node(context, request.node, request, actor, ChangePreview, timeout_s=_TIMEOUT_S)
    change = await prepare_change(context, msgspec.json.decode(request.options, type=ChangeOptions))
    if change is None:
        return ChangePreview(is_needed=False)
    notes = describe_change(change, await context.host.routing.devices(), context.node_name)
    return ChangePreview(is_needed=True, notes=list(notes))


HANDLERS: Final[dict[type, object]] = {
    requests.SetHostInterface: _start,
    requests.DeleteHostInterface: _start,
    PreviewNetworkChange: _preview,
}
