"""`update` on three hosts with systemd and real packages: the old release, a new one, and one whose agent fails."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_upgrade import token_names
from tests.support.lab import installable
from tests.support.lab.namespaces import wait_until
from tests.support.lab.update_cluster import UpdateCluster, Writers, api
from tests.support.lab.update_lab import AGENT_FAULT, BROKEN, DATA, NEW, OLD, RealPublisher, UpdateHost, bundle_path

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def publisher(tmp_path_factory: pytest.TempPathFactory) -> RealPublisher:
    return RealPublisher(tmp_path_factory.mktemp("publisher"), ("rpm", "deb"))


@pytest.fixture(
    params=[("rpm", "rpm", "rpm"), pytest.param(("deb", "rpm", "deb"), marks=pytest.mark.soak)], ids=["rpm", "mixed"]
)
def cluster(request: pytest.FixtureRequest, publisher: RealPublisher) -> Iterator[UpdateCluster]:
    with UpdateCluster(publisher, request.param) as cluster:
        cluster.start()
        yield cluster


def releases(cluster: UpdateCluster) -> set[str]:
    return {host.intact_release() for host in cluster.hosts}


def test_failed_update_is_undone_and_good_one_is_rolled_back_while_guest_and_writes_continue(
    cluster: UpdateCluster, tiny: Path
) -> None:
    center = cluster.center
    address = cluster.start_guest(tiny)
    guest = center.qemu_processes()
    with cluster.pinging(address) as lost_pings, Writers(cluster.hosts, interval_s=1) as writers:
        assert AGENT_FAULT in cluster.update("apply", "--backup", "--file", bundle_path(BROKEN), code=9)
        assert releases(cluster) == {OLD}
        cluster.update("rollback")

        cluster.update("apply", "--backup", "--file", bundle_path(NEW))
        status = cluster.status()
        assert (releases(cluster), status["level"], status["level_held"]) == ({NEW}, HIGHEST_SUPPORTED, True)
        assert any((host.files / "var/backups" / status["backup"]).is_file() for host in cluster.hosts)

        cluster.update("rollback")
        assert (releases(cluster), cluster.status()["state"]) == ({OLD}, "rolled-back")

        cluster.update("apply", "--backup", "--file", bundle_path(NEW))
        cluster.update("confirm")
        api(center).wait_for("/v1/update", lambda status: status["level"] == HIGHEST_SUPPORTED + 1)
        assert "is confirmed" in cluster.update("rollback", code=5)
    assert (center.qemu_processes(), lost_pings) == (guest, [])
    cluster.status()  # a fresh read
    assert token_names(api(center)) >= set(writers.acknowledged) != set()


@pytest.mark.soak
def test_release_of_a_mirror_is_installed_and_bad_ones_are_refused(
    cluster: UpdateCluster, publisher: RealPublisher, tmp_path: Path
) -> None:
    files = cluster.center.files
    foreign = installable.build_bundle(
        tmp_path, publisher.packages["rpm"][NEW], installable.create_key(tmp_path / "key")
    )
    (files / "root/foreign").write_bytes(foreign.read_bytes())
    (files / "root/changed").write_bytes((files / bundle_path(NEW)[1:]).read_bytes()[:-1] + b"?")
    for file, reason in (("/root/foreign", "unknown key"), ("/root/changed", "was changed")):
        assert reason in cluster.update("apply", "--backup", "--file", file, code=10)

    cluster.update("mirror", "set", cluster.serve(partial(SimpleHTTPRequestHandler, directory=publisher.mirror)))
    good = [f"girginosvm-{version}-install.sh" for version in (OLD, NEW)]
    listed = [entry for entry in json.loads(publisher.write_list()[0])["releases"] if entry["file"] in good]
    publisher.write_list(releases=listed, expires_at="2020-01-01T00:00:00Z")
    assert "expired" in cluster.update("apply", "--backup", code=10)
    publisher.write_list(releases=listed)
    assert NEW in cluster.update("check")
    cluster.update("apply", "--backup")
    cluster.update("confirm")
    assert "older" in cluster.update("apply", "--backup", "--file", bundle_path(OLD), code=10)
    assert releases(cluster) == {NEW}


@pytest.mark.soak
def test_update_continues_when_hosts_lose_power_during_their_turns(cluster: UpdateCluster) -> None:
    """The first host loses power alone, the second with the leader, and the last one with all others."""
    center, leader = cluster.center, cluster.leader()
    command = center.command_inside("girginosvm", "update", "apply", "--backup", "--file", bundle_path(NEW))
    waiting = list(cluster.hosts)
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        for step, others in (("install", []), ("restart", [leader]), ("watch", cluster.hosts)):
            host = wait_until(partial(host_at_step, waiting, step), 300, f"the step {step}")
            waiting.remove(host)
            for each in {host, *others}:
                each.power_off()
            for each in {host, *others}:
                each.start()
    status = api(center).wait_for("/v1/update", lambda status: status["state"] in ("installed", "stopped"))
    assert (status["state"], status["level"], releases(cluster)) == ("installed", HIGHEST_SUPPORTED, {NEW}), status


def host_at_step(hosts: list[UpdateHost], step: str) -> UpdateHost | None:
    def is_at_step(host: UpdateHost) -> bool:
        results = (host.files / DATA[1:]).glob("update/results/*")
        return any(f"state=running\nstep={step}\n" in result.read_text() for result in results)

    return next(filter(is_at_step, hosts), None)
