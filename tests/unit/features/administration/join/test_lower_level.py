"""What a host's VMs lose in a cluster with a lower feature level, and when that refuses the join."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.administration.join.lower_level import check_level
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.start_order.commands import SetStartOrder
from girginosvm.state.later_tables import LaterTables
from tests.support.feature_engine import NODE, Engine
from tests.support.policy_cluster import PolicyCluster


@pytest.fixture
def host() -> Iterator[Engine]:
    with closing(Engine()) as engine:
        engine.furnish()
        yield engine


def check(host: Engine, level: int, *, can_wait: bool = True) -> tuple[int, list[str]]:
    """Return the number of conflicts, and the warnings."""
    vms = joining_vms(host.reader, REGISTRY.holdings, NODE, str)
    found = check_level(host.reader, vms, level, LaterTables(REGISTRY.features).first_levels(), can_wait=can_wait)
    return len(found.conflicts), [warning.text for warning in found.warnings]


def test_only_a_host_with_vms_and_a_higher_level_is_refused(host: Engine) -> None:
    assert check(host, 3) == (0, [])
    PolicyCluster(host).create_vm("web")
    assert [check(host, level)[0] for level in (1, 4, REGISTRY.level)] == [1, 1, 0]


def test_host_that_is_not_refused_names_what_each_vm_loses(host: Engine) -> None:
    cluster = PolicyCluster(host)
    plain, web = cluster.create_vm("plain"), cluster.create_vm("web")
    host.run(ChangeVm(vm=web, smbios_uuid="5e1f0c52-7a3b-4c1d-9e2f-0123456789ab"))
    host.run(SetStartOrder(vm=web, after=plain))
    losses = ["VM web loses at feature level 3: SMBIOS UUID, start order"]
    assert check(host, 3) == (1, losses)
    assert check(host, 3, can_wait=False) == (0, losses)
    host.run(SetSafeguard(safeguard="join-level", enabled=False))
    assert (check(host, 3), check(host, 4)) == ((0, losses), (0, []))
