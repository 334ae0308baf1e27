"""The program in the packages of ``update_lab.py``: ``python -m tests.support.lab.later_release VERSION ARGUMENTS``.

It is this checkout with another version, and one more feature level, which adds a table. Unlike ``next_release.py``
it has no new commands, so it passes ``selftest``.
"""

from __future__ import annotations

import os
import runpy
import sys
from typing import Final

import girginosvm
from girginosvm.__main__ import main as run_girginosvm

TABLE: Final = "node_note"
SAME_LEVEL: Final = "/etc/same-feature-level"  # on a host with this file, the release adds no level


def _add_level() -> None:
    import msgspec

    from girginosvm.core.registry import Feature, Registry, SchemaChange
    from girginosvm.features import registry

    level = registry.REGISTRY.level + 1

    def upgrade(feature: Feature) -> Feature:
        if feature.name != "node":
            return feature
        sql = f"CREATE TABLE {TABLE} (node TEXT PRIMARY KEY, note TEXT NOT NULL) STRICT, WITHOUT ROWID;\n"
        change = SchemaChange(feature.schema[-1].number + 1, sql, level=level)
        return msgspec.structs.replace(feature, schema=(*feature.schema, change))

    registry.REGISTRY = Registry(map(upgrade, registry.REGISTRY.features), level=level)  # type: ignore[misc]


def main() -> int:
    """Replace version and registry, then run the program. The guard and the command line start as fast as ever."""
    girginosvm.__version__ = sys.argv.pop(1)
    if sys.argv[1] in ("raft", "agent", "worker", "__check-release") and not os.path.exists(SAME_LEVEL):
        _add_level()
    if sys.argv[1:] == ["agent", "--root", "/"]:  # as released_cluster.py starts it
        runpy.run_module("tests.support.lab.remote_drbd_release", run_name="__main__")
    return run_girginosvm()


if __name__ == "__main__":
    sys.exit(main())
