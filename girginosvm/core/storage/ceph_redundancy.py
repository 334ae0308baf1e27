"""What Ceph says about its redundancy, and about the part that one host has in it."""

from __future__ import annotations

from typing import Final, Literal, get_args

import msgspec

# The health checks after which Ceph may not survive the loss of a further host. Many clusters always have some other
# warning. Without a manager, Ceph does not know the state of its placement groups.
Check = Literal["MGR_DOWN", "MON_DOWN", "OBJECT_UNFOUND", "OSD_DOWN", "PG_AVAILABILITY", "PG_DEGRADED"]
CHECKS: Final[tuple[Check, ...]] = get_args(Check)
# The monitors and OSDs of a host: it has ``none``, all are ``stopped``, or some are ``running``. With ``quorum``, they
# run, and the other monitors are not a majority.
HostPart = Literal["none", "stopped", "running", "quorum", "unknown"]


class Redundancy(msgspec.Struct, frozen=True, kw_only=True):
    """``failed_checks`` are those of the whole Ceph cluster that are not muted. ``part`` is that of the asking host."""

    failed_checks: tuple[Check, ...] = ()
    part: HostPart = "unknown"
