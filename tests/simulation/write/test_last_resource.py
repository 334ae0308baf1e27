"""Clients on several nodes compete for the last free resource. Exactly one gets it, and all nodes agree on which."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from typing import Any

import pytest

from girginosvm.core.action import Command
from girginosvm.core.errors import Problem
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.simulation.write import final_checks
from tests.simulation.write.clients import ADMIN, Reporter, start_with_tables
from tests.simulation.write.simulated_cluster import AgentStopped, WriteCluster, WriteHost

ROUND_COUNT = 100
CREATE_COUNT = 200


@pytest.fixture
def cluster() -> Iterator[WriteCluster]:
    write_cluster = WriteCluster(1)
    yield write_cluster
    write_cluster.close()


def run_scenario(cluster: WriteCluster, scenario: Coroutine[Any, Any, None]) -> None:
    async def start_and_run() -> None:
        await start_with_tables(cluster)
        await scenario

    cluster.run_to_end(start_and_run())


async def create_vm(host: WriteHost, command: Command, key: str) -> str:
    """Return the id of the created VM, or the problem code. The request is repeated with the same key while its outcome
    is unknown."""
    while True:
        try:
            return str((await host.agent.execute(command, ADMIN, key=key, reason=key)).value["vm"])
        except AgentStopped:
            pass
        except Problem as problem:
            if problem.status < 500:
                return problem.code
        await asyncio.sleep(0.05)
        host = host.cluster.rng.choice(list(host.cluster.hosts.values()))


async def wait_until_equal(cluster: WriteCluster) -> None:
    """Wait until all hosts have applied the same entries."""
    hosts = list(cluster.hosts.values())
    while len({host.state_machine.applied_index() for host in hosts}) > 1:  # noqa: ASYNC110 - time is virtual
        await asyncio.sleep(0.01)


# The network has two addresses, one of them for the gateway.
TWO_ADDRESS_NETWORK = AddNetwork(name="last", bridge="br-last", cidr="10.0.0.0/30", gateway="10.0.0.1")


def test_last_address_is_assigned_once_to_two_proposers(cluster: WriteCluster) -> None:
    wins_by_host: dict[str, int] = {}

    async def scenario() -> None:
        await cluster.hosts["n1"].agent.execute(TWO_ADDRESS_NETWORK, ADMIN)
        # The leader commits faster than the other hosts. Two followers have equal chances.
        wins_by_host.update({name: 0 for name, host in cluster.hosts.items() if host is not cluster.leader()})
        for number in range(ROUND_COUNT):
            await wait_until_equal(cluster)
            names = {f"{host}-{number}": cluster.hosts[host] for host in cluster.rng.sample(list(wins_by_host), 2)}
            answers = await asyncio.gather(
                *(create_vm(host, create_request(name), name) for name, host in names.items())
            )
            await wait_until_equal(cluster)
            (created_vm,) = (answer for answer in answers if answer != "addresses-exhausted")
            for host in cluster.hosts.values():
                (lease,) = host.database.rows(
                    "SELECT vm, name FROM lease JOIN vm ON vm.id = vm WHERE text = '10.0.0.2'"
                )
                assert lease["vm"] == created_vm
            wins_by_host[lease["name"].partition("-")[0]] += 1
            await remove_vm(cluster, created_vm)

        await wait_until_equal(cluster)
        final_checks.check_replicas(cluster)

    run_scenario(cluster, scenario())
    assert sum(wins_by_host.values()) == ROUND_COUNT
    assert min(wins_by_host.values()) > ROUND_COUNT // 10  # both followers win often enough


def create_request(name: str) -> CreateVm:
    return CreateVm(name=name, image="tiny", memory_mb=64, network="last")


async def remove_vm(cluster: WriteCluster, vm: str) -> None:
    """Destroy the VM, and let its node report that it is gone."""
    answer = await cluster.hosts["n1"].agent.execute(DestroyVm(vm=vm, purge=True, force=True), ADMIN)
    node = cluster.hosts[answer.value["node"]]
    report = ReportVm(vm=vm, node=node.name, state="gone", observed_generation=2)
    assert await Reporter(cluster, node, 0).report(report) == {"vm": vm}


@pytest.mark.parametrize("change", ["kill", "power", "transfer", "isolate"])
def test_last_address_is_assigned_once_during_leader_changes(cluster: WriteCluster, change: str) -> None:
    async def scenario() -> None:
        await cluster.hosts["n1"].agent.execute(TWO_ADDRESS_NETWORK, ADMIN)
        await wait_until_equal(cluster)
        leader = cluster.leader()
        assert isinstance(leader, WriteHost)
        hosts = list(cluster.hosts.values())
        tasks = [
            asyncio.create_task(create_vm(hosts[number % 3], create_request(f"m{number}"), f"m{number}"))
            for number in range(CREATE_COUNT)
        ]
        # Before all requests are answered.
        cluster.call_later(cluster.rng.randrange(1, 3), lambda: depose_leader(cluster, leader, change))
        answers = await asyncio.gather(*tasks)
        await wait_until_equal(cluster)
        created_vms = [answer for answer in answers if answer != "addresses-exhausted"]
        assert len(created_vms) == 1
        async with asyncio.timeout(10):
            while cluster.leader() in (None, leader):  # noqa: ASYNC110 - the requests may be answered before there is a new leader
                await asyncio.sleep(0.01)
        await wait_until_equal(cluster)  # including the first entry of the new leader
        for host in hosts:
            (lease,) = host.database.rows("SELECT vm FROM lease WHERE text = '10.0.0.2'")
            assert lease["vm"] == created_vms[0]
            assert host.database.rows("SELECT count(*) AS n FROM vm") == [{"n": 1}]
        final_checks.check_replicas(cluster)
        final_checks.check_rows(hosts[0].database)

    run_scenario(cluster, scenario())


def depose_leader(cluster: WriteCluster, leader: WriteHost, method: str) -> None:
    """Stop or replace the leader during the requests. A stopped or isolated leader comes back later."""
    successor = next(name for name in cluster.voters if name != leader.name)
    if method == "transfer":
        leader.member.transfer_leadership(successor)
        leader.wake()
    elif method == "isolate":
        for peer in cluster.hosts:
            cluster.network.partition_hosts(leader.name, peer)
        cluster.call_later(1500, cluster.network.heal)
    else:
        leader.stop(power=method == "power")
        cluster.call_later(1500, leader.start)
