"""What the command line shows of copies, times and drills."""

from __future__ import annotations

import json

import pytest

from girginosvm.cli.display.notes import result_notes
from tests.unit.cli.display.test_output import format_output

ARMED = {"armed": True, "stale_after_s": 20, "dead_after_ms": 800, "lease_wait_ms": 6000, "replace_after_s": 1800}


def test_copy_on_an_unreachable_node_is_not_shown_as_up_to_date() -> None:
    copy = {"disk": "up-to-date", "connection": "connecting", "synced_percent": 100, "changed_bytes": 0}
    copies = {"items": [copy, copy | {"connection": "unknown"}]}
    _, reachable, unreachable = format_output(copies, "table").splitlines()
    assert reachable.split() == ["up-to-date", "connecting", "100", "0", "B"]
    assert unreachable.split() == ["was", "up-to-date", "unknown"]
    assert json.loads(format_output(copies, "json"))[1]["disk"] == "up-to-date"


def test_time_that_is_switched_off_is_not_shown_as_zero() -> None:
    off = ARMED | {"dead_after_ms": 0, "replace_after_s": 0}
    assert "DEAD AFTER MS off LEASE WAIT MS 6000 REPLACE AFTER S off" in " ".join(format_output(off, "table").split())
    assert "off" not in format_output(ARMED, "table")
    assert json.loads(format_output(off, "json")) == off


@pytest.mark.parametrize(("dead_after_ms", "is_advised"), [(800, True), (3000, True), (5000, False), (8000, False)])
def test_arm_advises_a_longer_time_only_if_it_is_longer(dead_after_ms: int, is_advised: bool) -> None:
    notes = " ".join(result_notes("ha arm", ARMED | {"dead_after_ms": dead_after_ms}))
    assert "its VMs are restarted" in notes
    assert ("--dead-after 5s" in notes) == is_advised


@pytest.mark.parametrize(
    ("quorum", "spare_vote", "is_explained"), [(True, False, True), (True, True, False), (False, False, False)]
)
def test_drill_says_what_the_lack_of_a_spare_vote_means(quorum: bool, spare_vote: bool, is_explained: bool) -> None:
    notes = " ".join(result_notes("ha what-if", {"quorum": quorum, "spare_vote": spare_vote}))
    assert ("no VM would be protected" in notes) == is_explained
