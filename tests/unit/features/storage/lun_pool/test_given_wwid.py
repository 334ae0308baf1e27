"""A WWID is understood in the forms in which people copy it."""

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.storage.lun_pool.given_wwid import as_found, parse_wwid

NAA = "600a098038304437415d4b6a59684a52"
WWID = f"3{NAA}"


@pytest.mark.parametrize(
    "text",
    [
        WWID,
        f'\ufeff "{WWID.upper()}"\r\n',
        NAA.upper(),
        f"NAA.{NAA}",
        f"0x{NAA}",
        ":".join(NAA[at : at + 2] for at in range(0, 32, 2)).upper(),
        f"/dev/mapper/{WWID}",
        f"/dev/disk/by-id/dm-uuid-mpath-{WWID}",
        f"/dev/disk/by-id/scsi-{WWID}",
        f"/dev/disk/by-id/wwn-0x{NAA}",
        f"/vmfs/devices/disks/naa.{NAA}",
        f"mpatha ({WWID}) dm-2 NETAPP,LUN C-Mode\nsize=1.0T features='1 queue_if_no_path'",
        f"{WWID} dm-2 NETAPP,LUN C-Mode",
    ],
)
def test_each_form_gives_the_wwid_of_multipath(text):
    assert parse_wwid(text) == WWID


def test_other_types_of_identifier_get_their_digit_or_the_case_of_the_hosts():
    assert parse_wwid("eui.0123456789ABCDEF") == "20123456789abcdef"
    assert as_found(parse_wwid("1iet_00010001"), ("1IET_00010001", WWID)) == "1IET_00010001"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("/dev/mapper/mpatha", "differs from host to host"),
        ("/dev/sdb", "differs from host to host"),
        ("dm-3", "differs from host to host"),
        (" ", "is not a WWID"),
        (f"{WWID}/../x", "is not a WWID"),
        ("iqn.2027-01.com.example:vms", "is not a WWID"),
    ],
)
def test_other_text_is_refused_with_the_cause(text, cause):
    with pytest.raises(Invalid, match=cause):
        parse_wwid(text)
