"""A team can protect its VMs, and cannot end a protection that an operator has asked for."""

from contextlib import closing

import pytest

from girginosvm.core.errors import Forbidden
from girginosvm.features.replication.protection.wishes import is_wanted
from girginosvm.features.vm.hardware.commands import ChangeVm
from tests.support.team_cluster import TeamCluster


def test_team_ends_only_its_own_protection():
    cluster = TeamCluster()
    with closing(cluster.engine):
        vm = cluster.add_vm("app", "shop")
        for is_on in (True, False):
            cluster.run(ChangeVm(vm=vm, protect=is_on), actor=cluster.team)
            assert is_wanted(cluster.engine.reader, vm) == is_on
        cluster.run(ChangeVm(vm=vm, protect=True))
        cluster.run(ChangeVm(vm=vm, protect=True), actor=cluster.team)
        with pytest.raises(Forbidden, match="only an operator can end the protection"):
            cluster.run(ChangeVm(vm=vm, protect=False), actor=cluster.team)
