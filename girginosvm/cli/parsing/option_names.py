"""The other names of options. All of them work, and keep working."""

from __future__ import annotations

from typing import Final

# Names that other tools have for an option, without dashes.
OPTIONS: Final[dict[str, tuple[str, ...]]] = {"vcpu": ("cpus", "cpu", "cores"), "memory": ("ram", "mem")}
