"""The files with which ``girginosvm-guests.service`` tells the agent that the host is shutting its guests down.

They are below /run, so they need neither a running agent nor a quorum nor free disk space, and a boot removes them.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final

import msgspec

# The reason of a stopped VM that runs again after the boot. That of a guest which has shut itself down is "shutdown".
STOP_REASON: Final = "host shutdown"


class ShutdownTurn(msgspec.Struct, frozen=True):
    """The VMs that start after a guest, and so go off before it.

    ``here`` are those on this host. ``elsewhere``: one on another host may be going off, too. ``share`` is the part of
    the time for all such waits that this guest may take.
    """

    here: tuple[str, ...]
    elsewhere: bool
    share: float


class ShutdownOrder(msgspec.Struct, frozen=True):
    """The turns by VM. ``as_of_ms`` is the monotonic time at which the agent has confirmed them during a shutdown."""

    turns: dict[str, ShutdownTurn] = {}
    as_of_ms: int = 0


class HostShutdown:
    """Reads and writes the files. ``runtime_dir`` is the directory of the node that is empty after a boot."""

    def __init__(self, runtime_dir: Path) -> None:
        self._directory = runtime_dir / "shutdown"
        self._begun = self._directory / "begun"  # the start of girginosvm-guests.service deletes it
        self._wants_moves = self._directory / "move"  # and this one
        self._moves_left = self._directory / "moves-left"
        self._order = self._directory / "order"

    def ask_for_moves(self) -> None:
        """Let the agent move the VMs with high availability away, because the host goes off."""
        self._directory.mkdir(parents=True, exist_ok=True)
        self._wants_moves.touch()

    def end_moves(self) -> None:
        """Keep the agent from beginning more moves."""
        with contextlib.suppress(OSError):
            self._wants_moves.unlink()

    def wants_moves(self) -> bool:
        """Return whether the host waits for the agent to move VMs away."""
        return self._wants_moves.exists()

    def report_moves(self, left: int, *, as_of_ms: int) -> None:
        """Record how many moves the host has to wait for, by what the agent has seen since this monotonic time."""
        new = self._moves_left.with_suffix(".new")
        new.write_text(f"{left} {as_of_ms}", encoding="ascii")
        new.replace(self._moves_left)

    def reported_moves(self) -> tuple[int, int]:
        """Return the values of the last ``report_moves``. The time is 0 if there was none."""
        try:
            left, as_of_ms = map(int, self._moves_left.read_text(encoding="ascii").split())
        except OSError, ValueError:
            return 0, 0
        return left, as_of_ms

    def write_order(self, turns: dict[str, ShutdownTurn], *, as_of_ms: int) -> None:
        """Record in which order the guests are shut down. The agent does that long before."""
        if (order := ShutdownOrder(turns, as_of_ms)) != self.order():
            self._directory.mkdir(parents=True, exist_ok=True)
            new = self._order.with_suffix(".new")
            new.write_bytes(msgspec.json.encode(order))
            new.replace(self._order)

    def order(self) -> ShutdownOrder:
        """Return what ``write_order`` has recorded. Without that, all guests are shut down at once."""
        try:
            return msgspec.json.decode(self._order.read_bytes(), type=ShutdownOrder)
        except OSError, msgspec.MsgspecError:
            return ShutdownOrder()

    def begin(self) -> None:
        """Keep the agent from starting guests."""
        self._directory.mkdir(parents=True, exist_ok=True)
        self._begun.touch()

    def has_begun(self) -> bool:
        """Return whether no guest may start on this host."""
        return self._begun.exists()

    def add_guest(self, vm: str) -> None:
        """Record that the host is about to shut this guest down."""
        (self._directory / vm).touch()

    def has_guest(self, vm: str) -> bool:
        """Return whether the host has shut this guest down, and it has not been started since."""
        return (self._directory / vm).exists()

    def forget_guest(self, vm: str) -> None:
        """Record that the VM runs. That does not count while the host is still waiting for it to go off."""
        if not self.has_begun():
            (self._directory / vm).unlink(missing_ok=True)
