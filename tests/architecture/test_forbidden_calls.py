"""The package unpickles nothing, evaluates no text and runs no program through a shell."""

import ast
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[2] / "girginosvm"
FORBIDDEN_MODULES = {"pickle", "marshal", "shelve", "dill", "subprocess", "pty"}
FORBIDDEN_CALLS = {"eval", "exec", "compile", "__import__", "system", "popen", "create_subprocess_shell"}
# These run in workers, which have no event loop. They start programs from argument lists; `shell=` stays forbidden.
USING_SUBPROCESS = {"backup/restic/program.py", "backup/stores/rclone_server.py"}


def find_forbidden(source: str) -> list[str]:
    """Return the forbidden imports and calls in the source of a module."""
    forbidden: list[str] = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            forbidden += [alias.name for alias in node.names if alias.name.split(".")[0] in FORBIDDEN_MODULES]
        elif isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] in FORBIDDEN_MODULES:
            forbidden.append(node.module or "")
        elif isinstance(node, ast.Call):
            name = node.func.id if isinstance(node.func, ast.Name) else ""
            owner = node.func.value if isinstance(node.func, ast.Attribute) else None
            if isinstance(owner, ast.Name) and owner.id in ("os", "asyncio"):
                name = node.func.attr if isinstance(node.func, ast.Attribute) else ""
            forbidden += [name] if name in FORBIDDEN_CALLS else []
            forbidden += ["shell=" for keyword in node.keywords if keyword.arg == "shell"]
    return forbidden


@pytest.mark.parametrize("file", sorted(PACKAGE.rglob("*.py")), ids=lambda file: str(file.relative_to(PACKAGE)))
def test_modules_use_no_forbidden_calls(file: Path) -> None:
    allowed = ["subprocess"] if str(file.relative_to(PACKAGE)) in USING_SUBPROCESS else []
    assert find_forbidden(file.read_text(encoding="utf-8")) == allowed


def test_search_finds_forbidden_calls() -> None:
    assert (
        len(find_forbidden("import pickle\nfrom marshal import loads\neval('1')\nos.system('x')\nf(shell=True)")) == 5
    )
