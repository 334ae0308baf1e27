"""Creating, changing and deleting backup policies."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.errors import Conflict, InUse, Invalid
from girginosvm.features.backup.destination.commands import RemoveDestination
from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, RunBackupPolicy
from girginosvm.features.backup.policy.queries import ListBackupPolicies
from tests.support.policy_cluster import PolicyCluster


def keeps(policy: dict[str, Any]) -> tuple[int, ...]:
    return tuple(policy[f"keep_{rule}"] for rule in ("last", "daily", "weekly", "monthly"))


def test_a_new_policy_has_defaults_and_a_change_keeps_the_rest(cluster: PolicyCluster):
    first = cluster.set(all_vms=True, center=True, window=" 1,5H ")
    assert (keeps(first), first["window"], first["next_at"][10:16]) == ((0, 7, 4, 0), "1h30m", "T01:00")
    assert cluster.set(destination="", keep_monthly=6) == first | {"keep_monthly": 6}
    tagged = cluster.set(tags=("db",))
    words = {"selection": "VMs with the tag db", "selection_said": tagged["selection_said"]}
    assert tagged == first | {"keep_monthly": 6, "all_vms": False, "tags": ["db"]} | words
    assert cluster.set(cron="30  2 * * *")["next_at"][10:16] == "T02:30"
    assert keeps(cluster.set("other", center=True, keep_last=3)) == (3, 0, 0, 0)


@pytest.mark.parametrize(
    ("options", "pointer"),
    [
        ({"destination": ""}, "/destination"),
        ({"all_vms": None}, "/all_vms"),
        ({"tags": ("db",)}, "/all_vms"),
        ({"cron": "0 0 30 2 *"}, "/cron"),
        ({"cron": " "}, "/cron"),
        ({"cron": "@reboot"}, "/cron"),
        ({"window": "6"}, "/window"),
        ({"window": "8d"}, "/window"),
        ({"window": "night"}, "/window"),
        ({"keep_daily": 0}, "/keep_last"),
    ],
)
def test_wrong_settings_are_refused(cluster: PolicyCluster, options: dict[str, Any], pointer: str):
    with pytest.raises(Invalid) as raised:
        cluster.set(**({"all_vms": True} | options))
    assert [error.pointer for error in raised.value.field_errors] == [pointer]
    assert ListBackupPolicies().fetch(cluster.engine.reader).items == []


def test_projects_tags_and_single_vms_add_up(cluster: PolicyCluster):
    single = cluster.create_vm("single")
    cluster.create_vm("tagged", tags=("web", "db"))
    cluster.create_vm("similar", tags=("db2",))
    cluster.create_vm("theirs", project="acme")
    cluster.set(projects=("acme",), tags=("db",), vms=(single,))
    (policy,) = ListBackupPolicies().fetch(cluster.engine.reader).items
    assert (policy.selected_vms, policy.vms) == (3, ("default/single",))
    cluster.run_window()
    assert cluster.column("SELECT vm_name FROM vm_backup ORDER BY 1") == ["single", "tagged", "theirs"]


def test_a_disabled_policy_cancels_its_backups_and_misses_no_window(cluster: PolicyCluster):
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.engine.run(RunBackupPolicy(policy="nightly"))
    cluster.send_steps()
    assert cluster.requested() == ["web"]
    assert cluster.set(enabled=False)["state"] == "disabled"
    cluster.wait(5 * 86_400_000)
    assert (cluster.requested(), cluster.plan()) == ([], [])
    with pytest.raises(Conflict, match="is disabled"):
        cluster.engine.run(RunBackupPolicy(policy="nightly"))
    assert cluster.set(enabled=True)["state"] == "waiting"
    assert cluster.plan() == []


def test_a_destination_stays_until_its_policy_is_deleted(cluster: PolicyCluster):
    cluster.set(all_vms=True)
    with pytest.raises(InUse, match=r"backup policies use it.*nightly"):
        cluster.engine.run(RemoveDestination(destination=cluster.destination))
    cluster.engine.run(RemoveBackupPolicy(policy="nightly"))
    cluster.engine.run(RemoveDestination(destination=cluster.destination))
    assert cluster.column("SELECT name FROM destination") == []
