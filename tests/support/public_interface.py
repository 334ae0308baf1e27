"""Lists what a release promises to its users and to its log: routes, fields, commands, flags, settings and codes.

``make_released_data.py`` runs this file with the package of a release, so it imports nothing from ``tests``.
``tests/architecture/test_released_interface.py`` compares the result with the present release.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib
import io
import json
import re
import sys
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from girginosvm.cli import errors
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import LOCAL_COMMANDS
from girginosvm.cli.parsing import aliases, command_parser
from girginosvm.core.feature_levels import fields_newer_than, newest_version
from girginosvm.core.settings import Settings
from girginosvm.core.texts import problem_pages
from girginosvm.features.registry import REGISTRY
from girginosvm.http import openapi
from girginosvm.http.tenants import openapi as tenant_openapi

# Each subject, such as "command vm list", with its parts, such as "--filter".
Interface = dict[str, set[str]]
_Entries = Iterator[tuple[str, set[str]]]

REQUIRED: Final = "required:"  # before the name of a field that a request must have
_DAEMONS: Final = {
    "agent": "agent.main",
    "raft": "raft_process.main",
    "guard": "guard_process",
    "portal": "portal_process",
    "selftest": "selftest",
}


def _schema_parts(name: str, schema: Any) -> Iterator[str]:
    """Yield the types, the allowed values and the default of a field, and those of the fields inside it."""
    if not isinstance(schema, dict):
        return
    if "$ref" in schema:
        yield f"{name}:{schema['$ref'].rpartition('/')[2]}"
    if "type" in schema:
        yield f"{name}:{schema['type']}"
    if "default" in schema:
        yield f"{name}:default={json.dumps(schema['default'])}"
    yield from (f"{name}={value}" for value in schema.get("enum", ()))
    for member in schema.get("anyOf", ()):
        yield from _schema_parts(name, member)
    for inner in ("items", "additionalProperties"):
        yield from _schema_parts(f"{name}[]", schema.get(inner))
    for field, inner in schema.get("properties", {}).items():
        yield f"{name}.{field}"
        yield from _schema_parts(f"{name}.{field}", inner)


def _route_parts(operation: dict[str, Any]) -> Iterator[str]:
    for parameter in operation.get("parameters", ()):
        name = f"{parameter['in']}.{parameter['name']}"
        yield from _schema_parts(name, parameter["schema"])
        yield f"{REQUIRED}{name}" if parameter.get("required") and parameter["in"] != "path" else name
    for content in operation.get("requestBody", {}).get("content", {}).values():
        yield from _schema_parts("body", content.get("schema"))
        yield from (f"{REQUIRED}body.{name}" for name in content.get("schema", {}).get("required", ()))
    for status, response in operation["responses"].items():
        yield status
        for content in response.get("content", {}).values():
            yield from _schema_parts(status, content.get("schema"))


def _rest(api: str, document: dict[str, Any]) -> _Entries:
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield f"{api} route {method.upper()} {path}", set(_route_parts(operation))
    for name, schema in document["components"]["schemas"].items():
        yield f"{api} schema {name}", set(_schema_parts("", schema))


def _command_line() -> _Entries:
    commands = (*COMMANDS, *LOCAL_COMMANDS)
    names = aliases.all_aliases(command["name"] for command in commands)
    for command in commands:
        parts = {f"name={alias}" for alias, target in names.items() if target == command["name"]}
        parts |= {f"argument{position}={name}" for position, name in enumerate(command["positionals"], 1)}
        parts |= {f"{REQUIRED}{field['name']}" for field in command["fields"] if field.get("required")}
        for only_options in (False, True):
            parser = command_parser.build_parser(command, "", argparse.HelpFormatter, only_options=only_options)
            parts |= set(parser._option_string_actions)
        yield f"command {command['name']}", parts
    for name, module in _DAEMONS.items():
        with contextlib.redirect_stdout(io.StringIO()) as text, contextlib.suppress(SystemExit):
            importlib.import_module(f"girginosvm.daemon.{module}").main(["--help"])
        yield f"daemon {name}", set(re.findall(r"^  (--[a-z-]+)", text.getvalue(), re.MULTILINE))
    codes = errors.EXIT_CODES | {"StillRunning": errors.STILL_RUNNING, "Interrupted": errors.INTERRUPTED}
    yield "exit codes", {f"{family}={code}" for family, code in codes.items()}


def log_commands(level: int) -> Interface:
    """Return the commands of the log as a cluster of this feature level has them, with their versions and fields."""
    commands: Interface = {}
    for name, kind in REGISTRY.commands.items():
        if version := newest_version(kind.action.levels, level):
            later = fields_newer_than(kind, version)
            fields = {field.encode_name for field in msgspec.structs.fields(kind) if field.name not in later}
            commands[f"log {name}"] = fields | {f"levels={list(kind.action.levels[:version])}"}
    return commands


def present_interface() -> Interface:
    """Return the interface of the package that is imported."""
    settings = msgspec.json.schema(Settings)["$defs"]["Settings"]
    return {
        **dict(_rest("api", openapi.document(REGISTRY, version="0"))),
        **dict(_rest("portal", tenant_openapi.document(REGISTRY))),
        **dict(_command_line()),
        **log_commands(REGISTRY.level),
        "settings": set(_schema_parts("", settings)),
        "error codes": set(problem_pages.list_codes()),
    }


if __name__ == "__main__":
    json.dump({subject: sorted(parts) for subject, parts in sorted(present_interface().items())}, sys.stdout, indent=0)
