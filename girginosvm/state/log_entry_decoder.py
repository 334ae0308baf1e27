"""Decodes the commands of log entries, also those that older releases wrote.

A command keeps its name in the log, and its fields only gain defaults (``core/feature_levels.py``). So the present
class decodes every released version, and ``tx.version`` tells its ``apply`` which one it is.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope
from girginosvm.core.errors import Invalid
from girginosvm.core.log_entries import UpgradeRequired
from girginosvm.core.texts.phrases import phrase


class CommandDecoder:
    """Decodes commands by their name in the log."""

    def __init__(self, commands: Mapping[str, type[Command]]) -> None:
        self._commands = commands
        self._decoders = {name: msgspec.msgpack.Decoder(command) for name, command in commands.items()}

    def decode(self, envelope: Envelope) -> Command:
        """Return the command. Raises UpgradeRequired for a command, version or field of a newer release, and Invalid
        for values that no release accepts."""
        command_type = self._commands.get(envelope.name)
        if command_type is None or envelope.version > command_type.action.version:
            raise UpgradeRequired(
                f"this release does not support {envelope.name} version {envelope.version}: upgrade this node"
            )
        if envelope.version < 1:
            raise Invalid(
                "body-invalid",
                phrase("{command}: invalid version {version}", command=envelope.name, version=envelope.version),
            )
        try:
            return self._decoders[envelope.name].decode(envelope.body)
        except (msgspec.MsgspecError, UnicodeError) as error:
            unknown = unknown_fields(envelope.body, command_type) or unknown_nested_field(error)
            if unknown:  # newer releases apply it, so rejecting it here would make the replicas differ
                raise UpgradeRequired(
                    f"this release does not support the field {unknown} of {envelope.name}: upgrade this node"
                ) from error
            raise Invalid("body-invalid", phrase("{command}: {reason}", command=envelope.name, reason=error)) from error


def unknown_fields(body: bytes | msgspec.Raw, kind: type[msgspec.Struct], *, without: tuple[str, ...] = ()) -> str:
    """Return the names of the fields in ``body`` that ``kind`` does not have, or that are in ``without``.

    The text is empty if there are none.
    """
    try:
        names = msgspec.msgpack.decode(body, type=dict[str, msgspec.Raw])
    except msgspec.MsgspecError:
        return ""
    return ", ".join(sorted(set(names) - (set(kind.__struct_encode_fields__) - set(without))))


def unknown_nested_field(error: Exception) -> str:
    """Return the unknown field of a nested struct that an error is about. msgspec names it only in the text."""
    return str(error).partition("contains unknown ")[2]
