"""Asks the failed host and the destinations before a recovery and its dry run, since the log knows neither."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Any, Final

from msgspec.structs import replace

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem, SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.recovery import queries
from girginosvm.features.backup.recovery.commands import RecoverVm
from girginosvm.features.backup.recovery.plan import is_down, no_vms, require_down, vms_to_recover
from girginosvm.features.backup.recovery.records import RecoveryRequest, find_pending
from girginosvm.features.backup.recovery.responses import PlannedRecoveries, PlannedRecovery
from girginosvm.features.backup.recovery.tasks import LiveRecoveryTask, RecoveryTask
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_of
from girginosvm.features.backup.vm_backup.repositories import look_for
from girginosvm.features.backup.vm_backup.service import needed_node
from girginosvm.features.backup.vm_restore.handlers import HANDLERS as RESTORE_HANDLERS
from girginosvm.features.backup.vm_restore.new_vm import LiveTask, NewVmTask
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.liveness.monitor import find_silent_nodes
from girginosvm.features.replication.liveness.watched_nodes import probe_paths
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

_ANSWER_TIMEOUT_S: Final = 10.0


async def check_failure(context: NodeContext, node: str, vms: Iterable[str]) -> None:
    """Raise SafetyCheckFailed ``node-answers`` if the host of these VMs shows a sign of life.

    That includes a failed host to which one of them would go back from a recovery that has not ended.
    """

    def load(reader: Reader) -> tuple[dict[str, Any], dict[str, str]]:
        require_down(reader, node)
        former = [recovery.node for vm in vms if (recovery := find_pending(reader, vm))]
        names = {each: nodes.node_name(reader, each) for each in (node, *former) if is_down(reader, each)}
        return {each: path for each, path in probe_paths(reader, context.node).items() if each in names}, names

    paths, names = await context.read(load)
    silent = await find_silent_nodes(context.open_probes(), paths) if context.open_probes else set(paths)
    for answering in sorted((paths.keys() - silent) | (names.keys() & {context.node})):
        raise SafetyCheckFailed(
            "node-answers",
            phrase("nothing is recovered: the host of node {node} is on, and may run its VMs", node=names[answering]),
            hint=phrase("start girginosvm on that host again, or switch the host off and repeat the command"),
        )


async def with_silent_destinations(context: NodeContext, vms: Iterable[str], avoided: Iterable[str]) -> tuple[str, ...]:
    """Return ``avoided``, and the destinations of these VMs that do not answer. A single one is not asked."""

    def load(reader: Reader) -> list[StoredBackup]:
        backups = [backup for vm in vms for backup in backups_of(reader, vm) if not (backup.deleter or backup.damage)]
        samples = list({backup.destination: backup for backup in backups}.values())
        return [backup for backup in samples if not needed_node(reader, backup)] if len(samples) > 1 else []

    async def answers(backup: StoredBackup) -> bool:
        with contextlib.suppress(Problem, TimeoutError):
            async with asyncio.timeout(_ANSWER_TIMEOUT_S):
                return await look_for(context, backup) is not None
        return False

    samples = await context.read(load)
    results = await asyncio.gather(*map(answers, samples))
    silent = (backup.destination for backup, has_answered in zip(samples, results, strict=True) if not has_answered)
    return tuple(sorted({*avoided, *silent}))


async def _check_vm(context: NodeContext, command: RecoverVm, _: Actor) -> RecoverVm:
    await check_failure(context, await context.read(lambda reader: get_vm(reader, command.vm).node), [command.vm])
    vms = [] if command.backup else [command.vm]
    return replace(command, avoided=await with_silent_destinations(context, vms, command.avoided))


async def _ask(context: NodeContext, node: str, vms: list[str], names: str) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the fields of a dry run that say why the host is not taken to be down, and the destinations to avoid."""
    named = await context.read(lambda reader: [_destination(reader, name) for name in names.split(",") if name])
    try:
        await check_failure(context, node, vms)
    except SafetyCheckFailed as problem:
        return queries.refusal_fields(problem), tuple(named)
    return {}, await with_silent_destinations(context, vms, named)


def _destination(reader: Reader, name: str) -> str:
    found: str | None = reader.value("SELECT id FROM destination WHERE ? IN (id, name)", (name.strip().lower(),))
    return found or get_destination(reader, name).id


async def _preview_vm(context: NodeContext, query: queries.PreviewVmRecovery, _: Actor) -> PlannedRecovery:
    node = await context.read(lambda reader: get_vm(reader, query.vm).node)
    refusal, avoided = await _ask(context, node, [query.vm], query.avoided)
    request = RecoveryRequest(backup=query.backup, node=query.node, pool=query.pool, live=query.live, avoided=avoided)
    answer = await context.read(
        lambda reader: queries.foresee_vm(reader, query.vm, request, context.log_clock.now_ms(reader.log_time_ms))
    )
    return replace(answer, **refusal)


async def _preview_node(context: NodeContext, query: queries.PreviewNodeRecovery, _: Actor) -> PlannedRecoveries:
    vms = await context.read(lambda reader: list(vms_to_recover(reader, query.node)))
    refusal, avoided = await _ask(context, query.node, vms, query.avoided)
    if not (vms or refusal):
        refusal = queries.refusal_fields(await context.read(lambda reader: no_vms(reader, query.node)))
    request = RecoveryRequest(node=query.target, pool=query.pool, live=query.live, avoided=avoided)
    items = await context.read(
        lambda reader: queries.foresee_node(reader, query.node, request, context.log_clock.now_ms(reader.log_time_ms))
    )
    return PlannedRecoveries(items=items, **refusal)


HANDLERS: Final[dict[type, object]] = {
    RecoverVm: _check_vm,
    queries.PreviewVmRecovery: _preview_vm,
    queries.PreviewNodeRecovery: _preview_node,
    RecoveryTask: RESTORE_HANDLERS[NewVmTask],
    LiveRecoveryTask: RESTORE_HANDLERS[LiveTask],
}
