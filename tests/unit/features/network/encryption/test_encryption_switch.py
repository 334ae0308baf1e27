"""Switching the encryption between nodes, with real commands and reconcilers on fake hosts."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import HostError, Problem
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.replication_network_checks import check_encryption
from girginosvm.features.network.encryption.commands import DisableEncryption, EnableEncryption, ReportEncryption
from girginosvm.features.network.encryption.desired_tunnels import load_desired
from girginosvm.features.network.encryption.handlers import HANDLERS
from girginosvm.features.network.encryption.reconciler import TEST_LIMIT_MS, EncryptionReconciler
from girginosvm.features.network.encryption.records import load_setting, participants
from girginosvm.features.network.encryption.requests import ShowEncryption
from girginosvm.features.network.encryption.switch import PHASE_LIMIT_MS
from girginosvm.features.network.encryption.this_host import host_encryption
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.replication.replica.reconciler import ReplicaReconciler
from girginosvm.features.replication.replication_network.commands import ReportReplicationAddress
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.hypervisor import process
from girginosvm.hypervisor.encryption import devices
from girginosvm.hypervisor.encryption.driver import WireGuardEncryption
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.member_records import FIRST, SECOND, THIRD, add_member
from tests.support.replica_records import create_members, replicate, report_copy, run_vm


class Cluster:
    def __init__(self, engine, root):
        self.engine = engine
        self.nodes = {
            node.id: ReconcilerHarness(engine, root / node.name, node=node.id) for node in participants(engine.reader)
        }

    async def settle(self, without=""):
        for _ in range(4):
            for node in sorted(self.nodes.keys() - {without}):
                await run_round(EncryptionReconciler(self.nodes[node].context))

    async def switch(self, command, *, wait_ms=0, without=""):
        """Returns the state of the operation, and its problem."""
        operation = self.engine.run(command)["operation"]
        await self.settle(without)
        if wait_ms:
            self.engine.now_ms += wait_ms
            self.engine.ahead_ms += wait_ms
            await self.settle(without)
        return tuple(self.engine.rows("SELECT state, problem FROM operation WHERE id = ?", operation)[0].values())

    def set_host(self, node, **values):
        with self.nodes[node].host.state.edit("encryption") as section:
            section.update(values)

    def dropping(self):
        return {
            node for node, each in self.nodes.items() if each.host.state.section("encryption").get("drops_clear_text")
        }

    def peers(self, node):
        tunnels = load_desired(self.engine.reader, node).spec.tunnels
        return {tunnel.network: {peer.node: peer.addresses for peer in tunnel.peers} for tunnel in tunnels}

    async def status(self, node):
        return await host_encryption(self.nodes[node].context).status()

    def boot(self, node):
        self.set_host(node, spec=None, drops_clear_text=False)
        self.nodes[node].context.feature_state.clear()
        return self.nodes[node]

    def lose(self, node):
        self.engine.run(ReportReachability(node=node, away=True), node=FIRST)


@pytest.fixture
def cluster(tmp_path):
    engine = Engine()
    create_members(engine)
    yield Cluster(engine, tmp_path)
    engine.close()


@pytest.fixture
async def encrypted(cluster):
    assert await cluster.switch(EnableEncryption()) == ("done", "")
    return cluster


async def test_off_deletes_the_keys_and_on_makes_new_ones(encrypted, tmp_path):
    before = await encrypted.status(FIRST)
    assert (before.state, before.unfragmented_mtu, encrypted.dropping()) == ("encrypted", 1390, set(encrypted.nodes))
    assert await encrypted.switch(EnableEncryption()) == ("done", "")
    assert await encrypted.status(FIRST) == before
    assert await encrypted.switch(DisableEncryption()) == ("done", "")
    assert (encrypted.dropping(), list(tmp_path.glob("*/wireguard"))) == (set(), [])
    await encrypted.switch(EnableEncryption())
    assert (await encrypted.status(FIRST)).public_key not in ("", before.public_key)


@pytest.mark.parametrize(
    ("fault", "says"),
    [
        ({"problem": "the kernel has no WireGuard"}, "node second: the kernel has no WireGuard"),
        ({"blocked": ["cluster"]}, "open UDP port 7789"),
        ({"drops_fragments": True}, "an MTU of 1564"),
    ],
)
async def test_failed_test_leaves_encryption_off(cluster, fault, says):
    cluster.engine.run(CreateVpc(name="shop", cidr="10.0.0.0/24"))
    cluster.set_host(SECOND, **fault)
    state, problem = await cluster.switch(EnableEncryption(), wait_ms=TEST_LIMIT_MS)
    assert (state, says in problem, cluster.dropping()) == ("failed", True, set()), problem
    assert load_setting(cluster.engine.reader).phase == "off"


async def test_vpc_with_a_smaller_mtu_needs_no_fragments(cluster):
    cluster.engine.run(CreateVpc(name="shop", cidr="10.0.0.0/24", mtu=1390))
    cluster.set_host(SECOND, drops_fragments=True)
    assert await cluster.switch(EnableEncryption()) == ("done", "")


async def test_new_vpc_needs_no_change_of_the_tunnels(encrypted):
    encrypted.engine.run(CreateVpc(name="shop", cidr="10.0.0.0/24"))
    status = await encrypted.status(FIRST)
    assert (status.state, status.problem) == ("encrypted", "")


def test_real_driver_names_missing_tools_and_fips_mode(tmp_path, monkeypatch):
    monkeypatch.setitem(process._ENVIRONMENT, "PATH", str(tmp_path))
    monkeypatch.setattr(devices, "_FIPS_MODE", tmp_path / "fips_enabled")
    driver = WireGuardEncryption(tmp_path / "keys")
    assert "wireguard-tools" in driver.missing_requirement()
    (tmp_path / "wg").touch(mode=0o755)
    assert driver.missing_requirement() == ""
    (tmp_path / "fips_enabled").write_text("1\n")
    assert "FIPS mode" in driver.missing_requirement()


async def test_switch_names_the_node_that_does_not_follow(encrypted):
    state, problem = await encrypted.switch(DisableEncryption(), wait_ms=PHASE_LIMIT_MS, without=THIRD)
    assert (state, problem.endswith("in time: third"), encrypted.dropping()) == ("failed", True, {THIRD})
    assert (await encrypted.status(THIRD)).problem == "the host still drops clear text"


async def test_unreachable_node_prevents_on_but_not_off(encrypted):
    encrypted.lose(THIRD)
    assert await encrypted.switch(DisableEncryption(), without=THIRD) == ("done", "")
    with pytest.raises(Problem, match="cannot be tested: third"):
        encrypted.engine.run(EnableEncryption())


@pytest.mark.parametrize("reason", ["depends on the copy", "is migrating"])
async def test_vm_that_needs_its_connection_prevents_a_switch(encrypted, reason):
    engine = encrypted.engine
    replicate(engine, vm := run_vm(engine, "web"))
    if reason == "is migrating":
        engine.run(MigrateVm(vm=vm, target=SECOND))
    else:
        report_copy(engine, vm, FIRST, disk="missing")
    with pytest.raises(Problem, match=reason):
        engine.run(DisableEncryption())
    assert await encrypted.switch(DisableEncryption(force=True)) == ("done", "")
    with pytest.raises(Problem, match=reason):
        engine.run(EnableEncryption())


async def test_replicated_vm_on_an_unreachable_node_prevents_off(encrypted):
    replicate(encrypted.engine, run_vm(encrypted.engine, "web", node=THIRD))
    encrypted.lose(THIRD)
    with pytest.raises(Problem, match="VM web is unreachable"):
        encrypted.engine.run(DisableEncryption())


async def test_faulty_tunnel_fails_doctor_and_never_ends_encryption(encrypted):
    (check,) = check_encryption(Facts(encryption=await encrypted.status(FIRST)))
    assert (check.state, check.code) == ("ok", "encryption.ok")
    encrypted.set_host(SECOND, blocked=["cluster"])
    assert (await encrypted.switch(EnableEncryption(), wait_ms=TEST_LIMIT_MS))[0] == "failed"
    (check,) = check_encryption(Facts(encryption=await encrypted.status(FIRST)))
    assert (check.state, "from second" in check.says, encrypted.dropping()) == ("fail", True, set(encrypted.nodes))
    encrypted.lose(SECOND)  # that has an alert of its own
    assert (await encrypted.status(FIRST)).state == "encrypted"


async def test_node_that_does_not_answer_is_unknown(encrypted):
    status = await HANDLERS[ShowEncryption](encrypted.nodes[FIRST].context, ShowEncryption(), None)
    assert (status.setting, status.state) == ("on", "unknown")
    assert [item.node for item in status.items if item.state != "unknown"] == ["first"]


async def test_removed_node_is_no_peer_and_still_drops_clear_text(encrypted):
    encrypted.engine.run(RemoveMember(member=THIRD))
    await encrypted.settle()
    assert THIRD not in encrypted.peers(FIRST)["cluster"]
    assert (encrypted.peers(THIRD), THIRD in encrypted.dropping()) == ({}, True)


async def test_tunnels_follow_new_addresses_and_a_damaged_key(encrypted, tmp_path):
    add_member(encrypted.engine, SECOND, "second", "192.0.2.77")
    for node, address in ((FIRST, "10.20.0.1"), (SECOND, "10.20.0.2"), (THIRD, "192.0.2.3")):
        encrypted.engine.run(ReportReplicationAddress(node=node, address=address), node=node)
    next(tmp_path.glob("first/wireguard/*.cluster.key")).write_text("damaged")
    await encrypted.settle()
    assert encrypted.peers(FIRST)["replication"] == {SECOND: ("10.20.0.2",)}
    assert encrypted.peers(THIRD)["cluster"][SECOND] == ("192.0.2.77", "10.20.0.2")
    assert {(await encrypted.status(node)).state for node in encrypted.nodes} == {"encrypted"}


async def test_node_cannot_take_the_key_of_another(encrypted):
    key, generation = (await encrypted.status(FIRST)).public_key, load_setting(encrypted.engine.reader).generation
    with pytest.raises(Problem, match="first has the same key"):
        encrypted.engine.run(ReportEncryption(node=SECOND, generation=generation, cluster_key=key), node=SECOND)


async def test_vxlan_waits_for_the_filter_after_a_boot(encrypted):
    node = encrypted.boot(FIRST)
    node.host.state.fail("encryption.apply", "program-failed", "nft has failed")
    node.host.state.fail("routing.apply", "netlink", "VXLAN begins")
    for error, is_dropping in (("nft has failed", False), ("VXLAN begins", True)):
        with pytest.raises(HostError, match=error):
            await run_round(NetworkReconciler(node.context))
        assert (FIRST in encrypted.dropping()) == is_dropping


async def test_drbd_waits_for_the_filter_after_a_boot(encrypted):
    encrypted.engine.run(CreateReplicas(vm=run_vm(encrypted.engine, "web"), target=SECOND, secret="secret"))
    node = encrypted.boot(SECOND)
    node.host.state.delay("replicas.ensure", 60_000)
    async with node.run_reconcilers(ReplicaReconciler(node.context)):
        await node.wait_for(lambda: node.host.state.waiting, "the start of DRBD")
        assert SECOND in encrypted.dropping()
