"""Finds the modules that use the declarations of another module: its constants, enums, and classes without methods.

A test can depend on a declaration although no function of the declaring module runs.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from functools import cache, cached_property
from pathlib import Path

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def _has_function(node: ast.AST) -> bool:
    return any(isinstance(each, _FUNCTIONS) for each in ast.walk(node))


def _is_enum(node: ast.ClassDef) -> bool:
    return any(ast.unparse(base).endswith(("Enum", "Flag")) for base in node.bases)


def _names_used(tree: ast.Module) -> Iterator[str]:
    """Yield the full name of all that a module takes from others, such as ``girginosvm.core.units.MIB``."""
    imported = {
        alias.asname or alias.name: f"{node.module}.{alias.name}"
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    }
    yield from imported.values()
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in imported:
            yield f"{imported[node.value.id]}.{node.attr}"


class Declarations:
    """The modules with these paths below ``root``. A module that is deleted or has a syntax error counts as empty."""

    def __init__(self, root: Path, paths: Iterable[str]) -> None:
        self._root = root
        self._paths = [path for path in paths if path.endswith(".py")]
        self._names_used = cache(lambda path: frozenset(_names_used(self._parse(path))))

    def has_functions(self, path: str) -> bool:
        return _has_function(self._parse(path))

    def users_of(self, path: str) -> set[str]:
        """Return the modules that use a declaration of this module."""
        module = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        declared = set()
        for node in self._parse(path).body:
            if isinstance(node, ast.ClassDef) and (_is_enum(node) or not _has_function(node)):
                declared.add(f"{module}.{node.name}")
            elif isinstance(node, ast.Assign | ast.AnnAssign):
                names = (each for each in ast.walk(node) if isinstance(each, ast.Name))
                declared |= {f"{module}.{name.id}" for name in names if isinstance(name.ctx, ast.Store)}
        imports = (f"from {module} import", f"from {module.rpartition('.')[0]} import")
        candidates = (user for user, text in self._texts.items() if imports[0] in text or imports[1] in text)
        return {user for user in candidates if declared & self._names_used(user)} if declared else set()

    @cached_property
    def _texts(self) -> dict[str, str]:
        return {path: self._read(path) for path in self._paths}

    def _read(self, path: str) -> str:
        file = self._root / path
        return file.read_text(errors="replace") if file.is_file() else ""

    def _parse(self, path: str) -> ast.Module:
        try:
            return ast.parse(self._read(path))
        except SyntaxError:
            return ast.parse("")
