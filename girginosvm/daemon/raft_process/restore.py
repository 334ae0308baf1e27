"""The Raft process's part of ``restore``: the first entries after a database came out of an archive.

They are applied before the agent can connect, so the old rows never drive a host. All can be repeated, and the plan is
deleted last: the next start completes an interrupted restore.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core import codec, feature_levels
from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.errors import HostError, problem_from_body
from girginosvm.core.failpoints import failpoint
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup.reports import RecordRestore
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.origin import KeepArchivedRows, KeepArchivedSettings, RecordOrigin
from girginosvm.features.vm.expected_vm.lost_rows import LostRow
from girginosvm.state.saved_settings import Settings

PLAN_FILE: Final = "restore"


class RestorePlan(msgspec.Struct, frozen=True):
    """The content of ``raft/restore``: the first entry, who has asked for it, and what follows at the newest level."""

    entry: RestoreCluster
    actor: Actor
    origin: RecordOrigin | None = None
    settings: dict[str, Settings] = {}
    rows: tuple[LostRow, ...] = ()


def load_plan(directory: Path) -> RestorePlan | None:
    """Return the plan of an unfinished restore, or None if there is none."""
    path = directory / PLAN_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=RestorePlan)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError) as error:
        raise HostError("archive-failed", phrase("cannot read {path}: {reason}", path=path, reason=error)) from error


async def complete_restore(
    directory: Path,
    plan: RestorePlan,
    propose: Callable[[bytes], Awaitable[bytes]],
    new_request_id: Callable[[], str],
    *,
    level: int,
    raise_level: Callable[[], Awaitable[int]],
) -> None:
    """Propose the entries, and delete the plan. ``raise_level`` returns the level that the node has reached.

    The first entries have the feature level of the archive, since its old nodes hold the level down until then.
    """

    async def run(command: Command, level: int) -> None:
        failpoint("restore.entry:before")
        versioned = feature_levels.encode_for_level(command, level)
        envelope = codec.Envelope(
            new_request_id(),
            plan.actor,
            "",
            command.action.name,
            versioned.version,
            msgspec.Raw(versioned.body),
            feature_level=versioned.required_level,
        )
        outcome = codec.decode_outcome(await propose(codec.encode(envelope)))
        if outcome.problem is not None:
            raise problem_from_body(outcome.problem)
        failpoint("restore.entry:after")

    await run(plan.entry, level)
    await run(RecordRestore(), level)
    level = await raise_level()
    # A real recovery continues at the old level. A rehearsal must not start without its entry.
    if plan.origin is not None and (
        plan.origin.rehearsal or feature_levels.newest_version(RecordOrigin.action.levels, level)
    ):
        for command in (plan.origin, *_in_entries(plan.settings)):
            await run(command, level)
    for part in (
        rows_in_entries(plan.rows) if feature_levels.newest_version(KeepArchivedRows.action.levels, level) else ()
    ):
        await run(part, level)
    failpoint("restore.recorded:before")
    (directory / PLAN_FILE).unlink()
    fsync_path(directory)
    failpoint("restore.recorded:after")


def _in_entries(settings: dict[str, Settings]) -> Iterator[KeepArchivedSettings]:
    part: dict[str, Settings] = {}
    part_bytes = 0
    for vm, rows in settings.items():
        size = len(codec.encode({vm: rows}))
        if part and part_bytes + size > codec.MAX_COMMAND_BYTES // 2:
            yield KeepArchivedSettings(settings=part)
            part, part_bytes = {}, 0
        part[vm], part_bytes = rows, part_bytes + size
    if part:
        yield KeepArchivedSettings(settings=part)


def rows_in_entries(rows: Iterable[LostRow]) -> Iterator[KeepArchivedRows]:
    """Yield commands with these rows, each of which fits into a log entry."""
    part: list[LostRow] = []
    part_bytes = 0
    for row in rows:
        size = len(codec.encode(row))
        if part and part_bytes + size > codec.MAX_COMMAND_BYTES // 2:
            yield KeepArchivedRows(rows=tuple(part))
            part, part_bytes = [], 0
        part.append(row)
        part_bytes += size
    if part:
        yield KeepArchivedRows(rows=tuple(part))
