"""Runs the functions that features have declared to run before and after every command, in its transaction.

They are for rules that no command may forget, such as quotas. They must be as deterministic as a command, and refuse it
by raising a ``Problem``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.registry import Feature
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_FIRST_LEVEL: Final = 3


class CommandHooks:
    """The hooks of all features, in the order of the registry."""

    def __init__(self, features: Iterable[Feature]) -> None:
        features = tuple(features)
        self._before = tuple(feature.before_command for feature in features if feature.before_command)
        self._after = tuple(feature.after_command for feature in features if feature.after_command)
        # The tables that the running command has changed since the hooks last ran. The executor adds to it.
        self.changed_tables: set[str] = set()

    def run_before(self, tx: Tx, command: Command) -> None:
        """Call the hooks that come before a command."""
        self.changed_tables.clear()
        if self._before:
            self._call_before(tx, command)

    @since(level=5)
    def run_before_part(self, tx: Tx, command: Command) -> None:
        """Call the same hooks for a part of the running command."""
        self._call_before(tx, command)

    @since(level=_FIRST_LEVEL)
    def _call_before(self, tx: Tx, command: Command) -> None:
        for hook in self._before:
            hook(tx, command)

    def run_after(self, tx: Tx, command: Command) -> None:
        """Call each hook whose table has changed.

        The table stays marked: a savepoint may bring rows back that the hook has deleted.
        """
        for hook in self._after:
            if hook.table in self.changed_tables:
                hook.function(tx, command)
