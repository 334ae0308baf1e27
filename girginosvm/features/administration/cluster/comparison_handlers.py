"""Answers `cluster replace-database`: chooses the node to copy from, and records the replacement."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden, OutcomeUnknown, Problem, SafetyCheckFailed, Unavailable
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster.comparison_commands import RecordNewDatabase
from girginosvm.features.administration.cluster.comparison_requests import ReplaceDatabase, ReplacedDatabase
from girginosvm.features.administration.cluster.verdicts import Verdict, load_verdicts
from girginosvm.features.cluster.membership.service import MEMBER_NAMES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.state.reader import Reader


async def replace_database(context: NodeContext, request: ReplaceDatabase, actor: Actor) -> ReplacedDatabase:
    """Only root at the Unix socket may do this, since the users in a database that differs prove nothing."""
    if actor.kind != "local":
        raise Forbidden(
            "local-only",
            phrase("the database of a node can only be replaced by root on that node"),
            hint=phrase("log in to that host and run there: girginosvm cluster replace-database"),
        )

    def load(reader: Reader) -> tuple[int, dict[str, str], dict[str, Verdict]]:
        now_ms = context.log_clock.now_ms(reader.log_time_ms)
        return reader.level, reader.mapping(MEMBER_NAMES), load_verdicts(reader, now_ms)

    level, names, verdicts = await context.read(load)
    source = choose_source(context.node, request.source, verdicts, await context.control.connected_members())
    record = RecordNewDatabase(member=context.node, source=source)
    encode_for_level(record, level)  # refuses a level that is too low before anything is changed
    archive = await context.control.replace_database(source)
    try:
        await propose_as_user(record)
    except Problem as problem:
        detail = phrase("the database was replaced, but no new comparison has started: {reason}", reason=problem.cause)
        raise OutcomeUnknown("database-not-compared", detail, hint="girginosvm status --quorum") from problem
    return ReplacedDatabase(node=context.node_name, source=names.get(source, source), archive=str(archive))


def choose_source(node: str, wanted: str | None, verdicts: Mapping[str, Verdict], connected: Sequence[str]) -> str:
    """Return the member to copy from: ``wanted``, or else the first connected one that is known to be in a majority."""
    own = verdicts.get(node)
    if wanted == node:
        raise SafetyCheckFailed(
            "database-source-unknown",
            phrase("--from-node names this node itself"),
            hint=phrase("run the command on the node whose database is wrong, and name another node with --from-node"),
        )
    if wanted is None and (own is None or own.state != "odd"):
        raise SafetyCheckFailed(
            "database-source-unknown",
            phrase("no comparison has shown that the database of this node differs from the database of most nodes"),
            hint=phrase(
                "see girginosvm doctor; to replace the database anyway, name a node whose database is correct: "
                "--from-node NODE"
            ),
        )
    suitable = {wanted} if wanted else {member for member, verdict in verdicts.items() if verdict.state == "equal"}
    source = next((member for member in connected if member in suitable), None)
    if source is None:
        raise Unavailable(
            "database-not-replaced",
            phrase("the database was not replaced: this node has no connection to a node to copy from"),
            hint=phrase("see girginosvm status --quorum. A node without a vote can copy only from a voting node"),
        )
    return source


HANDLERS: Final[dict[type, Any]] = {ReplaceDatabase: replace_database}
