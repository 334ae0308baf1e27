"""A team can protect its VMs where that is the default, and cannot end a protection of an operator."""

from contextlib import closing

import pytest

from girginosvm.core.errors import Forbidden
from girginosvm.features.access.vm_defaults.commands import SetVmDefaults
from girginosvm.features.replication.protection.wishes import is_wanted
from girginosvm.features.vm.hardware.commands import ChangeVm
from tests.support.team_cluster import TeamCluster


def test_team_ends_only_its_own_protection():
    cluster = TeamCluster()
    with closing(cluster.engine):
        vm = cluster.add_vm("app", "shop")
        cluster.run(SetVmDefaults(protection="on"))
        for is_on in (True, False):
            cluster.run(ChangeVm(vm=vm, protect=is_on), actor=cluster.team)
            assert is_wanted(cluster.engine.reader, vm) == is_on
        cluster.run(ChangeVm(vm=vm, protect=True))
        cluster.run(ChangeVm(vm=vm, protect=True), actor=cluster.team)
        with pytest.raises(Forbidden, match="only an operator can end the protection"):
            cluster.run(ChangeVm(vm=vm, protect=False), actor=cluster.team)


def test_team_protects_a_vm_only_where_that_is_the_default():
    cluster = TeamCluster()
    with closing(cluster.engine):
        vm = cluster.add_vm("app", "shop")
        requests = (ChangeVm(vm=vm, protect=True), cluster.creation("db", "shop", protect=True))
        for request in requests:
            with pytest.raises(Forbidden, match="protection is not the default in project shop"):
                cluster.run(request, actor=cluster.team)
        cluster.run(SetVmDefaults(protection="on"))
        assert all(is_wanted(cluster.engine.reader, cluster.run(each, actor=cluster.team)["vm"]) for each in requests)
