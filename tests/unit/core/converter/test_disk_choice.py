"""The disks of a source are ordered and left out by their names, as people type them."""

import pytest

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.errors import Invalid

NAMES = ("scsi0", "scsi1", "/dev/sdb", "ş, old.vmdk")


@pytest.mark.parametrize(
    ("order", "skipped", "positions"),
    [
        ((), (), [0, 1, 2, 3]),
        (("sdb",), (), [2, 0, 1, 3]),
        ((" SCSI1 , scsi0,", "scsi1"), ("/dev/sdb",), [1, 0, 3]),
        (("s\u0327, old.vmdk",), ("scsi0,scsi1",), [3, 2]),
    ],
)
def test_named_disks_come_first_and_the_others_keep_their_order(order, skipped, positions):
    choice = DiskChoice(order=order, skipped=skipped)
    choice.check(NAMES)
    assert choice.positions(NAMES) == positions


@pytest.mark.parametrize(("skipped", "reason"), [("scsi2", "no disk scsi2; it has: scsi0, scsi1"), ("SCSI0", "both")])
def test_wrong_name_is_refused(skipped, reason):
    with pytest.raises(Invalid, match=reason):
        DiskChoice(order=("scsi0",), skipped=(skipped,)).check(NAMES)


def test_one_disk_has_to_stay():
    with pytest.raises(Invalid, match="at least one"):
        DiskChoice(skipped=NAMES).positions(NAMES)
