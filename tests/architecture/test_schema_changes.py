"""SchemaChanges are append-only: a step in the golden file is never edited, moved or removed.

`make golden` adds new steps at the end and changes no line. A step that has not been released may be edited: delete its
line from the file by hand, and mention it in the review.
"""

import hashlib
import os
from pathlib import Path

import pytest

from girginosvm.core.registry import Feature
from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema import BOOTSTRAP
from girginosvm.state.schema_changes import checksum

GOLDEN = Path(__file__).parents[1] / "golden/migrations.txt"


def current_steps() -> list[str]:
    """Return a line for each step, in the order for an empty database. Feature levels above 1 are part of the line."""
    lines = [f"bootstrap {hashlib.sha256(BOOTSTRAP.encode()).hexdigest()}"]
    return lines + [
        f"{feature.name}.{step.number} {checksum(step)}" + (f" level {step.level}" if step.level > 1 else "")
        for feature in REGISTRY.features
        for step in feature.schema
    ]


def test_released_migrations_match_golden_file() -> None:
    golden = GOLDEN.read_text(encoding="utf-8").splitlines() if GOLDEN.exists() else []
    edited = [line.split()[0] for line in golden if line not in current_steps()]
    assert edited == [], "a step of the golden file was changed or removed: append a step instead"
    new = [line for line in current_steps() if line not in golden]
    if os.environ.get("GOLDEN") == "write":
        GOLDEN.write_text("".join(f"{line}\n" for line in (*golden, *new)), encoding="utf-8")
    else:
        assert new == [], "run `make golden`"


@pytest.mark.parametrize("feature", REGISTRY.features, ids=lambda feature: feature.name)
def test_migrations_are_numbered_without_gaps(feature: Feature) -> None:
    assert [step.number for step in feature.schema] == list(range(1, len(feature.schema) + 1))
