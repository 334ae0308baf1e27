"""Writes bytecode with which a module reads its own source file when one of its functions first runs.

Python only looks at the size and date of a source file that has bytecode. So the access time of the file then says
whether the module has run, in whatever process and under whatever user (``slot.py``). A call costs one more comparison.

Run it in a copy of the repository, with each Python that the tests use: ``python -m tests.support.soak.tracing``.
"""

from __future__ import annotations

import ast
import importlib.util
import marshal
import struct
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

_FOLDERS = ("girginosvm", "tests")
_FLAG = "__source_is_unread__"
# An emulated host has the files of the machine behind an overlay, which leaves access times alone. It also has them
# without the overlay, in /machine-files.
_PREAMBLE = ast.parse(f"""
{_FLAG} = True
def __read_source__(posix=__import__("posix"), path=__file__):
    global {_FLAG}
    {_FLAG} = False
    for name in ("/machine-files" + path, path):
        try:
            file = posix.open(name, posix.O_RDONLY | posix.O_CLOEXEC)
        except OSError:
            continue
        posix.read(file, 1)
        return posix.close(file)
""").body


def is_rewritten_by_pytest(name: str) -> bool:
    """Return whether pytest compiles the module with this file name itself, and reads its source for that."""
    return name.startswith(("test_", "conftest."))


def _insert(body: list[ast.stmt], statements: list[ast.stmt]) -> None:
    """Insert statements as early as Python allows: behind the docstring and the imports from ``__future__``."""
    position = int(bool(body) and isinstance(body[0], ast.Expr) and isinstance(body[0].value, ast.Constant))
    while position < len(body) and getattr(body[position], "module", "") == "__future__":
        position += 1
    body[position:position] = statements


def _traced(source: bytes) -> ast.Module:
    module = ast.parse(source)
    for function in [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]:
        call = ast.Expr(ast.Call(ast.Name("__read_source__", ast.Load()), [], []))
        check = ast.If(ast.Name(_FLAG, ast.Load()), [call], [])
        _insert(function.body, [ast.fix_missing_locations(ast.copy_location(check, function.body[0]))])
    _insert(module.body, _PREAMBLE)
    return module


def write_bytecode(path: Path) -> None:
    """Write the bytecode of a source file in the format of PEP 552, unless it is up to date."""
    status, cached = path.stat(), Path(importlib.util.cache_from_source(str(path)))
    header = importlib.util.MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime), status.st_size)
    present = cached.read_bytes() if cached.exists() else b""
    # The header has only whole seconds, in which a file can change twice.
    if present.startswith(header) and _FLAG.encode() in present and cached.stat().st_mtime > status.st_mtime:
        return
    try:
        code = compile(_traced(path.read_bytes()), str(path), "exec", dont_inherit=True)
    except SyntaxError:  # the tests that import the file will report it
        return
    cached.parent.mkdir(exist_ok=True)
    cached.write_bytes(header + marshal.dumps(code))


def main() -> None:
    sources = [path for folder in _FOLDERS for path in Path(folder).absolute().rglob("*.py")]
    with ProcessPoolExecutor() as processes:
        modules = [path for path in sources if not is_rewritten_by_pytest(path.name)]
        list(processes.map(write_bytecode, modules, chunksize=50))


if __name__ == "__main__":
    main()
