"""Public interfaces as golden files, so that each change is visible in the diff. `make golden` writes them."""

from __future__ import annotations

import argparse
import io
import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import apsw
import msgspec
import pytest
from msgspec import inspect
from openapi_spec_validator import OpenAPIV31SpecValidator

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.main import CommandLine
from girginosvm.cli.parsing import command_parser
from girginosvm.core import access
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Action, Request
from girginosvm.core.errors import Forbidden
from girginosvm.core.fields import field_metadata
from girginosvm.features.registry import REGISTRY
from girginosvm.http import openapi
from girginosvm.state.schema_changes import SchemaChanges

GOLDEN = Path(__file__).parents[1] / "golden"
WRITE = os.environ.get("GOLDEN") == "write"
USERS = {role.value: Actor("session", role.value, role.value, role) for role in Role}
ACTORS = {**USERS, "platform": Actor("node", "node:1", "node", Role.ADMIN)}


def outdated_files(files: dict[str, str], under: str = "") -> list[str]:
    """Return the golden files that differ from ``files``, and in the folder ``under`` also the unexpected ones.

    `make golden` updates all of them."""
    folder = GOLDEN / under
    if WRITE:
        folder.mkdir(exist_ok=True)
        for old_file in folder.iterdir() if under else ():
            old_file.unlink()
        for name, text in files.items():
            (folder / name).write_text(text, encoding="utf-8")
    expected = {file.name for file in folder.iterdir()} if under else set(files)
    different = {name for name, text in files.items() if read_golden(folder / name) != text}
    return sorted(different | (expected ^ set(files)))


def read_golden(path: Path) -> str | None:
    return path.read_text(encoding="utf-8") if path.exists() else None


def to_json(value: Any) -> str:
    return json.dumps(value, indent=1, ensure_ascii=False, sort_keys=True) + "\n"


def permission_text(actor: Actor, action: Action) -> str:
    try:
        access.authorize(actor, action.permission)
    except Forbidden:
        return "-"
    return "yes"


