"""The preview of a change counts exactly the backups that the next run deletes, and a new destination loses none."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.copies.commands import CopyBackups
from girginosvm.features.backup.policy.commands import RemoveBackupPolicy, SetBackupPolicy
from girginosvm.features.backup.policy.preview import BackupPolicyPreview, PreviewBackupPolicy, preview_change
from girginosvm.features.shared.zone_data import look_up
from tests.support.feature_engine import NODE
from tests.support.policy_cluster import PolicyCluster
from tests.unit.features.backup.policy.test_kept_backups import restore_center
from tests.unit.features.backup.policy.test_policy_copies import counts, make_copies, run_night


def preview(cluster: PolicyCluster, **options: Any) -> BackupPolicyPreview:
    async def read(fetch: Callable[[Any], Any]) -> Any:
        return fetch(cluster.engine.reader)

    return asyncio.run(preview_change(read, PreviewBackupPolicy(name="nightly", **options), cluster.now_ms))


def listed(cluster: PolicyCluster) -> set[str]:
    return set(cluster.column("SELECT id FROM vm_backup UNION SELECT id FROM center_backup"))


def change(cluster: PolicyCluster, **options: Any) -> BackupPolicyPreview:
    """Make a change, and return its preview. The next run has to delete as many backups as that says."""
    foreseen, before = preview(cluster, **options), listed(cluster)
    cluster.engine.run(SetBackupPolicy(name="nightly", **options))
    cluster.work()
    assert listed(cluster) == before
    run_night(cluster)
    assert len(before - listed(cluster)) == foreseen.next_run
    return foreseen


def with_history(cluster: PolicyCluster, nights: int = 4, **options: Any) -> tuple[str, str]:
    """Return a VM and the second destination. The first one keeps 2 backups, and the second one 12."""
    vm, far = cluster.create_vm("web"), cluster.add_destination("far", shared=True)
    usual = {"all_vms": True, "center": True, "keep_last": 2, "copy_to": far, "copy_keep": "last=12"}
    cluster.set(**usual | {"restore_test": "off"} | options)
    for _ in range(nights):
        run_night(cluster)
    return vm, far


@pytest.mark.parametrize(
    ("options", "next_run", "caused"),
    [
        ({"bandwidth_mib_s": 5}, 2, 0),
        ({"keep_last": 5}, 0, 0),
        ({"keep_last": 1}, 4, 2),
        ({"copy_keep": "last=3"}, 6, 4),
        ({"copy_keep": "same"}, 8, 6),
        ({"copy": False}, 2, 0),
    ],
)
def test_preview_counts_what_another_retention_deletes(cluster: PolicyCluster, options, next_run, caused):
    with_history(cluster)
    foreseen = change(cluster, **options)
    assert (foreseen.next_run, foreseen.later_runs, foreseen.caused_by_change) == (next_run, 0, caused)


@pytest.mark.parametrize("swaps", [False, True])
def test_copies_stay_when_their_destination_becomes_the_first_one(cluster: PolicyCluster, swaps):
    _, far = with_history(cluster)
    options = {"copy_to": cluster.destination, "copy_keep": "last=1"} if swaps else {"copy": False}
    foreseen = change(cluster, destination=far, **options)
    assert (foreseen.next_run, foreseen.inherited) == (0, 12 if swaps else 8)
    for _ in range(2):
        assert not change(cluster, bandwidth_mib_s=5).caused_by_change
    assert counts(cluster, far) == [4 + 2, 4 + 2]
    assert cluster.set(destination=far)["keep_inherited"]
    assert change(cluster, keep_inherited=False).caused_by_change == (12 if swaps else 8)
    assert counts(cluster, far) == [2, 2]


def test_copies_stay_when_the_copying_begins_again_and_the_first_destination_keeps_its_retention(
    cluster: PolicyCluster,
):
    _, far = with_history(cluster)
    change(cluster, copy=False)
    assert change(cluster, copy_to=far).inherited == 8
    change(cluster, copy_keep="last=1")
    assert (counts(cluster, cluster.destination), counts(cluster, far)) == ([2, 2], [5, 5])


def test_backups_that_a_user_has_copied_stay_when_the_policy_gets_their_destination(cluster: PolicyCluster):
    vm, _ = with_history(cluster, 2, keep_deleted="1d")
    usb = cluster.add_destination("usb", shared=True)
    cluster.engine.run(CopyBackups(destination=cluster.destination, to=usb, node=NODE))
    make_copies(cluster)
    cluster.delete_vm(vm)
    for _ in range(3):
        assert not change(cluster, destination=usb, keep_last=1).caused_by_change
    assert counts(cluster, usb) == [2, 3]


def test_new_policy_with_the_name_of_a_deleted_one_deletes_nothing(cluster: PolicyCluster):
    _, far = with_history(cluster)
    cluster.engine.run(RemoveBackupPolicy(policy="nightly"))
    options = {"destination": far, "copy_to": cluster.destination, "all_vms": True, "center": True, "keep_last": 1}
    assert (change(cluster, **options).next_run, change(cluster, keep_last=1).next_run) == (0, 4)


def test_preview_counts_the_backups_of_a_vm_that_is_selected_again(cluster: PolicyCluster):
    with_history(cluster)
    assert change(cluster, tags=("gold",), center=False, keep_last=1, copy_keep="same").next_run == 0
    assert change(cluster, all_vms=True).caused_by_change == 2 + 4


def test_preview_counts_the_backups_and_copies_of_deleted_vms(cluster: PolicyCluster):
    vm, _ = with_history(cluster, center=False)
    cluster.delete_vm(vm)
    run_night(cluster)
    assert change(cluster, keep_deleted="30d").next_run == 0
    assert [(each.destination, each.caused_by_change) for each in change(cluster, keep_deleted="1d").destinations] == [
        ("nas", 2),
        ("far", 4),
    ]


def test_preview_counts_the_backups_from_before_a_restore(cluster: PolicyCluster):
    with_history(cluster, all_vms=False)
    restore_center(cluster)
    for _ in range(2):
        run_night(cluster)
    assert change(cluster, keep_inherited=False).caused_by_change == 2


def test_preview_counts_what_another_time_zone_deletes(cluster: PolicyCluster):
    with_history(
        cluster, 6, cron="0 1,23 * * *", window="1h", keep_last=0, keep_daily=9, keep_within="off", center=False
    )
    assert change(cluster, cron="0 1,20 * * *").caused_by_change == 0
    for _ in range(3):
        run_night(cluster)
    assert change(cluster, time_zone=look_up("Etc/GMT-3")).caused_by_change > 0


def test_preview_counts_the_places_that_owed_copies_take(cluster: PolicyCluster):
    with_history(cluster, center=False, keep_last=5)
    run_night(cluster, fails=True)
    assert change(cluster, copy_keep="last=3").caused_by_change == 3


def test_preview_names_what_is_left_to_later_runs(cluster: PolicyCluster):
    with_history(cluster, 23, center=False, keep_last=30, copy_to="", copy_keep="")
    assert preview(cluster, keep_last=1, verify=True).later_runs == 23
    foreseen = change(cluster, keep_last=1)
    assert (foreseen.next_run, foreseen.later_runs, foreseen.caused_by_change) == (20, 3, 23)


def test_disabled_policy_is_counted_when_it_is_changed_and_when_it_is_enabled(cluster: PolicyCluster):
    with_history(cluster, center=False)
    foreseen = preview(cluster, enabled=False, keep_last=1)
    assert (foreseen.next_at, foreseen.caused_by_change) == (None, 1)
    cluster.set(enabled=False, keep_last=1)
    assert change(cluster, enabled=True).caused_by_change == 2


def test_preview_refuses_what_the_command_refuses(cluster: PolicyCluster):
    _, far = with_history(cluster, 0)
    with pytest.raises(Invalid, match="destination"):
        preview(cluster, destination=far)
