"""Runs on the hosts wait until a host may go down. There are three nodes, and "web" runs on h1."""

import pytest

from tests.simulation.walk.pool_requests import servers
from tests.simulation.walk.rebooting_hosts import run_with_hosts
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_host_upgrades import KERNEL, begin, change_network, rest, status, until
from tests.simulation.walk.test_migrations import held

DEGRADED = "1/3 mons down; 4 osds down; 1 host (4 osds) down; Degraded data redundancy: 33 %"


def set_ceph(run, **fields):
    with servers(run) as ceph:
        for name, value in fields.items():
            setattr(ceph, name, value)


@pytest.mark.parametrize("way_on", ["repair", "safeguard"])
def test_next_host_does_not_reboot_while_ceph_lacks_the_daemons_of_the_last_one(way_on):
    async def sequence(run, hosts):
        await step(run, "add_shared_pools")
        set_ceph(run, health="warning", health_detail="noout flag(s) set")
        await begin(run, hosts, KERNEL, names=["h2", "h3"])
        await until(run, lambda: hosts.shutdowns)
        set_ceph(run, health_detail=DEGRADED)
        await run.do("wait", seconds=60)
        assert len(hosts.shutdowns) == 1
        assert status(run).why == "Ceph may run on h3, and lacks redundancy: MON_DOWN, OSD_DOWN, PG_DEGRADED"
        if way_on == "repair":
            set_ceph(run, health_detail="noout flag(s) set")
        else:
            await run.do("SetSafeguard", safeguard="ceph-redundancy", enabled=False)
        assert (await rest(run), len(hosts.shutdowns)) == ("", 2)

    run_with_hosts(sequence, settles=False)


def test_only_a_host_with_daemons_waits_for_a_degraded_ceph():
    async def sequence(run, hosts):
        await step(run, "add_shared_pools")
        set_ceph(run, health_detail=DEGRADED, daemons={run.cluster.node("h3").host.shared_pools.address: "running"})
        await run.do("wait", seconds=6)
        await begin(run, hosts, kind="reboot", names=["h2"])
        assert await rest(run) == ""
        await begin(run, hosts, kind="poweroff", names=["h3"])
        await run.do("wait", seconds=30)
        assert [each.name for each in hosts.shutdowns] == ["h2"]
        assert status(run).why.startswith("Ceph runs on h3, and lacks redundancy")

    run_with_hosts(sequence, settles=False)


def test_host_is_not_restarted_if_ceph_loses_its_redundancy_during_the_turn():
    async def sequence(run, hosts):
        await step(run, "add_shared_pools")
        with held(run, "h1", "migrations.send") as calls:
            await begin(run, hosts, kind="reboot", names=["h1"])
            await until(run, lambda: calls)
            set_ceph(run, health_detail=DEGRADED)
            await run.do("wait", seconds=6)
        await run.do("wait", seconds=30)
        assert (hosts.shutdowns, status(run).hosts[0].step, "lacks redundancy" in status(run).why) == (
            [],
            "handover",
            True,
        )

    run_with_hosts(sequence, settles=False)


def test_network_of_a_host_is_not_changed_while_ceph_lacks_redundancy():
    async def mtu(run):
        return next(each.mtu for each in await run.cluster.node("h2").host.routing.devices() if each.name == "eth0")

    async def sequence(run, hosts):
        await step(run, "add_shared_pools")
        set_ceph(run, health_detail=DEGRADED)
        await run.do("wait", seconds=6)
        await change_network(run, hosts, "h2")
        await run.do("wait", seconds=30)
        assert (await mtu(run), status(run).hosts[0].in_maintenance) == (1500, False)
        assert status(run).why.startswith("Ceph may run on h2, and lacks redundancy")
        set_ceph(run, health_detail="")
        assert (await rest(run), await mtu(run)) == ("", 9000)

    run_with_hosts(sequence, settles=False)
