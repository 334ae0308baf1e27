"""A released feature level gets no further schema change.

Such a step would run as soon as the first node of an update leads, although the update holds the level. The old release
could then no longer read the database, and a rollback would fail.
"""

import hashlib
from collections.abc import Iterable
from pathlib import Path

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema_changes import checksum

# Each release with its level, and the digest of its steps. `make golden` does not write this: add a line at a release.
RELEASED = {
    "0.1.0": (1, "5e11dc9218f9de4f"),
    "0.2.0": (2, "ae5c5de7b021a9cd"),
}


def digest(features: Iterable[Feature], level: int) -> str:
    steps = (
        f"{feature.name}.{step.number} {step.level} {checksum(step)}"
        for feature in features
        for step in feature.schema
        if step.level <= level
    )
    return hashlib.sha256("\n".join(sorted(steps)).encode()).hexdigest()[:16]


@pytest.mark.parametrize("release", RELEASED)
def test_released_level_has_the_schema_changes_of_its_release(release: str) -> None:
    level, expected = RELEASED[release]
    assert digest(REGISTRY.features, level) == expected, "give the new step the level of the next release"


def test_each_earlier_release_is_listed() -> None:
    recorded = {path.stem for path in (Path(__file__).parents[1] / "golden/log").glob("*.log")}
    assert recorded - {__version__} <= set(RELEASED)


def test_step_that_is_added_to_a_released_level_is_found() -> None:
    added = msgspec.structs.replace(REGISTRY.features[0], name="note", schema=(SchemaChange(1, "SELECT 1", level=2),))
    assert digest((*REGISTRY.features, added), 2) != RELEASED["0.2.0"][1]
