"""What the results of a scan mean for the addresses and the VMs of a second site."""

from __future__ import annotations

import pytest

from girginosvm.features.shared.timestamps import rfc3339
from tests.support.policy_cluster import DAY_MS
from tests.unit.features.backup.second_site.test_takeover_plan import Takeover, id_of


@pytest.mark.parametrize("scan_by", ["scan", "find"], ids=["first scan of the site", "scan of a user"])
def test_addresses_are_kept_free_as_soon_as_a_scan_has_found_them(engine, scan_by):
    site = Takeover(engine)
    getattr(site, scan_by)(site.saved("db", 0), site.saved("web", 1))
    site.create_vm("own")
    site.take_over()
    assert (site.has("db"), site.has("web")) == (("db", "on", 0), ("web", "on", 1))


def test_plan_names_the_damaged_newer_backup_of_a_vm_that_has_not_run_here(engine):
    site = Takeover(engine)
    site.find(site.saved("db", 0))
    site.take_over(start=False)
    site.wait(DAY_MS)
    newer = site.saved("db", 0)
    site.find(newer, site.saved("web", 1))
    site.execute("UPDATE vm_backup SET damage = 'changed' WHERE id = ?", newer.id)
    item = site.plan(replace=True)[id_of("db")]
    assert item.action == "present"
    assert [remark.says for remark in item.remarks] == [
        "it exists here and stays off, and its cluster has no newer intact backup",
        f"its newer backup of {rfc3339(newer.taken_at_ms)} is damaged, or its destination does not answer",
    ]


@pytest.mark.parametrize("is_drill", [True, False], ids=["drill", "takeover from an older backup"])
def test_damaged_backup_from_after_a_restore_shows_that_it_was_a_drill(engine, is_drill):
    site = Takeover(engine)
    site.find(site.saved("db", 0, days=2))
    site.take_over()
    site.wait(DAY_MS)
    site.find(newer := site.saved("db", 0, days=0 if is_drill else 2))
    site.execute("UPDATE vm_backup SET damage = 'changed' WHERE id = ?", newer.id)
    assert site.state("db") == ("outdated" if is_drill else "present")
    if is_drill:
        item = site.plan()[id_of("db")]
        assert ("--replace" in item.hint, ["is damaged" in remark.says for remark in item.remarks]) == (True, [True])
        assert site.take_over() == {id_of("db"): "vm-outdated"}
        site.wait(1000)
        assert (site.take_over(replace=True), site.state("db")) == ({id_of("db"): ""}, "present")
