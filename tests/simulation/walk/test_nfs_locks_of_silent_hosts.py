"""No node tests the locks of a host that is cut off from NFS without need: Linux's server would drop all of them."""

from pathlib import Path

import pytest

from tests.simulation.walk.pool_requests import ask, create_pool, create_vm, recover, servers
from tests.simulation.walk.sequences import run_sequence


async def create_vm_beside_surveyor(run):
    """Return the node that surveys the pool, another node, and the disk of a guest on that other node."""
    await create_pool(run, "nfs")
    surveyor, *_, other = sorted(run.cluster.nodes, key=lambda node: node.id)
    return surveyor, other, await create_vm(run, "nfs", node=other.name)


def record_tests_of_locks(node):
    """Return a list that gets each disk whose locks the node tests from now on."""
    driver, asked = node.host.shared_pools, []
    original = driver.is_locked

    async def is_locked(disk):
        asked.append(disk)
        return await original(disk)

    driver.is_locked = is_locked
    return asked


def has_lost_locks(run):
    with servers(run) as fake:
        return any(client.has_lost_lock for client in fake.clients.values())


def test_survey_does_not_test_the_locks_of_guests_whose_host_is_cut_off_from_nfs():
    async def sequence(run):
        surveyor, other, path = await create_vm_beside_surveyor(run)
        await run.do("cut_storage", node=other.name, seconds=90)
        asked = record_tests_of_locks(surveyor)
        await run.do("wait", seconds=70)
        assert path not in asked
        assert not has_lost_locks(run)

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_survey_spares_guests_whose_silent_host_also_locks_a_disk_of_no_vm():
    async def sequence(run):
        _, other, path = await create_vm_beside_surveyor(run)
        with run.world.storage.edit("volumes") as volumes:
            volumes[orphan := path.replace(".qcow2", "-old.qcow2")] = volumes[path]
        other.host.shared_pools.open_clients("backup", [orphan])
        await run.do("cut_storage", node=other.name, seconds=200)
        assert not has_lost_locks(run)

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_claim_does_not_test_the_locks_of_a_known_guest():
    async def sequence(run):
        await create_pool(run, "nfs")
        path = await create_vm(run, "nfs")
        recover(run, run.cluster.node("h1"))
        asked = [record_tests_of_locks(node) for node in run.cluster.nodes]
        await ask(run, "ClaimPool", "nfs")
        assert not [disk for disks in asked for disk in disks if Path(disk).name == Path(path).name]

    run_sequence(sequence, settles=False)
