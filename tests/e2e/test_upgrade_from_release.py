"""Two hosts with real DRBD, libvirt and nftables and a witness are upgraded from a real earlier release."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_upgrade import Writer, releases, token_names
from tests.support import old_release
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.kernel_cluster import KernelCluster

pytestmark = [pytest.mark.lab, pytest.mark.soak]


@pytest.fixture(params=list(reversed(old_release.RELEASES)))
def release(request):
    return old_release.RELEASES[request.param]


@pytest.fixture
def cluster(release):
    with tempfile.TemporaryDirectory(prefix="gvm-release-", dir="/var/tmp") as directory:  # hosts have their own /tmp
        old_release.unpack_source(release, Path(directory, "source"))
        with KernelCluster(source=Path(directory, "source")) as running:
            yield running


def test_protected_guest_writes_through_the_upgrade_and_fails_over_afterwards(cluster, release, request):
    vm = CountingVm(cluster)
    own, standby, pids = vm.node, vm.standby, vm.node.qemu_pids()
    assert set(releases(cluster.api).values()) == {(release.version, release.level)}
    writer = Writer(lambda _: cluster.api)
    request.addfinalizer(writer.end)
    for name, upgrade in (("h1", own.upgrade), ("witness", cluster.upgrade_witness), ("h2", standby.upgrade)):
        writer.wait_for_writes(cluster.api)
        upgrade()
        cluster.wait_for("/v1/nodes", lambda _, name=name: releases(cluster.api)[name][0] == __version__, name)
        vm.wait_for_write(own)
        vm.wait_until_protected()
        assert (vm.node, own.qemu_pids()) == (own, pids)
    cluster.wait_for("/v1/membership", lambda status: status["level"] == HIGHEST_SUPPORTED, "the new level")
    writer.wait_for_writes(cluster.api)
    writer.end()
    assert token_names(cluster.api) >= set(writer.acknowledged)
    vm.wait_until_protected()
    counts = vm.wait_for_write(own)
    assert counts == list(range(counts[0], counts[-1] + 1))
    assert (own.qemu_pids(), cluster.api.call("GET", "/v1/ha/summary")["failovers"]) == (pids, 0)

    own.power_off()
    vm.wait_for_failover(standby)
    assert vm.wait_for_write(standby)[0] > counts[-1]
