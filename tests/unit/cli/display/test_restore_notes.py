"""What the command line advises after a restore of the center."""

import pytest

from girginosvm.cli.display.notes import result_notes


@pytest.mark.parametrize("vms_missing", [0, 1])
def test_scan_is_advised_while_vms_are_missing(vms_missing: int) -> None:
    notes = result_notes("cluster restored", {"state": "unconfirmed", "absent_nodes": [], "vms_missing": vms_missing})
    assert ("girginosvm vm backup scan" in " ".join(notes)) == bool(vms_missing)


def test_new_read_only_destination_needs_the_key_of_the_other_cluster():
    result = {"name": "far", "nodes": [], "key_confirmed": False, "read_only": True}
    (note,) = result_notes("backup destination add", result)
    assert "backup key add" in note


def test_claim_of_a_pool_is_advised_before_the_restore_of_vms() -> None:
    result = {"state": "unconfirmed", "absent_nodes": [], "vms_missing": 1, "unclaimed_pools": ["nas"]}
    text = " ".join(result_notes("cluster restored", result))
    assert text.index("girginosvm storage pool claim nas") < text.index("restore --all")
