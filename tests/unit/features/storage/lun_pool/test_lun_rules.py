"""The rules for a LUN that need no hosts: its options, its feature level, and what a fake array cannot show."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.lun import FoundLun, PathTrial
from girginosvm.features.storage.lun_pool import refusals
from girginosvm.features.storage.pool.commands import AddPool
from tests.support.shared_pools import CEPH, LUN, pool_command


def refusal(function, *args, **kwargs):
    with pytest.raises(Problem) as caught:
        function(*args, **kwargs)
    return caught.value


@pytest.mark.parametrize("command", [pool_command("san", LUN), AddPool(name="san", lun=LUN.wwid)])
def test_lun_needs_feature_level_5(command):
    assert refusal(encode_for_level, command, 4).code == "level-low"
    assert encode_for_level(command, 5).required_level == 5


def test_pool_on_ceph_keeps_its_released_version_at_level_4():
    assert encode_for_level(pool_command("ceph", CEPH), 4).version == 1


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"lun": LUN.wwid, "encrypt": True}, "can be encrypted"),
        ({"lun": LUN.wwid, "nfs": "a:/b"}, "only one kind"),
        ({"lun": LUN.wwid, "path": "/srv/a"}, "only one kind"),
        ({"disks": ("h1:sdb",), "wipe": True}, "only for a pool on a LUN"),
        ({"nfs": "a:/b", "trust_abort": True}, "only for a pool on a LUN"),
    ],
)
def test_options_of_a_lun_go_with_no_other_kind(fields, cause):
    assert cause in refusal(AddPool(name="san", **fields).validate).detail


def test_nodes_have_to_see_one_size_and_the_same_contents():
    assert "(h1: 1 GiB, h2: 2 GiB)" in refusal(refusals.require_one_size, "3a", {"h1": GIB, "h2": 2 * GIB}).detail
    empty, data, unknown = (FoundLun(wwid="3a", size_bytes=GIB, contents=each) for each in ("empty", "data", "unknown"))
    assert "different contents" in refusal(refusals.require_free, "3a", {"h1": empty, "h2": data}, wipe=True).detail
    assert "h2 cannot read" in refusal(refusals.require_free, "3a", {"h1": empty, "h2": unknown}, wipe=True).detail


def test_each_path_that_is_up_has_to_write():
    written, down, refused = (PathTrial(device=f"sd{each[0]}", result=each) for each in ("written", "down", "refused"))
    refusals.require_written((written, down))
    assert "refuses writes on the path sdr" in refusal(refusals.require_written, (written, refused)).detail
    assert refusal(refusals.require_written, (down,)).code == "pool-unavailable"
