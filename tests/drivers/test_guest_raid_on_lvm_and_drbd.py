"""The host leaves alone what guests write to their disks. One host with udev boots, and runs the whole scenario."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support import guest_raid_scenario
from tests.support.lab.booted_host import PYTHON, BootedHost
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.lab

UNTOUCHED = {
    "arrays": ["md0"],
    "health": ["md0"],
    "guest_volumes": [],
    "labels": ["host-data"],
    "holders": [],
    "read_by_udev": [],
}
Moments = dict[str, dict[str, Any]]


@pytest.fixture(scope="module")
def moments() -> Moments:
    with KernelHosts(1, kind=BootedHost, data_gib=1) as machines:
        done = machines.hosts[0].run(PYTHON, "-m", guest_raid_scenario.__name__, check=False, timeout=900)
    assert done.returncode == 0, done.stdout + done.stderr
    return {line["moment"]: line for line in map(json.loads, done.stdout.splitlines())}


def state(moment: dict[str, Any]) -> dict[str, Any]:
    return {name: moment[name] for name in UNTOUCHED}


def test_host_without_the_rule_takes_the_array_of_a_guest_and_only_doctor_reports_it(moments: Moments) -> None:
    assert moments["without the rule"]["lacks_rule"]
    assert state(moments["without the rule"]) == {
        "arrays": ["md0", "md127"],
        "health": ["md0"],
        "guest_volumes": ["guest--raid-data"],
        "labels": ["guest-data", "host-data"],
        "holders": ["md127"],
        "read_by_udev": ["dm", "loop"],
    }


def test_upgrade_deletes_the_links_and_the_agent_stops_the_array(moments: Moments) -> None:
    upgraded = moments["after the upgrade"]
    assert (upgraded["lacks_rule"], upgraded["labels"], upgraded["holders"]) == (False, ["host-data"], ["md127"])
    assert state(moments["after the start of the agent"]) == UNTOUCHED


def test_disk_is_deleted_although_its_array_is_assembled(moments: Moments) -> None:
    assert (moments["after a deletion"]["is_deleted"], state(moments["after a deletion"])) == (True, UNTOUCHED)


@pytest.mark.parametrize("moment", ["with the rule", "in the order of AlmaLinux", "at the end"])
def test_volumes_snapshots_and_replicated_disks_are_left_alone(moments: Moments, moment: str) -> None:
    assert state(moments[moment]) == UNTOUCHED


def test_drbd_gets_its_volumes_again_and_disks_can_be_deleted(moments: Moments) -> None:
    assert moments["in the order of AlmaLinux"]["copy"] == "up-to-date"
    assert moments["at the end"]["volumes"] == ["-1", "-2", "-snap"]


def test_driver_ignores_the_volume_group_of_a_guest_that_has_the_name_of_the_pool(moments: Moments) -> None:
    assert moments["with the rule"]["groups_of_plain_lvm"].count("vg0") == 2
    assert moments["with the rule"]["groups_of_driver"] == [True, 1]
