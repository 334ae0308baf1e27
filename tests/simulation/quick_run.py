"""Decides which simulations the quick run leaves to `make soak`. ``quick_run.toml`` has the rule and its exceptions."""

from __future__ import annotations

import tomllib
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

LIST = Path(__file__).with_suffix(".toml")


class Case(NamedTuple):
    """One test as pytest runs it."""

    function: str
    parameters: Mapping[str, Any]


class Exceptions(NamedTuple):
    """The entries of ``quick_run.toml`` for one file."""

    each: Mapping[str, Collection[str]]
    further: Collection[str]

    def find_unused(self, cases: Iterable[Case]) -> list[str]:
        """Return the entries whose test or parameter does not exist."""
        parameters = {case.function: case.parameters for case in cases}
        unused = [name for name in self.further if name not in parameters]
        return unused + [name for name, each in self.each.items() if not set(each) <= set(parameters.get(name, ()))]

    def are_quick(self, cases: Iterable[Case]) -> list[bool]:
        """Return for each case whether the quick run has it."""
        seen: dict[str, list[Any]] = defaultdict(list)
        answers = []
        for function, parameters in cases:
            values = [parameters[name] for name in self.each.get(function, ())]
            answers.append(function not in self.further and values not in seen[function])
            seen[function].append(values)
        return answers


def read_exceptions() -> dict[Path, Exceptions]:
    """Return the exceptions of each file that has some."""
    tables = tomllib.loads(LIST.read_text())
    each, further = tables["each"], tables["further"]
    return {LIST.parent / file: Exceptions(each.get(file, {}), further.get(file, ())) for file in (*each, *further)}
