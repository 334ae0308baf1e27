"""A released feature level gets no further schema change, and the files that its release has written never change.

A further step would run as soon as the first node of an update leads, although the update holds the level. The old
release could then no longer read the database, and a rollback would fail.
"""

import hashlib
from collections.abc import Iterable

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema_changes import checksum
from tests.support.old_release import PREVIOUS
from tests.support.released_files import CHECKSUMS, GOLDEN, files_of_release

# Each release with its level, and the digest of its steps. `make golden` does not write this: add a line at a release.
RELEASED = {
    "0.1.0": (1, "5e11dc9218f9de4f"),
    "0.2.0": (2, "ae5c5de7b021a9cd"),
    "0.3.0": (3, "e7332b87aa5607d7"),
    "0.4.0": (4, "15c93eaddbf2e5d9"),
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
    recorded = {path.stem for path in (GOLDEN / "log").glob("*.log")}
    assert recorded - {__version__} <= set(RELEASED)


def test_this_release_follows_the_last_listed_one() -> None:
    """With the version of a release, `make golden` would write its recorded log again."""
    assert list(RELEASED)[-1] == PREVIOUS.version
    assert __version__ not in RELEASED
    assert RELEASED[PREVIOUS.version][0] == PREVIOUS.level < HIGHEST_SUPPORTED


def test_files_of_releases_are_unchanged() -> None:
    expected = {name: value for value, name in map(str.split, CHECKSUMS.read_text().splitlines())}
    files = [*GOLDEN.glob("center-archives/*"), *(file for release in RELEASED for file in files_of_release(release))]
    assert {str(file.relative_to(GOLDEN)): hashlib.sha256(file.read_bytes()).hexdigest() for file in files} == expected
    folders = {file.parent.name for file in files_of_release(PREVIOUS.version)}
    assert folders == {"log", "data", "backups", "interface", "command-lines"}, (
        "run tests/support/make_released_data.py"
    )


def test_step_that_is_added_to_a_released_level_is_found() -> None:
    added = msgspec.structs.replace(REGISTRY.features[0], name="note", schema=(SchemaChange(1, "SELECT 1", level=2),))
    assert digest((*REGISTRY.features, added), 2) != RELEASED["0.2.0"][1]
