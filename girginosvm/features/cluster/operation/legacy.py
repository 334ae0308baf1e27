"""What version 1 of the commands that start operations does differently. Old log entries must give the same rows."""

from __future__ import annotations

from girginosvm.state.tx import Tx


def keep_no_kinds(tx: Tx, kind: str) -> tuple[str, ...]:
    """Let a new operation overtake all older ones of its object."""
    return ()
