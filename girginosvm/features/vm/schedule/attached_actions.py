"""Actions of schedules that a feature of a higher area carries out. Its manifest attaches them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, NamedTuple

from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx

Depth = Literal["check", "boot", "switch", "compare"]  # of a drill


class AttachedAction(NamedTuple):
    """``check`` raises why a VM cannot have the schedule. ``start`` returns the operation, or an empty text if there
    is nothing to do."""

    check: Callable[[Tx, Vm, Depth], None]
    start: Callable[[Tx, Vm, Depth], str]


ATTACHED: Final[dict[str, AttachedAction]] = {}