def format_table(rows: list[list[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ("  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip() for row in rows)
    return "\n".join(lines) + "\n"


def test_golden_permissions() -> None:
    rows = [
        [kind.action.permission, kind.action.name, f"{kind.action.method} {kind.action.path}"]
        + ["yes" if kind.action.public else permission_text(actor, kind.action) for actor in ACTORS.values()]
        for kind in REGISTRY.actions
    ]
    assert (
        outdated_files({"permissions.txt": format_table([["permission", "action", "route", *ACTORS], *sorted(rows)])})
        == []
    )


def test_golden_openapi_is_valid() -> None:
    document = openapi.document(REGISTRY, version="0")
    OpenAPIV31SpecValidator(document).validate()
    operations = [(path, operation) for path, methods in document["paths"].items() for operation in methods.values()]
    ids = [operation["operationId"] for _, operation in operations]
    assert len(ids) == len(set(ids))
    for path, operation in operations:
        parameters = {p["name"] for p in operation.get("parameters", ()) if p["in"] == "path"}
        assert parameters == {part[1:-1] for part in path.split("/") if part.startswith("{")}, path
    for target in references(document):
        value: Any = document
        for step in target.removeprefix("#/").split("/"):
            value = value[step]
    assert outdated_files({"openapi.json": to_json(document)}) == []


def references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        if isinstance(value.get("$ref"), str):
            yield value["$ref"]
        value = list(value.values())
    for child in value if isinstance(value, list) else ():
        yield from references(child)


def test_golden_forms() -> None:
    assert outdated_files({"forms.json": to_json(openapi.form_schemas(REGISTRY))}) == []


class AsInEarlierReleases(argparse.RawDescriptionHelpFormatter):
    """Names the value after each spelling of an option. argparse would name it only after the last."""

    def _format_action_invocation(self, action: argparse.Action) -> str:
        if not action.option_strings or action.nargs == 0:
            return super()._format_action_invocation(action)
        value = self._format_args(action, action.dest.upper())
        return ", ".join(f"{option} {value}" for option in action.option_strings)


def test_golden_command_line_help(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    out = io.StringIO()
    assert CommandLine("girginosvm", out, out, {}).run(["help", "all"]) == 0
    files = {"overview.txt": out.getvalue()}
    for command in (*COMMANDS, *commands.LOCAL_COMMANDS):
        parser = command_parser.build_parser(command, "girginosvm", AsInEarlierReleases)
        files[f"{str(command['name']).replace(' ', '-')}.txt"] = parser.format_help()
    assert outdated_files(files, "cli-help") == []


def test_golden_commands_only_gain_fields() -> None:
    """Commands are kept forever: if a line is removed or changed here, old logs cannot be replayed."""
    lines: list[str] = []
    for name, kind in sorted(REGISTRY.commands.items()):
        level_text = [f" at level {level}" for level in kind.action.levels[-1:] if level > 1]
        lines.append(f"{name} {kind.action.version}{''.join(level_text)}")
        info = inspect.type_info(kind)
        assert isinstance(info, inspect.StructType)
        for field in info.fields:
            value = f"{describe_type(field.type)}{describe_default(field)}"
            lines.append(f"  {field.encode_name}: {value}{describe_version(kind, field)}")
    assert outdated_files({"commands.txt": "\n".join(lines) + "\n"}) == []


def describe_version(kind: type[Request], field: inspect.Field) -> str:
    version = field_metadata(kind)[field.name].get("since")
    return f" since {version}" if version else ""


def describe_type(kind: inspect.Type) -> str:
    match kind:
        case inspect.Metadata():
            return describe_type(kind.type)
        case inspect.UnionType():
            return " | ".join(describe_type(member) for member in kind.types)
        case inspect.LiteralType():
            return " | ".join(repr(value) for value in kind.values)
        case inspect.VarTupleType() | inspect.ListType():
            return f"[{describe_type(kind.item_type)}]"
        case inspect.StructType() | inspect.EnumType():
            return REGISTRY.schema_names.get(kind.cls.__name__, kind.cls.__name__)
        case _:
            return type(kind).__name__.removesuffix("Type").lower()


def describe_default(field: inspect.Field) -> str:
    if field.required or field.default is msgspec.NODEFAULT:
        return ""
    name = type(field.default).__name__
    return f" = {field.default!r}".replace(f"{name}(", f"{REGISTRY.schema_names.get(name, name)}(")


def test_golden_database_schema() -> None:
    db = apsw.Connection(":memory:")
    schema = SchemaChanges(REGISTRY.features)
    schema.initialize(db, "golden", REGISTRY.level)
    schema.run(db, schema.pending(db, REGISTRY.level))
    rows = db.execute("SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL ORDER BY tbl_name, type DESC, name")
    assert outdated_files({"schema.sql": "".join(f"{sql};\n" for (sql,) in rows.fetchall())}) == []


@pytest.mark.parametrize("kind", REGISTRY.actions, ids=lambda kind: kind.action.name)
def test_golden_actions_have_descriptions(kind: type[Request]) -> None:
    assert missing_descriptions(kind) == []


def missing_descriptions(kind: type[Request]) -> list[str]:
    """Return what is missing in the description of an action."""
    action = kind.action
    is_report = action.permission.endswith(".report")
    docstring = kind.__doc__ or ""
    missing = [] if re.fullmatch(r"[a-z]+\.[a-z]+", action.permission) else ["permission"]
    missing += [] if action.summary else ["summary"]
    missing += [] if docstring and not docstring.startswith(f"{kind.__name__}(") else ["doc"]
    changes = action.method != "GET" and kind.action.name in REGISTRY.commands
    missing += ["audit"] if changes and not action.audit else []
    command_line = getattr(kind, "single", kind).action.cli  # a batch is its command with several names
    missing += ["verb"] if changes and not is_report and not command_line else []
    methods = (name for name in ("apply", "fetch") if hasattr(kind, name))
    missing += [name for name in methods if getattr(getattr(kind, name), "__isabstractmethod__", False)]
    metadata = field_metadata(kind)
    missing += [f"help of {name}" for name in kind.__struct_fields__ if not metadata[name].get("description")]
    return missing


def test_golden_check_finds_missing_descriptions() -> None:
    from girginosvm.core.action import Command, action

    @action("POST /v1/x", permission="x", summary="")
    class Undescribed(Command, frozen=True, kw_only=True):
        size: int = 1

    assert missing_descriptions(Undescribed) == ["permission", "summary", "doc", "apply", "help of size"]
