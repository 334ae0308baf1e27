"""What `doctor` reports to a cluster whose nodes may run an earlier release."""

from __future__ import annotations


def known_advice(code: str, level: int) -> str:
    """Return the code of an advice that all nodes at this feature level know. Those for Debian came with level 5."""
    return code if level >= 5 else code.removesuffix(".debian")
