"""The note in a shared pool that names its cluster. A recovered or restored cluster is another one than before."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import HostError, SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.reader import Reader

NOTE: Final = "cluster"


def marker_of(reader: Reader, pool: str) -> str:
    """Return the marker for the pool with this ID."""
    return f"{reader.incarnation} {pool}"


def require_marker(found: str, expected: str, name: str) -> None:
    """Raise HostError unless a storage has the marker of the pool ``name``."""
    if not found:
        detail = phrase(
            "the storage lacks the marker of this cluster, so it may be the wrong storage; if it is the right "
            "one, run: "
            "girginosvm storage pool claim {name}",
            name=name,
        )
        raise HostError("pool-unsuitable", detail)
    if found != expected:
        raise foreign_pool(name)


def foreign_storage() -> SafetyCheckFailed:
    """Return the refusal to create a pool on the storage of another cluster."""
    return SafetyCheckFailed(
        "pool-foreign",
        phrase("this storage belongs to another cluster, or to this one before it was restored or recovered"),
        hint=phrase("if that cluster is gone for good, add --take-over, and then claim the pool"),
    )


def foreign_pool(name: str) -> HostError:
    """Return the error for a pool with the marker of another cluster."""
    return HostError("pool-foreign", phrase("another cluster has claimed storage pool {name}", name=name))
