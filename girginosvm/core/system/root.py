"""Resolves the directory that contains all files of a node, for the command line and for both processes."""

from __future__ import annotations

import os
from collections.abc import Mapping


def resolve_root(option: str | None, environment: Mapping[str, str]) -> str:
    """Return ``--root`` if given, otherwise GIRGINOSVM_ROOT, otherwise ``/``."""
    return os.path.expanduser(option or environment.get("GIRGINOSVM_ROOT", "").strip() or "/")
