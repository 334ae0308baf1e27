"""The choice of the key that ends `vm console`."""

from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli.parsing import escape_key


@pytest.mark.parametrize(
    ("option", "variable", "expected"),
    [
        (None, "", ("Ctrl-]", b"\x1d")),
        (None, "Strg+Q", ("Ctrl-Q", b"\x11")),
        ("ctrl-x", "ctrl-q", ("Ctrl-X", b"\x18")),
        ("^]", "ctrl-q", ("Ctrl-]", b"\x1d")),
    ],
)
def test_option_goes_before_variable(option: str | None, variable: str, expected: tuple[str, bytes]) -> None:
    assert escape_key.choose(option, variable) == expected


@pytest.mark.parametrize(("key", "reason"), [("x", "not a key with Ctrl"), ("ctrl-ş", "not a key"), ("^m", "as Enter")])
def test_unusable_key_is_refused_before_connecting(
    agent: Any, run_cli: Callable[..., Any], key: str, reason: str
) -> None:
    result = run_cli(f"vm console web01 --escape {key}")
    assert (result.code, agent.requests) == (2, [])
    assert reason in result.stderr
