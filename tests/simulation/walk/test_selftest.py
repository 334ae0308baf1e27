"""The acceptance test with real reconcilers: its steps, the faults that it names, and that it leaves nothing behind."""

import asyncio
import json
from itertools import product

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Problem
from girginosvm.features.backup.policy.records import Selection
from girginosvm.features.backup.policy.selection import selected
from girginosvm.features.monitoring.alert.rules import RULES
from girginosvm.features.monitoring.alert.rules.rule import Situation
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.selector import count_vms
from girginosvm.hypervisor.fake.pools import FakePlaces
from tests.simulation.branches import Branches
from tests.simulation.walk import backups, incidents, invariants
from tests.simulation.walk.cluster import Cluster
from tests.simulation.walk.run import Run
from tests.simulation.walk.world import simulate
from tests.support.seeds import with_branches

ADMIN = Actor("token", "admin", "admin", Role.ADMIN)
CARD = {"name": "br-lan", "kind": "bridge", "has_link": True, "ports": ["eth1"]}


class Bench:
    """Nodes with a destination, and a customer's VM "web" on h1."""

    def __init__(self, world, cluster):
        self.world, self.cluster, self._run = world, cluster, Run(world, cluster)

    @classmethod
    async def create(cls, world, node_count):
        bench = cls(world, await Cluster.create(world, node_count))
        await bench._run.settle()
        await incidents.add_destination(bench._run, "nas")
        await incidents.upload_image(bench._run, "h1", "linux")
        await bench.send("CreateVm", name="web", image="linux", node="h1", disk_gb=1)
        await asyncio.sleep(5)
        return bench

    async def send(self, command, /, **fields):
        return (await self.cluster.execute(msgspec.convert(fields, REGISTRY.commands[command]), ADMIN)).value

    async def add_lan(self, cidr="10.9.0.0/24", *, without_card=""):
        for node in self.cluster.nodes:
            node.host.state.section("network_devices")["br-lan"] = CARD | {
                "ports": ["eth1"] * (node.name != without_card)
            }
        await self.send("AddNetwork", name="lan", bridge="br-lan", cidr=cidr, gateway=cidr.replace("0/24", "1"))
        await asyncio.sleep(3)

    def section(self, node, name):
        return self.cluster.node(node).host.state.section(name)

    @property
    def result(self):
        return self.cluster.query("ShowClusterSelftest")

    async def wait_for(self, condition, limit_s=1800):
        for _ in range(limit_s * 5):
            if condition():
                return
            await asyncio.sleep(0.2)
        raise AssertionError((self.lines("running", "failed"), self.world.output.getvalue()[-2000:]))

    async def wait_for_end(self):
        await self.wait_for(lambda: self.cluster.query("ShowClusterSelftest", brief=True).ended_at)
        return self.result

    async def test(self, **fields):
        await self.send("StartClusterSelftest", **fields)
        return await self.wait_for_end()

    def lines(self, *states):
        steps = self.result.steps
        return [f"{s.node} {s.step} {s.subject}: {s.says}".replace(" :", ":") for s in steps if s.state in states]

    def remains(self):
        """All that the database, the hosts and the destination have besides the customer's VM."""
        cluster, rows = self.cluster, self.cluster.engine.rows
        found = [row["name"] for table in ("vm", "image", "network") for row in rows(f"SELECT name FROM {table}")]
        found = [name for name in found if name not in ("web", "linux", "default", "lan")]
        unused = "SELECT name FROM project WHERE name NOT IN (SELECT project FROM vm UNION SELECT 'default')"
        found += [row["name"] for row in rows(unused)]
        found += [table for table in ("selftest_object", "vm_backup", "disk_kept") if rows(f"SELECT 1 FROM {table}")]
        found += [path for _, path in self.world.archive.repositories]
        images = {row["id"] for row in rows("SELECT id FROM image")}
        for node in cluster.nodes:
            found += [file.name for file in node.host.settings.path("images").iterdir() if file.stem not in images]
        return found or [*invariants.find_violations(cluster), *backups.find_violations(cluster, self.world.archive)]

    async def require_clean(self):
        for _ in range(200):
            if not self.remains():
                break
            await asyncio.sleep(5)
        assert self.remains() == []
        assert '"bug"' not in self.world.output.getvalue()
        assert [(vm.name, vm.state, vm.node) for vm in self.cluster.vms()] == [("web", "running", "h1")]


def on_bench(sequence, node_count=2):
    async def scenario(world):
        await sequence(await Bench.create(world, node_count))

    simulate(scenario, seed=1)


