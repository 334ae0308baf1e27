"""Feature levels: what every node of a cluster understands.

While a cluster is upgraded node by node, its nodes run different releases. Whatever an older release would handle
differently (a version of a command, a field, a table) requires a feature level. The active level of a cluster is a row
in the database that only a log entry raises. Every release knows the highest level that it supports. Commands that need
more than the active level are neither proposed nor accepted. A node that meets an entry above its own highest level
stops applying entries until it is upgraded.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from functools import cache
from typing import Any, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.codec import encode
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field_metadata
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase

# What each level introduced. Append-only: a released level keeps its number and its meaning.
LEVELS: Final = {
    1: "what release 0.1.0 began with",
    2: "corrected outcomes of release 0.2.0",
    3: "commands and tables of release 0.3.0",
    4: "commands and tables of release 0.4.0",
    5: "commands and tables of release 0.5.0",
}
HIGHEST_SUPPORTED: Final = max(LEVELS)
# A node that has not reported for this long, and does not vote, no longer keeps the level down.
INACTIVE_AFTER_MS: Final = 24 * 3600 * 1000
_MAX_NAMES: Final = 3


class NodeRelease(msgspec.Struct, frozen=True):
    """A member and its release.

    ``level`` is the highest level that the release supports, 0 if the node has not reported it. ``seen_ms`` is the log
    time of its last report.
    """

    id: str
    name: str
    release: str
    level: int
    seen_ms: int


class LevelDecision(msgspec.Struct, frozen=True):
    """The level that the cluster may use now, and why it is not higher.

    The message names the nodes that keep the level down.
    """

    level: int
    message: Message

    @property
    def reason(self) -> str:
        """The message in English."""
        return self.message.text


class VersionedCommand(msgspec.Struct, frozen=True):
    """A command encoded for one level: its version, its body, and the level that it requires."""

    version: int
    required_level: int
    body: bytes


def decide_level(
    current: int, nodes: Iterable[NodeRelease], voters: Set[str], now_ms: int, *, reached: Set[str] = frozenset()
) -> LevelDecision:
    """Return the highest level that the cluster may use, at least ``current``.

    All voters must support it, all nodes in ``reached``, and all nodes that reported in the last 24 hours of log time.
    Nodes whose release is older than the current level are ignored: they have stopped applying entries.
    """
    members = sorted(nodes, key=lambda node: (node.name, node.id))
    behind = [node for node in members if 0 < node.level < current]
    active = [node for node in members if node.id in voters | reached or now_ms - node.seen_ms < INACTIVE_AFTER_MS]
    counted = [node for node in active if node not in behind]
    unknown_voters = sorted(voters - {node.id for node in members})
    common_level = 0 if unknown_voters else min((node.level for node in counted), default=current)
    level = max(common_level, current)
    parts = []
    if level > current:
        parts.append(message("level.all", level=level))
        inactive = [_inactive_node("level.silent", node, now_ms) for node in members if node not in active]
        parts += [message("level.passed-over", names=_truncate(inactive))] if inactive else []
    blocking = [_blocking_node(node, now_ms, reached) for node in counted if node.level <= level]
    blocking += [message("level.stranger", name=node) for node in unknown_voters]
    if any(node.level > level for node in counted):
        parts.append(message("level.waits", level=level + 1, names=_truncate(blocking)))
    elif level == current:
        parts.append(message("level.newest", level=level))
    names = [message("level.name", name=node.name) for node in behind]
    parts += [message("level.behind", names=_truncate(names))] if behind else []
    return LevelDecision(level, _join_messages(parts))


def held_by_update(current: int) -> LevelDecision:
    """Return the decision while an update can be rolled back. The old release could not read a higher level."""
    return LevelDecision(current, message("level.held", level=current))


def _blocking_node(node: NodeRelease, now_ms: int, reached: Set[str]) -> Message:
    code = "level.supports" if node.level else "level.unsaid"
    if now_ms - node.seen_ms < INACTIVE_AFTER_MS or node.id in reached:
        return message(code, name=node.name, **_release_values(node))
    return _inactive_node(f"{code}-silent", node, now_ms)


def _inactive_node(code: str, node: NodeRelease, now_ms: int) -> Message:
    hours = (now_ms - node.seen_ms) // 3_600_000
    unit, count = ("h", hours) if hours < 72 else ("days", hours // 24)
    return message(
        f"{code}-{unit}", name=node.name, count=count, **(_release_values(node) if "supports" in code else {})
    )


def _release_values(node: NodeRelease) -> dict[str, str | int]:
    return {"release": node.release, "level": node.level} if node.level else {}


def _truncate(names: list[Message]) -> list[Message]:
    hidden_count = len(names) - _MAX_NAMES
    return [message("level.more", names=names[:_MAX_NAMES], count=hidden_count)] if hidden_count > 0 else names


def _join_messages(parts: list[Message]) -> Message:
    first, *rest = parts
    return message("level.and", first=[first], rest=[_join_messages(rest)]) if rest else first


def newest_version(required_levels: tuple[int, ...], level: int) -> int:
    """Return the newest version of a command that ``level`` allows, 0 if there is none.

    ``required_levels`` contains the level of each version, from version 1 on.
    """
    return sum(1 for required in required_levels if required <= level)


def encode_for_level(command: Command, level: int) -> VersionedCommand:
    """Encode a command so that every node of ``level`` understands it.

    Fields of later versions are left out. Raises Conflict ``level-low`` if a user has set such a field, or if no
    version for this level supports the command or its values. Reports of nodes are reduced to what the level supports
    instead.
    """
    kind = type(command)
    version = newest_version(kind.action.levels, level)
    if not version:
        raise _level_too_low(f"{kind.action.summary!r}", kind.action.levels[0], level)
    if command.needs_version() > version:
        raise _level_too_low(
            phrase("{summary} with these values", summary=repr(kind.action.summary)),
            kind.action.levels[command.needs_version() - 1],
            level,
        )
    newer_fields = fields_newer_than(kind, version)
    body = encode(command)
    if newer_fields:
        field_infos = {info.name: info for info in msgspec.structs.fields(kind)}
        is_report = kind.action.permission.endswith(".report")
        for name in newer_fields:
            if not is_report and getattr(command, name) != _default(field_infos[name]):
                raise _level_too_low(name, kind.action.levels[_introduced_in(kind)[name] - 1], level)
        encoded_fields = msgspec.msgpack.decode(body, type=dict[str, msgspec.Raw])
        body = encode({name: value for name, value in encoded_fields.items() if name not in newer_fields})
    return VersionedCommand(version, kind.action.levels[version - 1], body)


def fields_newer_than(kind: type[Command], version: int) -> tuple[str, ...]:
    """Return the fields of a command that ``version`` does not have yet."""
    return tuple(name for name, since in _introduced_in(kind).items() if since > version)


def _level_too_low(subject: Message | str, required_level: int, level: int) -> Conflict:
    return Conflict(
        "level-low",
        phrase(
            "{subject} requires feature level {required_level}, but the cluster has level {level}",
            subject=subject,
            required_level=required_level,
            level=level,
        ),
        hint=phrase("upgrade the nodes that girginosvm status lists, then repeat the command"),
    )


def _default(info: msgspec.structs.FieldInfo) -> Any:
    return info.default_factory() if info.default is msgspec.NODEFAULT else info.default


@cache
def _introduced_in(kind: type[Command]) -> dict[str, int]:
    """Return the version that introduced each later field."""
    return {name: metadata["since"] for name, metadata in field_metadata(kind).items() if "since" in metadata}


def validate_levels(kind: type[Command], supported: int) -> list[str]:
    """Return what is wrong with the levels and the later fields of a command."""
    levels, name = kind.action.levels, kind.action.name
    errors = [] if levels and list(levels) == sorted(levels) else [f"{name}: levels must not decrease"]
    errors += [
        f"{name} needs level {level}, this release has {supported}" for level in levels if not 1 <= level <= supported
    ]
    introduced_in = _introduced_in(kind)
    for field in msgspec.structs.fields(kind) if introduced_in else ():
        if field.name not in introduced_in:
            continue
        version = introduced_in[field.name]
        if field.name != field.encode_name:
            errors.append(f"{name}.{field.name} is a later field and must not be renamed")
        if field.required:
            errors.append(f"{name}.{field.name} was added in version {version} and needs a default")
        if not 2 <= version <= len(levels):
            errors.append(f"{name}.{field.name}: there is no version {version}")
    return errors
