"""Checks commands of other members before the leader appends them to the log.

A replica that cannot decode a command stops applying (``UpgradeRequired``), and an entry never leaves the log again. So
a single wrong message of one member could stop all of them. Correct releases send no such command (``feature_levels``),
and the leader refuses it. Commands that all replicas reject alike need no check here.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from girginosvm.core import codec, feature_levels
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope
from girginosvm.state.log_entry_decoder import unknown_fields, unknown_nested_field
from girginosvm.state.schema_changes import SchemaChanges, SchemaStep


class CommandChecker:
    """Checks commands against the commands, schema changes and feature levels that this release knows.

    It is thread-safe.
    """

    def __init__(self, commands: Mapping[str, type[Command]], schema: SchemaChanges, supported_level: int) -> None:
        self._commands, self._schema, self._supported_level = commands, schema, supported_level

    def reject_reason(self, data: bytes) -> str:
        """Return why a command must not be appended to the log, or an empty text if it may be."""
        if len(data) > codec.MAX_COMMAND_BYTES:
            return f"command too large: {len(data):,} bytes"
        try:
            envelope, unknown = codec.try_decode_envelope(data), ""
            if envelope is None:
                envelope, unknown = codec.decode_envelope(data), unknown_fields(data, Envelope)
            return f"unknown field of the request: {unknown}" if unknown else self._body_reject_reason(envelope)
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            return f"invalid command: {error}"

    def _body_reject_reason(self, envelope: Envelope) -> str:
        command_type, version = self._commands.get(envelope.name), envelope.version
        if envelope.feature_level > self._supported_level or version < 1:
            return ""  # rejected by every replica
        if command_type is None or version > command_type.action.version:
            return f"{envelope.name} version {version}"
        if command_type.action.levels[version - 1] > envelope.feature_level:
            return f"{envelope.name} version {version} at feature level {envelope.feature_level}"
        newer_fields = feature_levels.fields_newer_than(command_type, version)
        unknown = unknown_fields(envelope.body, command_type, without=newer_fields)
        if unknown:
            return f"{envelope.name}'s {unknown}"
        try:
            return self._steps_reject_reason(msgspec.msgpack.decode(envelope.body, type=command_type), envelope.name)
        except msgspec.MsgspecError as error:
            nested = unknown_nested_field(error)
            return f"{envelope.name}'s {nested}" if nested else ""

    def _steps_reject_reason(self, command: Command, name: str) -> str:
        steps = (step for step in getattr(command, "steps", ()) if isinstance(step, SchemaStep))
        unknown = self._schema.first_unknown(steps)
        return f"{name} with migration {unknown}" if unknown else ""