def test_healthy_cluster_passes_each_step_and_its_vms_are_not_billed_backed_up_or_alerted():
    async def sequence(bench):
        await bench.add_lan()
        await bench.send("ArmHa")
        reader = bench.cluster.engine.reader
        await bench.send("StartClusterSelftest")
        with pytest.raises(Problem, match="already running"):
            await bench.send("StartClusterSelftest")
        seen = set()

        def has_ended():
            seen.update(row["name"] for row in bench.cluster.engine.rows("SELECT name FROM vm"))
            assert count_vms(reader, selected(Selection(all=True))) == 1
            assert list(RULES["vm-unprotected"].find(Situation(reader, reader.log_time_ms, ""))) == []
            return bench.cluster.query("ShowClusterSelftest", brief=True).ended_at

        await bench.wait_for(has_ended)
        assert (bench.lines("failed", "left-out", "postponed"), bench.result.state) == ([], "passed")
        assert " ".join(step.step for step in bench.result.steps if step.node == "h2") == (
            "node ports mtu create console flush snapshot migration replication handover resize delete "
            "network delete network delete network delete backup restore delete uefi uefi delete selinux"
        )
        assert len(seen) > 10
        assert {row["name"] for row in bench.cluster.engine.rows("SELECT name FROM usage_interval")} == {"web"}
        assert [(host.name, host.qemu) for host in bench.result.hosts] == [("h1", "7.2.0"), ("h2", "7.2.0")]
        assert bench.remains() == []

        assert bench.result.changes == []
        bench.section("h2", "facts")["kernel"] = "7.0.0"
        bench.cluster.node("h2").crash_agent()
        await asyncio.sleep(10)
        assert [(each.node, each.what, each.now) for each in bench.result.changes] == [("h2", "kernel", "7.0.0")]

    on_bench(sequence)


def test_each_fault_is_named_and_the_report_has_no_name_or_address():
    async def sequence(bench):
        await bench.add_lan(without_card="h2")
        await bench.send("AddPool", name="acme-fast", path="/mnt/acme")
        await asyncio.sleep(3)
        h2 = bench.cluster.node("h2").host
        bench.section("h1", "trials").update(closed=list(range(49152, 49215)), largest_bytes=1400)
        bench.section("h2", "trials")["denials"] = ["qemu-kvm (svirt_t) may not { read } file acme-db.log (var_t)"]
        FakePlaces(h2.state).unmount(h2.path("/mnt/acme"))
        bench.world.archive.cut_off_nodes.add("h2")
        assert (await bench.test()).state == "failed"
        failed = [line.replace(h2.root, "") for line in bench.lines("failed")]
        assert failed[:2] == [
            "h1 ports (cluster): these ports of 192.0.2.2 are closed: TCP 49152-49214",
            "h1 mtu (cluster): the MTU is 1500 here, but only packets of up to 1400 bytes reach 192.0.2.2",
        ]
        assert failed[2].startswith("h2 create acme-fast: the pool cannot take disks: ")
        assert failed[3:] == [
            "h2 network lan: bridge br-lan has no network card, so its VMs reach only each other",
            "h2 backup nas: cannot use destination nas: no route to host",
        ]
        assert all(step.next for step in bench.result.steps if step.state == "failed")
        report = json.dumps(bench.cluster.query("ExportClusterSelftest"), default=vars)
        assert [word for word in ("h1", "h2", "acme", "lan", '"nas', " nas", "192.0.2", "/mnt") if word in report] == []
        assert "qemu-kvm (svirt_t) may not { read } file (var_t)" in report
        assert '"step": "network", "subject": "network-1/pool-2"' in report  # both are called default
        assert "these ports of ADDRESS are closed: TCP 49152-49214" in report
        FakePlaces(h2.state).mount(h2.path("/mnt/acme"))
        await bench.require_clean()

    on_bench(sequence)


def test_lost_write_fails_the_step_and_a_public_address_is_taken_only_when_named():
    async def sequence(bench):
        await bench.add_lan("203.0.113.0/24")
        bench.cluster.nodes[0].host.snapshots._write = lambda path, content: None  # a revert changes nothing
        await bench.test()
        (failed,) = bench.lines("failed")
        assert failed.startswith("h1 snapshot default: the guest reads ")
        assert "h1 network lan: the test takes a public address only if you name the network" in bench.lines("left-out")
        assert bench.cluster.engine.rows("SELECT 1 FROM lease_history WHERE text LIKE '203.%'") == []
        await bench.test(networks=["lan"])
        assert "h1 network lan: the guest answers frames of 1500 bytes" in bench.lines("passed")

    on_bench(sequence, node_count=1)


def test_full_or_cordoned_node_gives_no_pass():
    async def sequence(bench):
        await bench.send("CordonNode", node="h2")
        (node,) = [each for each in bench.cluster.list("ListNodes") if each.name == "h1"]
        await bench.send("StopVm", vm="web", force=True)
        await asyncio.sleep(3)
        await bench.send("ChangeVm", vm="web", memory_mb=node.memory_mb - node.memory_reserve_mb - 32)
        result = await bench.test()
        assert (result.state, result.passed_at, bench.lines("failed")) == ("incomplete", None, [])
        assert "h2 node: node h2 is cordoned" in bench.lines("postponed")
        assert any(line.startswith("h1 create default: ") and "memory" in line for line in bench.lines("postponed"))

    on_bench(sequence)


