"""Patterns for what Linux 6.12 logs about failing disks, shared by `status --storage` and `doctor logs`.

Each matches from the first character of a message. The comments name the files of the kernel that have the wording.
"""

from __future__ import annotations

from typing import Final

# Errors of these devices say nothing about a disk: they have no medium, or pass on the errors of another device.
_NO_DISK: Final = r"(?!(?:sr|fd|loop|nbd|drbd|zram)\d)"


def _request_error(statuses: str) -> str:
    """Return the pattern of block/blk-mq.c. Many healthy disks refuse other requests, such as DISCARD."""
    return (
        rf"(?:blk_update_request: )?(?:{statuses}) error, dev {_NO_DISK}(?P<disk>[\w-]+), "
        r"sector \d+ op 0x\w+:\((?:READ|WRITE|FLUSH)\)"
    )


# block/blk-core.c has the statuses. Those left out here are no fault of the disk, such as a reservation conflict.
FAILED_REQUEST: Final = _request_error(
    "I/O|timeout|protection|device offline|recoverable transport|critical (?:medium|target|nexus)"
)
# A thin volume of a SAN has no more space behind it.
REQUEST_WITHOUT_SPACE: Final = _request_error("critical space allocation")
# `status --storage` sees these in sysfs instead.
LOST_DISK: Final = (
    r"sd [\d:]+: (?:Device offlined - not ready|rejecting I/O to (?:offline|dead) device)",  # drivers/scsi/scsi_*.c
    r"nvme nvme\d+: Disabling device after reset failure",  # drivers/nvme/host/pci.c
    r"block nvme\w+: no available path - failing I/O",  # drivers/nvme/host/multipath.c
    # drivers/md/raid*.c. RAID 0 has no colon before its name, and RAID 4 to 6 have no number.
    r"md/raid\d*:?[\w-]+: (?:Disk failure on |not enough operational |\S+ unrecoverable I/O read error)",
)
