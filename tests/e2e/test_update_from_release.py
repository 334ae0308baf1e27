"""Three hosts that were installed from the real previous release are updated, as docs/operate/updates.md describes.

``released_cluster.py`` says what stands in for the compiled program and for a kernel with DRBD.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm import __version__
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_upgrade import token_names
from tests.support.lab.acceptance import Acceptance, lines
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.released_cluster import ReleasedCluster, ReleasePublisher
from tests.support.lab.update_cluster import Writers, api
from tests.support.lab.update_lab import bundle_path
from tests.support.old_release import PREVIOUS, Release

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

APPLY = ("apply", "--file", bundle_path(__version__))
FAULTY_UNITS = ("systemctl", "list-units", "--state=failed,not-found", "--no-legend", "girginosvm*")
# docs/operate/upgrade.md recommends these commands. Each is listed with the feature level that it needs.
AFTERWARDS = {
    4: ("girginosvm", "backup", "deletion", "set", "--keep-for", "7d", "--admin-only"),
    5: ("girginosvm", "cluster", "safeguard", "set", "boot-quorum", "--enabled"),
}


@pytest.fixture
def previous() -> Release:
    return PREVIOUS


@pytest.fixture
def cluster(previous: Release) -> Iterator[ReleasedCluster]:
    with (
        tempfile.TemporaryDirectory(prefix="gvm-release-", dir="/var/tmp") as folder,  # hosts have their own /tmp
        ReleasedCluster(ReleasePublisher(Path(folder), previous)) as running,
    ):
        yield running


def test_protected_guest_and_writes_continue_through_update_rollback_and_confirmation(
    cluster: ReleasedCluster, previous: Release
) -> None:
    installed, hosts, center = cluster.installed, cluster.installed.hosts, cluster.installed.center
    acceptance = Acceptance(hosts, lambda _: ("girginosvm",))
    acceptance.add_destination()
    vm = CountingVm(cluster)
    own, (qemu,) = vm.node, vm.node.qemu_pids()
    assert {host.intact_release() for host in hosts} == {previous.version}
    acknowledged: set[str] = set()

    def require_undisturbed_guest() -> None:
        vm.wait_until_protected()
        assert (vm.node, [pid for node in cluster.nodes.values() for pid in node.qemu_pids()]) == (own, [qemu])
        counts = vm.wait_for_write(own)
        assert counts == list(range(1, len(counts) + 1))
        assert cluster.api.call("GET", "/v1/ha/summary")["failovers"] == 0

    def update(*arguments: str, state: str, release: str, level: int) -> None:
        with Writers(hosts, interval_s=0.5) as writers:
            print(installed.update(*arguments))
            cluster.wait_for("/v1/update", lambda status: status["level"] >= level, f"level {level}")
            count = len(writers.acknowledged)
            cluster.api.wait_until(lambda: len(writers.acknowledged) > count, "a further write")
        print(f"{len(writers.acknowledged)} writes, with a longest pause of {writers.longest_pause_s():.1f} s")
        acknowledged.update(writers.acknowledged)
        require_undisturbed_guest()
        for host in hosts:
            assert host.intact_release() == release
            assert host.run(*FAULTY_UNITS).stdout == ""
            status = api(host).call("GET", "/v1/update?fresh=1")
            assert (status["state"], status["level"]) == (state, level)
            assert acknowledged - token_names(api(host)) == set()

    installed.update(*APPLY, "--dry-run")
    update(*APPLY, state="installed", release=__version__, level=previous.level)
    assert "level-low" in center.run(*AFTERWARDS[previous.level + 1], check=False).stderr
    update("rollback", state="rolled-back", release=previous.version, level=previous.level)
    update(*APPLY, state="installed", release=__version__, level=previous.level)
    update("confirm", state="confirmed", release=__version__, level=HIGHEST_SUPPORTED)
    assert {safeguard["state"] for safeguard in cluster.api.call("GET", "/v1/safeguards")["items"]} == {"off"}
    for command in AFTERWARDS.values():
        center.run(*command)
    assert "is confirmed" in installed.update("rollback", code=5)

    # NBD cannot tell a running QEMU that DRBD has grown, and the acceptance test has to notice that.
    unpassed = lines(acceptance.run(), "failed", "postponed", "left-out")
    assert sorted(line.partition(" of ")[0] for line in unpassed) == [
        f"{host.name} resize default: the guest still sees a disk" for host in hosts
    ]
    require_undisturbed_guest()

    # The protection is real.
    standby = cluster.nodes[center.girginosvm("ha", "status")[0]["standby"]]
    cluster.api, last_count = api(standby.host), vm.counts(own)[-1]
    own.power_off()
    vm.wait_for_failover(standby)
    assert vm.wait_for_write(standby)[0] > last_count
