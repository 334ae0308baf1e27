"""Declares the fields of actions once, for decoding, REST, CLI, OpenAPI and forms.

``Annotated[str, field("Name of the VM.", max_length=63)]`` is an ordinary msgspec constraint. What msgspec does
not know is stored in ``extra``:

* ``flag``: name of the CLI option if it differs (``memory_mb`` is ``--memory``).
* ``former_flag``: the name under which the option was released. It keeps working, and the help does not show it.
* ``unit``: ``MiB`` or ``GiB``. The CLI accepts suffixes, forms show it.
* ``duration``: this text is a duration, usually of ``seconds``, ``hours`` or ``days`` (``core.parsing.durations``).
* ``ref``: the kind of resource that the field names. A name is replaced by its id before the command enters the log.
* ``secret``: ``hash`` (argon2id) or ``seal`` (encrypt with the cluster key) before the command enters the log.
* ``file``: the CLI option that reads the value from a file (``--user-data FILE``).
* ``sensitive``: a secret that is sent unchanged, such as a join token. The CLI can read it, like fields with
  ``secret``, from a file or from standard input, because other users can see command lines.
* ``separated``: the entries of this list never contain commas or blanks, so the CLI accepts several in one argument.
* ``unique``: this list is a set. A repeated entry is dropped before the command enters the log.
* ``wants``: describes ``pattern`` in error messages: "expected ...". Forms get it as ``x-rule``.
* ``since``: the version of the command that introduced the field, if it was not the first (``core.feature_levels``).
* ``form``: ``{"group": ..., "hint": ...}`` for the panel. ``hint``: the panel's text for it, if not by name.
"""

from __future__ import annotations

import typing
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.texts.messages import MESSAGES

# By these codes the panel finds the translation of a rule.
_RULE_CODES: Final = {text: code for code, text in MESSAGES.items() if code.startswith("wants.")}

NAME_PATTERN: Final = r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"


def field(
    description: str,
    *,
    flag: str = "",
    former_flag: str = "",
    unit: str = "",
    duration: str = "",
    resource: str = "",
    secret: str = "",
    file: str = "",
    sensitive: bool = False,
    separated: bool = False,
    unique: bool = False,
    pattern_help: str = "",
    since: int = 0,
    form: dict[str, str] | None = None,
    examples: list[Any] | None = None,
    **bounds: Any,
) -> msgspec.Meta:
    """Return a msgspec.Meta with our metadata in ``extra``.

    ``bounds`` are those of msgspec: ge, le, pattern, max_length...
    """
    metadata = {
        "flag": flag,
        "former_flag": former_flag,
        "unit": unit,
        "duration": duration,
        "ref": resource,
        "secret": secret,
        "file": file,
        "form": form,
        "wants": pattern_help,
        "since": since,
        "sensitive": sensitive,
        "separated": separated,
        "unique": unique,
    }
    extra = {name: value for name, value in metadata.items() if value}
    schema: dict[str, Any] = {
        f"x-{name}": value for name, value in extra.items() if name in ("unit", "ref", "form", "flag", "file")
    }
    if pattern_help:
        schema["x-rule"] = {"code": _RULE_CODES.get(pattern_help, ""), "text": pattern_help}
    if secret:
        schema["writeOnly"] = True
    return msgspec.Meta(
        description=description or None,
        extra=extra or None,
        extra_json_schema=schema or None,
        examples=examples,
        **bounds,
    )


Name = Annotated[
    str,
    field(
        "Lowercase letters, digits and hyphens, at most 63 characters.",
        pattern=NAME_PATTERN,
        pattern_help="lowercase letters, digits and hyphens, no hyphen at either end, at most 63 characters",
        max_length=63,
    ),
]
# Image names never become host names: ubuntu-24.04, debian_12, AlmaLinux-10.
IMAGE_NAME_PATTERN: Final = r"^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$"
ImageName = Annotated[
    str,
    field(
        "Letters, digits and . _ -, at most 63 characters.",
        pattern=IMAGE_NAME_PATTERN,
        pattern_help="letters, digits and . _ -, a letter or digit at both ends, at most 63 characters",
        max_length=63,
    ),
]
NameOrId = Annotated[str, field("Name or ID.", min_length=1, max_length=63)]
# The log has the id. A name that two projects use needs the project, too.
VmRef = Annotated[str, field("VM, by name, project/name or ID.", resource="vm", min_length=1, max_length=127)]
# The node that gets the request puts the zone's rule behind the name (``features.shared.time_zone``).
SCHEDULE_ZONE_HELP: Final = "Time zone of the schedule, such as Europe/Berlin, with daylight saving time. Default: UTC."
ReportNumber = Annotated[
    int, field("Number of the report; newer reports have higher ones. 0: not numbered.", ge=0, le=2**63 - 1)
]
# The counter's share of a report number. If one run sends more reports, the numbers still grow after a restart: each
# report is a log entry, so the index at the next start is higher, too.
SEQUENCE_BITS: Final = 20


def field_metadata(kind: type[msgspec.Struct]) -> dict[str, dict[str, Any]]:
    """Return the metadata of each field of ``kind``, merged from Annotated types and optional unions."""
    hints = typing.get_type_hints(kind, include_extras=True)
    return {name: _merge_metadata(hints[name]) for name in kind.__struct_fields__}


def _merge_metadata(hint: Any) -> dict[str, Any]:
    metadata: dict[str, Any] = {}
    for part in typing.get_args(hint):
        if isinstance(part, msgspec.Meta):
            metadata.update(part.extra or {})
            if part.description:
                metadata["description"] = part.description
        elif typing.get_args(part):
            metadata = {**_merge_metadata(part), **metadata}
    return metadata
