"""Which health checks of Ceph delay a pool. The messages have the form that Ceph's manager gives them."""

from types import SimpleNamespace

import pytest

from girginosvm.hypervisor.shared_storage.ceph import health

POOLS = [{"pool_name": "vms", "pool_id": 1, "crush_rule": 0}, {"pool_name": "other", "pool_id": 11, "crush_rule": 1}]
CRUSH = {
    "buckets": [
        {"id": -1, "items": [{"id": -2}]},
        {"id": -2, "items": [{"id": 0}, {"id": 1}]},
        {"id": -3, "items": [{"id": 10}]},
    ],
    "rules": [
        {"rule_id": rule, "steps": [{"op": "take", "item": root}, {"op": "emit"}]} for rule, root in ((0, -1), (1, -3))
    ],
}
SLOW = "3 slow ops, oldest one blocked for 71 sec, "


@pytest.mark.parametrize(
    ("code", "summary", "details", "is_delaying"),
    [
        ("PG_AVAILABILITY", "", ["pg 11.0 is down, acting [10]", "pg 1.1f is down, acting [0]"], True),
        ("PG_AVAILABILITY", "", ["pg 11.0 is down, acting [10]"], False),
        ("PG_AVAILABILITY", "", [f"pg 11.{n:x} is down, acting [10]" for n in range(51)], True),
        ("PG_AVAILABILITY", "", ["words of a later release"], True),
        ("OBJECT_UNFOUND", "", ["pg 1.4 has 1 unfound objects"], True),
        ("PG_DAMAGED", "", ["pg 1.4 is active+clean+inconsistent, acting [0]"], False),
        ("SLOW_OPS", SLOW + "mon.a has slow ops", [], False),
        ("SLOW_OPS", SLOW + "osd.10 has slow ops", [], False),
        ("SLOW_OPS", SLOW + "daemons [osd.1,osd.10,mon.a] have slow ops.", [], True),
        ("SLOW_OPS", SLOW + "daemons [osd.10,osd.11]... have slow ops.", [], True),
        ("OSDMAP_FLAGS", "pauserd,pausewr flag(s) set", [], True),
        ("OSDMAP_FLAGS", "noout flag(s) set", [], False),
    ],
)
def test_check_delays_a_pool_only_if_it_may_concern_the_pool_and_is_not_muted(code, summary, details, is_delaying):
    check = {"summary": {"message": summary}, "detail": [{"message": line} for line in details], "muted": False}
    answers = {
        "health": {"status": "HEALTH_ERR", "checks": {code: check}},
        "osd pool ls": POOLS,
        "osd crush dump": CRUSH,
    }
    ceph = SimpleNamespace(command=lambda prefix, **_: answers[prefix])
    assert health.of_pools(ceph, ["vms"]).is_delaying == is_delaying
    check["muted"] = True
    assert not health.of_pools(ceph, ["vms"]).is_delaying
