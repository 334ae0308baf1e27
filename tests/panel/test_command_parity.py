"""What the command line can do, the panel can. This reads the scripts of the panel, and needs no browser."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import LOCAL_COMMANDS
from girginosvm.features.registry import REGISTRY

WEB = Path(__file__).resolve().parents[2] / "assets" / "web"

# A browser cannot do these, for a reason that lies outside of our code.
NEEDS_A_SHELL = {
    "cluster recover": "root on the host runs it, since no sign-in can be checked after the quorum is lost",
    "cluster replace-database": "root on the host runs it, since the users in a wrong database prove nothing",
    "restore": "root on the host runs it; it replaces all users and sessions, and reads a file of the host",
    "run-script": "root on the host runs it, also while the services are stopped",
    "doctor settings": "it reads the files of the host, and works without a running node",
    "doctor logs": "it reads the journal of the host, and works without a running node",
    "image catalogue": "it signs a directory with a private key that no node may have",
    "module sign": "the vendor runs it, with a private key that no node may have",
    "completion": "it prints a script for a shell",
}
# The panel gets the same result by another request, which it has to use.
SAME_RESULT = {
    "doctor bundle": "GET /v1/doctor/bundle",
    "explain": "GET /problems/{code}",
    "quorum": "GET /v1/membership",
    "quota list": "GET /v1/quota",
    "ha explain": "GET /v1/ha/vms",
    "ha flaps": "GET /v1/ha/vms",
    "ha drill": "GET /v1/ha/vms",
    "vpc rm": "DELETE /v1/networks/{network}",
    "vm address list": "GET /v1/vms/{vm}",
    "vm backup cancel": "POST /v1/operations/{operation}/cancel",
    "user totp show": "GET /v1/users",
    "storage disk list --physical": "GET /v1/storage/health",
}
# The panel puts these requests together from parts. Each is found by this string, in which * is an inserted value.
ASSEMBLED = {
    "customer suspend": "customer-suspend",
    "customer unsuspend": "customer-unsuspend",
    "fw confirm": "*/confirm",
    "fw test": "*/test",
    "ha pause": "ha/*",
    "ha resume": "ha/*",
    "ha unflap": "ha/*",
}

_IMPORT = re.compile(r'from "(\.[^"]+)"')
_FIELD = re.compile(r"\{\w+\}")
_VALUE = re.compile(r"\$\{(?:[^{}]|\{[^{}]*\})*\}")


@cache
def scripts() -> dict[Path, str]:
    """Return the code of each script, without its comments."""
    paths = (path for path in WEB.rglob("*.js") if path.relative_to(WEB).parts[0] not in ("i18n", "vendor"))
    return {path: re.sub(r"(?m)^\s*(//|/?\*).*", "", path.read_text(encoding="utf-8")) for path in paths}


@cache
def strings_of(script: Path) -> frozenset[str]:
    """Return the strings of a script, without queries, and with ``*`` for each inserted value."""
    code = scripts()[script]
    found = [*re.findall(r'"([^"\n]*)"', code), *re.findall(r"`([^`]*)`", _VALUE.sub("*", code))]
    return frozenset(text.partition("?")[0] for text in found)


@cache
def strings_near(script: Path) -> frozenset[str]:
    """Return the strings of a script and of the pages that it imports, which may build a part of its paths."""
    imported = ((script.parent / name).resolve() for name in _IMPORT.findall(scripts()[script]))
    return strings_of(script).union(*(strings_of(path) for path in imported if "pages" in path.parts))


def sends(script: Path, method: str, path: str) -> bool:
    """Return whether a script has a path as one string, or its end as a string and its beginning near by."""
    own, near = strings_of(script), strings_near(script)
    if method != "GET" and method not in near:
        return False
    parts = _FIELD.sub("*", path).split("/")
    if {"/".join(parts), "/".join(parts) + "*"} & own:
        return True
    for count in range(3, len(parts)):
        start, end = "/".join(parts[:count]), "/".join(parts[count:])
        if {start, f"{start}*", f"{start}/*"} & near and {end, f"/{end}", f"*/{end}"} & own:
            return True
    return False


@cache
def action_names() -> dict[str, str]:
    return {f"{kind.action.method} {kind.action.path}": kind.action.name for kind in REGISTRY.actions}


@cache
def capitalized_words() -> set[str]:
    return set(re.findall(r"\b[A-Z]\w+", "\n".join(scripts().values())))


def is_used(route: str) -> bool:
    """Return whether the panel opens the form of a route's action, or sends its request itself."""
    method, path = route.split()
    name = action_names().get(route)
    if name in capitalized_words():
        return True
    if any(sends(script, method, path) for script in scripts()):
        return True
    # The rows of a list have all that is known about one object.
    parent, _, last = path.rpartition("/")
    return method == "GET" and last.startswith("{") and is_used(f"GET {parent}")


@cache
def commands_without_a_page() -> set[str]:
    unused = {command["name"] for command in COMMANDS if not is_used(f"{command['method']} {command['path']}")}
    return unused | {command["name"] for command in LOCAL_COMMANDS}


def test_panel_uses_the_route_of_each_command() -> None:
    assert commands_without_a_page() - {*NEEDS_A_SHELL, *SAME_RESULT, *ASSEMBLED} == set()


def test_panel_uses_each_request_that_replaces_a_command() -> None:
    assert [route for route in SAME_RESULT.values() if not is_used(route)] == []


def test_panel_has_the_parts_of_each_assembled_request() -> None:
    assert set(ASSEMBLED.values()) - set().union(*map(strings_of, scripts())) == set()


def test_each_exception_is_still_needed() -> None:
    assert {*NEEDS_A_SHELL, *SAME_RESULT, *ASSEMBLED} - commands_without_a_page() == set()
