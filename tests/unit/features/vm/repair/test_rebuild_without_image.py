"""A VM that refers to no image, as after a restore, is rebuilt only from an image that the request names."""

import contextlib

import pytest

from girginosvm.core.errors import NotFound
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.vm.repair.rebuild import RebuildVm
from tests.support.team_cluster import TeamCluster


def test_rebuild_of_a_restored_vm_asks_for_an_image():
    cluster = TeamCluster()
    with contextlib.closing(cluster.engine):
        backup = cluster.back_up(cluster.add_vm("web", "default"))
        copy = cluster.run(RestoreBackup(backup=backup, name="copy"))["vm"]
        cluster.complete_task(copy)
        cluster.report(copy, "stopped")
        with pytest.raises(NotFound, match="copy was not made from an image") as refusal:
            cluster.run(RebuildVm(vm=copy, confirm=True))
        assert "--image" in refusal.value.hint
