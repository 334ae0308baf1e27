"""The acceptance test with real guests on two virtual hosts. Each test continues with the cluster of the one before."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import pytest

from tests.support.lab.acceptance import LIMIT_S, Acceptance, kinds, lines
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def cluster() -> Iterator[LabCluster]:
    with LabCluster(2) as cluster:
        for node in cluster.nodes.values():
            node.write_settings({})
            node.launch()
        for node in cluster.nodes.values():
            node.wait_ready()
        cluster.join("h2")
        yield cluster


@pytest.fixture(scope="module")
def acceptance(cluster: LabCluster) -> Acceptance:
    def command(host: LabHost) -> tuple[str, ...]:
        return ("env", f"PYTHONPATH={CHECKOUT}", f"GIRGINOSVM_ROOT={host.root}", sys.executable, "-m", "girginosvm")

    acceptance = Acceptance(list(cluster.hosts.values()), command, lambda host: str(host.root))
    acceptance.set_up()
    return acceptance


def test_healthy_hosts_pass(acceptance: Acceptance) -> None:
    result = acceptance.run()
    assert (result["state"], lines(result, "failed", "postponed")) == ("passed", [])
    assert kinds(result, "left-out") <= {"replication", "handover"}  # the kernel may lack DRBD
    acceptance.require_clean()


def test_agents_that_are_killed_during_a_migration_leave_nothing(cluster: LabCluster, acceptance: Acceptance) -> None:
    def result() -> dict:
        return acceptance.call("cluster", "selftest", "show")

    acceptance.call("selftest", "--cluster", "--no-wait")
    wait_until(lambda: "migration" in kinds(result(), "running"), 300, "a migration")
    for node in cluster.nodes.values():
        node.kill_all()
        node.launch()
    for node in cluster.nodes.values():
        node.wait_ready()
    wait_until(lambda: result()["ended_at"], LIMIT_S, "the result")
    assert (result()["state"], result()["leftovers"]) == ("failed", [])
    acceptance.require_clean()


def test_five_faults_are_named(cluster: LabCluster, acceptance: Acceptance) -> None:
    """Fails if a fault has no failed step with its cause, or if the run leaves anything."""

    def restart(host: LabHost) -> None:
        cluster.nodes[host.name].kill_all()
        cluster.nodes[host.name].start()

    acceptance.plant_faults(restart)
    acceptance.require_named_faults(acceptance.run())
    acceptance.require_clean()
