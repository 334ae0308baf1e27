"""Of the faults of a real Ceph, only those count as a delay that concern the pool and are not muted."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from girginosvm.hypervisor.shared_storage.ceph import daemons, health
from tests.support.lab.ceph import POOL, Ceph
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.host, pytest.mark.soak]


@pytest.fixture(scope="module")
def ceph() -> Iterator[Ceph]:
    """A Ceph of its own, since these tests damage it."""
    with Ceph() as started:
        yield started


@pytest.fixture
def client(ceph):
    """A connection with the rights that the manual gives."""
    with contextlib.closing(ceph.client()) as connected:
        yield connected


def test_error_of_the_manager_delays_nothing(ceph, client):
    ceph.command("health unmute", code="MGR_MODULE_ERROR")
    try:
        wait_until(lambda: health.of_pools(client, [POOL]).health == "error", 60, "HEALTH_ERR")
        assert not health.of_pools(client, [POOL]).is_delaying
    finally:
        ceph.command("health mute", code="MGR_MODULE_ERROR", sticky=True)


def test_inactive_placement_group_delays_only_its_own_pool_and_only_unless_it_is_muted(ceph, client):
    ceph.command("config set", who="global", name="mon_pg_stuck_threshold", value="1")
    ceph.command("osd pool create", pool="other", pg_num=1, size=3)
    ceph.command("osd pool set", pool="other", var="min_size", val="2")

    def has_one_inactive_group() -> bool:  # those of the first pool may still be peering after the start of Ceph
        check = ceph.command("health", detail="detail")["checks"].get("PG_AVAILABILITY", {})
        return [line["message"].split()[1] for line in check.get("detail", ())] == ["2.0"]

    wait_until(has_one_inactive_group, 120, "an inactive placement group")
    own, with_data_pool = (health.of_pools(client, pools) for pools in ([POOL], [POOL, "other"]))
    assert (own.is_delaying, with_data_pool.is_delaying, "inactive" in own.detail) == (False, True, True)
    ceph.command("health mute", code="PG_AVAILABILITY", sticky=True)
    muted = health.of_pools(client, [POOL, "other"])
    assert (muted.is_delaying, "inactive" in muted.detail) == (False, False)


def test_osds_of_a_pool_are_those_below_the_root_and_class_of_its_rule(ceph, client):
    ceph.command("osd crush add-bucket", name="elsewhere", type="root")
    ceph.command("osd crush set-device-class", ids=["0"], **{"class": "ssd"})
    ceph.command("osd crush rule create-replicated", name="elsewhere", root="elsewhere", type="host")
    ceph.command("osd crush rule create-replicated", name="fast", root="default", type="host", **{"class": "ssd"})
    rules = {rule["rule_name"]: rule["rule_id"] for rule in ceph.command("osd crush rule dump")}
    found = {name: health.osds_of_rules(client, [rule]) for name, rule in rules.items()}
    assert found == {"replicated_rule": {0}, "elsewhere": set(), "fast": {0}}


def test_host_of_the_only_monitor_is_needed_and_an_osd_that_is_down_is_lost_redundancy(ceph, client):
    assert (daemons.part_of_host(client), "OSD_DOWN" in health.of_pools(client, [POOL]).failed_checks) == (
        "quorum",
        False,
    )
    assert daemons._osds(client) == {(frozenset({"127.0.0.1:0"}), True)}
    ceph.command("osd set", key="noup")
    ceph.command("osd down", ids=["0"])
    wait_until(lambda: "OSD_DOWN" in health.of_pools(client, [POOL]).failed_checks, 60, "OSD_DOWN")
    assert daemons._osds(client) == {(frozenset({"127.0.0.1:0"}), False)}
    ceph.command("health mute", code="OSD_DOWN")
    assert "OSD_DOWN" not in health.of_pools(client, [POOL]).failed_checks
