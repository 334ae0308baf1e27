"""The table of the steps that single commands have, and the imports that it keeps out of the other modules."""

import ast
import inspect
from graphlib import TopologicalSorter
from pathlib import Path

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.running.steps import STEPS, find_step

ROOT = Path(__file__).parents[3]
ARGUMENTS = {"prepare": 3, "run": 3, "follow_up": 4, "complete": 4, "show": 4, "add_notes": 4}


def test_each_step_is_a_function_of_an_existing_command() -> None:
    assert set(STEPS) <= {command["name"] for command in COMMANDS}
    for command, steps in STEPS.items():
        for step in steps:
            function = find_step(command, step)
            assert function is not None
            assert len(inspect.signature(function).parameters) == ARGUMENTS.get(step, 2), (command, step)


def test_modules_of_the_command_line_import_each_other_in_no_cycle() -> None:
    """Fails if there is a cycle, and names it. Imports inside functions count, too."""
    files = {
        ".".join(file.relative_to(ROOT).with_suffix("").parts): file for file in ROOT.glob("girginosvm/cli/**/*.py")
    }
    del files["girginosvm.cli.command_table"]  # it imports a type only
    imports: dict[str, set[str]] = {name: set() for name in files}
    for name, file in files.items():
        for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ImportFrom):
                imports[name] |= {str(node.module), *(f"{node.module}.{each.name}" for each in node.names)} & set(files)
    assert "girginosvm.cli.remote" in imports["girginosvm.cli.batch"]
    TopologicalSorter(imports).prepare()
