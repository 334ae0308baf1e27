"""Scripts read what the command line prints into a pipe, and its exit codes, so these never change.

``released/answers.jsonl`` has command lines with the answers of a node. ``released/output.txt`` has what the command
line printed for them before terminals got an output of their own. `make golden` writes neither of them.
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

RELEASED = Path(__file__).with_name("released")
CASES = [json.loads(line) for line in (RELEASED / "answers.jsonl").read_text(encoding="utf-8").splitlines()]
FORMATS = ("", " -f json", " -f yaml", " -f csv")


def replay(case: dict[str, Any], agent: Any, run: Callable[[], Any]) -> Any:
    agent.answers.clear()
    for method, path, status, value, headers in case["answers"]:
        agent.answers.setdefault((method, path), []).append((status, value, headers))
    return run()


def transcript(agent: Any, run_cli: Callable[..., Any]) -> str:
    parts = []
    for case in CASES:
        for line in (case["line"] + form for form in FORMATS):
            result = replay(case, agent, lambda line=line: run_cli(line))
            parts.append(f"$ {line}\n{result.stdout}[standard error]\n{result.stderr}[exit code {result.code}]\n")
    return "".join(parts)


def test_output_into_a_pipe_is_as_released(agent: Any, run_cli: Callable[..., Any]) -> None:
    assert transcript(agent, run_cli) == (RELEASED / "output.txt").read_text(encoding="utf-8")


@pytest.mark.parametrize("form", FORMATS[1:])
@pytest.mark.parametrize("line", ["vm list", "vm show web03", "node cordon h1"])
def test_formats_for_programs_are_the_same_on_a_terminal(
    agent: Any, run_cli: Callable[..., Any], line: str, form: str
) -> None:
    case = next(case for case in CASES if case["line"] == line)
    piped = replay(case, agent, lambda: run_cli(line + form))
    shown = replay(case, agent, lambda: run_cli(line + form, terminal=True))
    assert (shown.code, shown.stdout) == (0, piped.stdout)
