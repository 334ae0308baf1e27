"""The details and hints of errors are phrases, and the panel has a Turkish text for each of them."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from girginosvm.core.errors import PROBLEM_TYPES
from girginosvm.features.registry import REGISTRY
from tests.architecture.test_message_catalogues import PROGRAMS, catalogue

PACKAGE = Path(__file__).parents[2] / "girginosvm"
# Errors of drivers, and those that only the command line or the start of a process prints.
ENGLISH_ONLY = (
    "cli/",
    "core/settings.py",
    "daemon/agent/agent.py",
    "daemon/agent/main.py",
    "daemon/api/settings_token.py",
    "daemon/process.py",
    "daemon/raft_process/instance.py",
    "daemon/supervisor.py",
    "hypervisor/",
    "raft/apply/snapshot_files.py",
    "raft/log/",
    "state/schema_changes.py",
    "state/state_machine.py",
)
# Their second argument is the detail.
ERROR_FACTORIES = {"FieldError", "field_error", "disk_error", *(kind.__name__ for kind in PROBLEM_TYPES.values())}
PLACEHOLDER = re.compile(r"\{(\w*)\}")
PROSE = re.compile(r"[,:] |\b(?:the|or|and|then|if|shows|lists|says|ends)\b")


@cache
def modules() -> dict[str, ast.Module]:
    return {
        path.relative_to(PACKAGE).as_posix(): ast.parse(path.read_text(encoding="utf-8"))
        for path in PACKAGE.rglob("*.py")
    }


def calls(tree: ast.AST, names: set[str]) -> Iterator[ast.Call]:
    return (node for node in ast.walk(tree) if isinstance(node, ast.Call) and getattr(node.func, "id", "") in names)


@cache
def phrase_calls() -> list[ast.Call]:
    return [call for tree in modules().values() for call in calls(tree, {"phrase"})]


def has_words(template: str) -> bool:
    return re.search("[A-Za-z]", PLACEHOLDER.sub("", template)) is not None


def is_command(text: str) -> bool:
    is_option = re.fullmatch("--[a-z-]+", text) is not None
    return is_option or all(part.split()[0] in PROGRAMS and not PROSE.search(part) for part in text.split("; "))


def literal_texts(expression: ast.expr, scopes: list[ast.AST]) -> Iterator[str]:
    """Yield the strings that an expression can be, also through variables that are assigned in ``scopes``."""
    match expression:
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(part.value if isinstance(part, ast.Constant) else "{}" for part in parts)
        case ast.IfExp(body=first, orelse=second) | ast.BinOp(left=first, right=second):
            yield from literal_texts(first, scopes)
            yield from literal_texts(second, scopes)
        case ast.BoolOp(values=choices):
            for choice in choices:
                yield from literal_texts(choice, scopes)
        case ast.Name(id=name):
            for node in (node for scope in scopes for node in ast.walk(scope)):
                match node:
                    case ast.Assign(targets=[ast.Name(id=target)]) | ast.AnnAssign(target=ast.Name(id=target)):
                        if target == name and node.value:
                            yield from literal_texts(node.value, [])


def untranslatable_texts(module: ast.Module) -> set[str]:
    """Return the details and hints of a module that are English words in a plain string."""
    constants = [node for node in module.body if isinstance(node, ast.Assign | ast.AnnAssign)]
    return {
        text
        for function in ast.walk(module)
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
        for call in calls(function, ERROR_FACTORIES)
        for argument in (*call.args[1:2], *(keyword.value for keyword in call.keywords if keyword.arg == "hint"))
        for text in literal_texts(argument, [function, *constants])
        if has_words(text) and not is_command(text)
    }


def test_details_and_hints_are_phrases() -> None:
    found = {name: untranslatable_texts(tree) for name, tree in modules().items() if not name.startswith(ENGLISH_ONLY)}
    assert {name: texts for name, texts in found.items() if texts} == {}, "use phrase() of core/texts/phrases.py"


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("raise Conflict('x', f'VM {name} is off')", {"VM {} is off"}),
        ("detail = 'a' if b else 'c'; raise Invalid('x', detail)", {"a", "c"}),
        ("raise Conflict('x', error.cause, hint='girginosvm vm list shows it')", {"girginosvm vm list shows it"}),
        ("raise Conflict('x', phrase('it is off'), hint=f'girginosvm vm start {name}')", set()),
    ],
)
def test_search_finds_plain_texts(body: str, expected: set[str]) -> None:
    assert untranslatable_texts(ast.parse(f"def check(): {body}")) == expected


def test_phrases_have_a_literal_template_and_a_value_for_each_placeholder() -> None:
    for call in phrase_calls():
        (template,) = call.args
        assert isinstance(template, ast.Constant), ast.unparse(call)
        assert set(PLACEHOLDER.findall(template.value)) == {keyword.arg for keyword in call.keywords}, ast.unparse(call)


def test_catalogue_has_exactly_the_templates_of_the_source() -> None:
    templates = {template for call in phrase_calls() if has_words(template := call.args[0].value)}
    resources = {f"resource.{kind}" for kind in (*REGISTRY.resolvers, "VM")}
    translated = catalogue("tr_errors").keys()
    assert sorted((templates | resources) - translated) == [], "add them to assets/web/i18n/tr_errors.js"
    assert sorted(translated - templates - resources) == [], "no longer used"


def test_translations_have_the_placeholders_of_their_templates() -> None:
    for template, turkish in catalogue("tr_errors").items():
        assert set(PLACEHOLDER.findall(turkish)) == set(PLACEHOLDER.findall(template)), template
        assert turkish != template
