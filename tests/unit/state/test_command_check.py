"""The leader's check of commands: those that would stop a replica do not get into the log."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from girginosvm.core import codec
from girginosvm.core.log_entries import Entry, UpgradeRequired
from girginosvm.state.schema_changes import MigrateSchema, SchemaStep
from tests.unit.state.test_feature_level import CoatToy, CountCoats, Pair, pair

__all__ = ["pair"]
UNKNOWN = SchemaStep("coat", 99, "00")


def encoded(pair: Pair, command: Any, *, at: int = 1, body: Any = None, **fields: Any) -> bytes:
    """The encoded command for a feature level, if needed with another body or other fields of the envelope."""
    envelope = codec.decode_envelope(pair.entry(command, at=at).commands[0])
    raw = envelope.body if body is None else msgspec.Raw(msgspec.msgpack.encode(body))
    return codec.encode(msgspec.structs.replace(envelope, body=raw, **fields))


def with_fields(data: bytes, **fields: Any) -> bytes:
    return msgspec.msgpack.encode({**msgspec.msgpack.decode(data, type=dict[str, msgspec.Raw]), **fields})


def invalid_commands(pair: Pair) -> dict[str, bytes]:
    valid = encoded(pair, CoatToy(name="top"))
    return {
        "command": encoded(pair, CoatToy(name="top"), name="NoSuchThing"),
        "version": encoded(pair, CoatToy(name="top"), version=9),
        "field": encoded(pair, CoatToy(name="top"), body={"name": "top", "note": 1}),
        "nested field": encoded(
            pair, CoatToy(name="top"), body={"name": "top", "maker": {"name": "Ada", "town": "London"}}
        ),
        "later field": encoded(pair, CoatToy(name="top"), body={"name": "top", "colour": "red"}),
        "request": with_fields(valid, note=1),
        "migration": encoded(pair, MigrateSchema(steps=(UNKNOWN,))),
    }


@pytest.mark.parametrize("case", ["command", "version", "field", "nested field", "later field", "request", "migration"])
def test_command_that_stops_a_replica_is_refused_by_both_releases(pair: Pair, case: str) -> None:
    data = invalid_commands(pair)[case]
    assert pair.old.machine.reject_reason(data)
    assert pair.new.reject_reason(data)
    with pytest.raises(UpgradeRequired):
        pair.old.machine.apply(Entry(pair.old.machine.applied_index() + 1, 1, pair.old.at_ms, "n1", (data,)))


def test_command_with_too_low_level_is_refused(pair: Pair) -> None:
    """An older replica does not know it, but a newer one would apply it."""
    data = encoded(pair, CountCoats(), at=2, feature_level=1)
    assert "CountCoats version 1 at feature level 1" in pair.new.reject_reason(data)
    assert pair.old.machine.reject_reason(data)


def test_invalid_and_too_long_commands_are_refused(pair: Pair) -> None:
    for data in (b"", b"\x00" * 100, b"\x91" * 100_000, encoded(pair, CoatToy(name="x" * codec.MAX_COMMAND_BYTES))):
        assert pair.new.reject_reason(data)


def test_valid_commands_and_those_that_replicas_reject_are_accepted(pair: Pair) -> None:
    top = CoatToy(name="top")
    valid = [
        encoded(pair, top),
        encoded(pair, top, at=2),
        encoded(pair, CountCoats(), at=2),
        encoded(pair, pair.raise_level()),
    ]
    commands = [*valid, encoded(pair, top, body={"name": 7}), encoded(pair, top, version=0)]
    assert [pair.new.reject_reason(command) for command in commands] == [""] * len(commands)
    commands.pop(3)  # migrations of the newer release, which only its leader proposes
    assert [pair.old.machine.reject_reason(command) for command in commands] == [""] * len(commands)