async def restart_agents(bench):
    for node in bench.cluster.nodes:
        node.crash_agent()


async def lose_host(bench):
    """The other node gives the run its result while the host is still off."""
    bench.cluster.node("h2").lose_power()
    await bench.wait_for_end()
    bench.cluster.node("h2").start()


async def cancel(bench):
    await bench.send("CancelClusterSelftest")


STEPS = ("ports", "create", "snapshot", "migration", "replication", "handover", "resize", "delete", "network")
STEPS += ("backup", "restore", "uefi")
INTERRUPTS = {interrupt.__name__: interrupt for interrupt in (restart_agents, lose_host, cancel)}
DELAYS_S = (0, 1, 2.5)
QUICK = {"backup": [("restart_agents", 2.5)], "replication": [("cancel", 1)]}


@pytest.mark.parametrize(
    ("step", "cases"),
    [case for step in STEPS for case in with_branches(step, product(INTERRUPTS, DELAYS_S), QUICK.get(step, ()))],
)
def test_interrupted_run_has_no_pass_and_leaves_nothing_behind(step, cases):
    branches = Branches(cases)

    async def sequence(bench):
        await bench.send("ArmHa")
        await bench.send("StartClusterSelftest")
        sql = "SELECT 1 FROM selftest_step WHERE step ->> 'kind' = ?"
        await bench.wait_for(lambda: bench.cluster.engine.rows(sql, step))
        interrupt, delay_s = branches.split(bench.world.directory)
        await asyncio.sleep(delay_s)
        await INTERRUPTS[interrupt](bench)
        assert (await bench.wait_for_end()).state == ("incomplete" if interrupt == "cancel" else "failed")
        await bench.require_clean()

    with branches:
        on_bench(sequence)


def test_vm_of_a_user_in_the_project_of_the_test_is_neither_deleted_nor_asked():
    async def sequence(bench):
        project = f"selftest-{(await bench.send('StartClusterSelftest'))['run'][:8]}"
        await bench.send("ChangeVm", vm="web", project=project)
        web, question = bench.cluster.vms()[0], REGISTRY.agent_requests["AskSelftestGuest"]
        with pytest.raises(Problem, match="there is no VM"):
            await REGISTRY.handlers(question)[question](bench.cluster.node("h1").context, question(id=web.id), ADMIN)
        await asyncio.sleep(2)
        await cancel(bench)
        await bench.wait_for_end()
        await bench.require_clean()

    on_bench(sequence, node_count=1)


@pytest.mark.soak
def test_log_entries_grow_no_faster_than_the_nodes():
    entries = {}

    async def sequence(bench):
        before = len(bench.cluster.engine.log)
        assert (await bench.test()).state == "passed"
        entries[len(bench.cluster.nodes)] = len(bench.cluster.engine.log) - before

    on_bench(sequence, node_count=3)
    on_bench(sequence, node_count=9)
    assert entries[9] < 3.6 * entries[3]


def test_destination_at_which_the_test_could_not_delete_its_backup_is_left_out():
    async def sequence(bench):
        settings = DestinationSettings(kind="local", path="/mnt/vault", shared=True, append_only=True)
        await bench.cluster.report("StoreDestination", name="vault", settings=settings)
        await bench.test()
        assert [line for line in bench.lines("left-out") if "vault is append-only" in line]
        assert bench.lines("failed") == []
        await bench.require_clean()

    on_bench(sequence, node_count=1)


@pytest.mark.soak
def test_shared_pools_pass_each_step_and_one_that_a_node_lacks_fails():
    async def sequence(bench):
        await incidents.add_shared_pools(bench._run)
        await asyncio.sleep(10)
        steps = [step for step in (await bench.test()).steps if step.subject in ("ceph", "nfs")]
        assert {step.state for step in steps} == {"passed"}, bench.lines("failed", "left-out")
        assert sum(step.step == "handover" for step in steps) == 4
        await bench.require_clean()
        await incidents.cut_storage(bench._run, "h2", 20)
        await bench.test()
        assert [line.partition(":")[0] for line in bench.lines("failed")] == ["h2 create nfs", "h2 create ceph"]

    on_bench(sequence)


@pytest.mark.soak
def test_pool_on_a_lun_passes_each_step_but_that_of_snapshots():
    async def sequence(bench):
        await incidents.add_lun_pool(bench._run)
        await asyncio.sleep(20)
        steps = [step for step in (await bench.test()).steps if step.subject == "lun"]
        assert {(step.step, step.state) for step in steps if step.state != "passed"} == {("snapshot", "left-out")}
        assert sum(step.step in ("handover", "resize") for step in steps) == 4
        await bench.require_clean()

    on_bench(sequence)
