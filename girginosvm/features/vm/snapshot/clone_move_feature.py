"""Moves a clone to the node that was asked for, and starts it there."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.snapshot import clone_move_commands


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.snapshot.clone_move_reconciler import CloneMoveReconciler  # only the agent needs it

    return (CloneMoveReconciler(context),)


MANIFEST: Final = Feature(name="clone_move", actions=(clone_move_commands.AdvanceClone,), reconcilers=_reconcilers)
