"""Moves a clone to the node that was asked for, and starts it there."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.snapshot import clone_move_commands

MANIFEST: Final = Feature(
    name="clone_move",
    actions=(clone_move_commands.AdvanceClone,),
    reconcilers=clone_move_commands.CLONE_MOVES.reconcilers,
)
