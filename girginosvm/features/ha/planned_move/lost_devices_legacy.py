"""Below feature level 3, no VM moves because of a lost disk or uplink."""

from typing import Any

from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def nothing(db: Reader | Tx, *_: str) -> tuple[Any, ...]:
    """Return no VMs to move."""
    return ()


def no_bridges(reader: Reader, node: str) -> dict[str, str]:
    """Return no bridges to watch."""
    return {}
