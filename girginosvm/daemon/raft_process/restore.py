"""The Raft process's part of ``restore``: the first entries after a database came out of an archive.

They are applied before the agent can connect, so the old rows never drive a host. Both can be repeated, and the plan is
deleted last: the next start completes an interrupted restore.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core import codec, feature_levels
from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError, problem_from_body
from girginosvm.core.failpoints import failpoint
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup.reports import RecordRestore
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster

PLAN_FILE: Final = "restore"


class RestorePlan(msgspec.Struct, frozen=True):
    """The content of ``raft/restore``: the first entry, and who has asked for it."""

    entry: RestoreCluster
    actor: Actor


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
) -> None:
    """Propose the entries at the feature level of the archive, and delete the plan."""
    for command in (plan.entry, RecordRestore()):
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
    failpoint("restore.recorded:before")
    (directory / PLAN_FILE).unlink()
    fsync_path(directory)
    failpoint("restore.recorded:after")
