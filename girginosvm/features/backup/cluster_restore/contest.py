"""Decides which of two hosts keeps a VM that both have after a restore. Pure."""

from __future__ import annotations

import msgspec


class Claim(msgspec.Struct, frozen=True, kw_only=True):
    """What speaks for a host's VM. ``generation`` is the one from before the restore; 0 for a VM from a backup.

    ``is_used``: it was started, moved or confirmed in the restored cluster, so its generation says nothing any more.
    """

    generation: int
    has_guest: bool
    is_used: bool = False


def newcomer_wins(present: Claim, newcomer: Claim) -> bool:
    """Return whether the VM that a host brings replaces the one that the cluster has.

    Each migration and each failover raises the generation, so the higher one has the newer disks. But a VM that a user
    has put into service gives way only if it is off, and only to one that is newer and runs.
    """
    is_newer = (newcomer.generation, newcomer.has_guest) > (present.generation, present.has_guest)
    return is_newer and (not present.is_used or (newcomer.has_guest and not present.has_guest))
