"""Answers the request for the log of a node, from this host's journal or by asking that node."""

from __future__ import annotations

import asyncio
from typing import Final, get_args

from girginosvm.core.access import Actor
from girginosvm.core.errors import NotFound
from girginosvm.core.system.own_secrets import TOKEN_TABLES, own_secrets
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.redaction import Redactor
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.monitoring.metrics.log_lines import matching_line
from girginosvm.features.monitoring.metrics.node_log_requests import LogLine, NodeLog, ShowNodeLog
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.hypervisor import system_log

_ENTRIES_AT_ONCE: Final = 2000
_SEARCH_MS: Final = 3000
_OTHER_NODE_TIMEOUT_S: Final = 20
# A cursor of the journal has these fields. Ours has only their values, so that a shell needs no quotes for it.
_CURSOR_FIELDS: Final = "sibmtx"


async def _show_log(context: NodeContext, request: ShowNodeLog, actor: Actor) -> NodeLog:
    if request.node != context.node:
        return await ask_node(context, request.node, request, actor, NodeLog, timeout_s=_OTHER_NODE_TIMEOUT_S)
    log = await _search(context, request, await _redactor(context))
    if not log.searched_to and not await system_log.has_journal(context.settings.root):
        detail = phrase("node {name} has no log to show: its host has no systemd journal", name=context.node_name)
        hint = phrase("a node that was started by hand, such as with --dev, writes its log to its terminal")
        raise NotFound("system-log-missing", detail, hint=hint)
    return log


async def _redactor(context: NodeContext) -> Redactor:
    sql = " UNION ".join(f"SELECT token_hash FROM {table}" for table in TOKEN_TABLES) + " ORDER BY 1"
    hashes = await context.read(lambda reader: reader.column(sql))
    return Redactor(await asyncio.to_thread(own_secrets, context.settings), hashes)


async def _search(context: NodeContext, request: ShowNodeLog, redactor: Redactor) -> NodeLog:
    """Read older and older entries, until enough of them match, the journal begins, or the time is over."""
    sources = [source for source in get_args(system_log.Source) if request.source in ("all", source)]
    values = request.cursor.split("-") if request.cursor else ()
    before = ";".join(f"{name}={value}" for name, value in zip(_CURSOR_FIELDS, values, strict=False))
    end_ms, searched_to = context.clock.monotonic_ms() + _SEARCH_MS, ""
    lines: list[LogLine] = []

    def add_lines(entries: list[system_log.Entry]) -> system_log.Entry:
        """Returns the last entry that it has examined."""
        for entry in entries:
            if line := matching_line(entry, request, redactor):
                lines.append(line)
                if len(lines) == request.limit:
                    return entry
        return entries[-1]

    while entries := await system_log.read_entries(
        context.settings.root, sources, before=before, count=_ENTRIES_AT_ONCE if searched_to else request.limit
    ):
        last = await asyncio.to_thread(add_lines, entries)
        before, searched_to = last.cursor, rfc3339(last.at_ms)
        if len(lines) == request.limit or context.clock.monotonic_ms() >= end_ms:
            return NodeLog(lines, "-".join(part.partition("=")[2] for part in before.split(";")), searched_to)
    return NodeLog(lines, "", searched_to)


HANDLERS: Final[dict[type, object]] = {ShowNodeLog: _show_log}
