"""Two hosts and a witness, installed from the deb: an update and its rollback beside a protected VM, and its failover.

``released_cluster.py`` says what stands in for the compiled program and for a kernel with DRBD.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.e2e.test_update_from_release import FAULTY_UNITS
from tests.integration.test_upgrade import token_names
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.released_cluster import DebPublisher, ReleasedCluster
from tests.support.lab.update_cluster import Writers, api
from tests.support.lab.update_lab import NEW, OLD, bundle_path

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]


@pytest.fixture
def cluster() -> Iterator[ReleasedCluster]:
    with (
        tempfile.TemporaryDirectory(prefix="gvm-release-", dir="/var/tmp") as folder,  # hosts have their own /tmp
        ReleasedCluster(DebPublisher(Path(folder))) as running,
    ):
        yield running


def test_protected_guest_runs_through_update_and_rollback_and_then_fails_over(cluster: ReleasedCluster) -> None:
    installed, hosts = cluster.installed, cluster.installed.hosts
    members = installed.center.girginosvm("membership", "status")["members"]
    assert [member["name"] for member in members if member["witness"]] == ["h3"]
    assert {host.intact_release() for host in hosts} == {OLD}
    vm = CountingVm(cluster)
    own, standby, (qemu,) = vm.node, vm.standby, vm.node.qemu_pids()

    for arguments, state, release in (
        (("apply", "--file", bundle_path(NEW)), "installed", NEW),
        (("rollback",), "rolled-back", OLD),
    ):
        with Writers(hosts, interval_s=0.5) as writers:
            print(installed.update(*arguments))
        assert writers.acknowledged
        for host in hosts:
            assert (host.intact_release(), host.run(*FAULTY_UNITS).stdout) == (release, "")
            status = api(host).call("GET", "/v1/update?fresh=1")
            assert (status["state"], status["level"]) == (state, HIGHEST_SUPPORTED)
            assert set(writers.acknowledged) - token_names(api(host)) == set()
        vm.wait_until_protected()
        assert (vm.node, own.qemu_pids(), standby.qemu_pids()) == (own, [qemu], [])
        counts = vm.wait_for_write(own)
        assert counts == list(range(1, len(counts) + 1))
        assert cluster.api.call("GET", "/v1/ha/summary")["failovers"] == 0

    cluster.api, last_count = api(standby.host), vm.counts(own)[-1]
    own.power_off()
    vm.wait_for_failover(standby)
    assert vm.wait_for_write(standby)[0] > last_count
