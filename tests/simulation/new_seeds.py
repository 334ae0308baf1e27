"""Draws seeds that earlier runs have not tried, for as long as the environment says.

`RANDOM_MINUTES` is the time, and `SEEDS` the least number of seeds. `FIRST=n` draws nothing, and runs `SEEDS` seeds
from n on. The work is divided into rounds, each a test of its own, so that no test reaches pytest's time limit.
"""

from __future__ import annotations

import itertools
import math
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

DEFAULT_MINUTES = 5
_MAX_MINUTES, _MAX_SEEDS = 7 * 24 * 60, 1_000_000  # each round is collected before the first one runs
_SEEDS_PER_ROUND = 25


class Round(NamedTuple):
    """A round lasts until it has had its ``seconds`` and its ``count`` of seeds. ``first`` is None for new seeds."""

    seconds: float
    count: int
    first: int | None = None

    def seeds(self, clock: Callable[[], float] = time.monotonic) -> Iterator[int]:
        end_s = clock() + self.seconds
        for number in itertools.count():
            if number >= self.count and clock() >= end_s:
                return
            yield secrets.randbelow(10**12) if self.first is None else self.first + number


def plan_rounds(environment: Mapping[str, str]) -> list[Round]:
    """Return rounds that each ask for at most a minute and 25 seeds. Raises ValueError for a bad variable."""
    minutes = _read(environment, "RANDOM_MINUTES", float, 0, _MAX_MINUTES)
    count = int(_read(environment, "SEEDS", int, 1, _MAX_SEEDS) or 1)
    if (first := _read(environment, "FIRST", int, 0, math.inf)) is not None:
        starts = range(0, count, _SEEDS_PER_ROUND)
        return [Round(0, min(_SEEDS_PER_ROUND, count - start), int(first) + start) for start in starts]
    minutes = DEFAULT_MINUTES if minutes is None else minutes
    rounds = max(math.ceil(minutes), math.ceil(count / _SEEDS_PER_ROUND))
    return [Round(minutes * 60 / rounds, math.ceil(count / rounds))] * rounds


def _read(
    environment: Mapping[str, str], name: str, parse: Callable[[str], float], least: int, most: float
) -> float | None:
    if not (text := environment.get(name)):
        return None
    try:
        value = parse(text)
    except ValueError:
        value = math.nan
    if not least <= value <= most:
        kind, end = "a whole number" if parse is int else "a number", "on" if most == math.inf else f"to {most}"
        raise ValueError(f"{name}={text}: expected {kind} from {least} {end}")
    return value
