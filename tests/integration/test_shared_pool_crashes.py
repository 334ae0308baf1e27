"""The agent is killed while shared pools are added and tried, and while VMs start in them. The host is fake."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from girginosvm.hypervisor.fake.shared_storage.servers import DEFAULT_BLOCK_S
from tests.integration.test_replica_crashes import killed_at
from tests.integration.test_replicas import failpoints
from tests.support.node_cluster import run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.shared_pools import KEY
from tests.support.vm_pair import Pair, host_of, migrate, power_of, run_pair, run_vm, wait_for_end

pytestmark = pytest.mark.soak


def _around(*methods: str) -> tuple[str, ...]:
    return failpoints(*(f"shared_pools.{method}" for method in methods))


ADDITION = (
    *_around("connect", "connected", "probe", "read_notes", "write_note", "disconnect"),
    *failpoints("domains.can_lock_disks"),
)
CHECK = _around("open_trial", "write_trial", "fence", "close_trial", "release", "guest_users")
START = _around("clients", "admit")
CLAIM = _around("is_locked")
ARRIVAL = failpoints("domains.lock_disks")
ONLY_READ = _around("serves_data")
SHARED_POOL_FAILPOINTS = (*ADDITION, *CHECK, *START, *CLAIM, *ARRIVAL, *ONLY_READ)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_nodes(tmp_path_factory.mktemp("nodes")) as start:
        started = start("n1").ready()
        started.upload_image("tiny", create_qcow2(started.root / "tiny.qcow2"))
        yield started


@pytest.fixture(scope="module")
def guests(node: Node) -> dict[str, str]:
    """A running VM in each of two pools, by the name of the pool."""
    add_pool(node, "ceph", ceph_monitors="127.0.0.1", ceph_pool="vms", ceph_user="gvm", key=KEY)
    add_pool(node, "nas", nfs="127.0.0.1:/vms")
    return {pool: run_vm({"n1": node}, pool=pool) for pool in ("ceph", "nas")}


def add_pool(node: Node, name: str, **settings: Any) -> None:
    answer = node.call("POST", "/v1/pools", {"name": name, **settings}, key=f"add-pool-{name}")
    assert "operation" in answer, answer
    assert wait_for_end(node, answer)["state"] == "done"


def clients_of(node: Node, vm: str) -> list[str]:
    """Each start of a guest makes a client with a new address."""
    clients = FakeSharedPools(host_of(node)).servers().clients
    return [address for address, client in clients.items() if client.owner == vm and not client.has_ended]


def assert_runs_once(node: Node, vm: str) -> None:
    assert (power_of(node, vm), len(clients_of(node, vm))) == ("running", 1)
    (disk,) = node.call("GET", f"/v1/vms/{vm}")["disks"]
    assert [path for path in host_of(node).storage.section("volumes") if vm in path] == [disk["path"]]
    FakeSharedPools(host_of(node)).write(vm, disk["path"], "neither fenced nor locked out")


def left_by_trials(node: Node) -> set[str]:
    """Ceph itself blocks the dead owner of a lock for an hour, which does not count."""
    host = host_of(node)
    servers = FakeSharedPools(host).servers()
    found = {
        "disk": any("/trial-" in path for path in host.storage.section("volumes")),
        "note": any(notes.keys() - {"cluster"} for notes in host.storage.section("notes").values()),
        "fence": any(end_s > servers.now_s + DEFAULT_BLOCK_S for end_s in servers.blocked_until_s.values()),
        "client": any("/trial-" in client.disk for client in servers.clients.values()),
        "connection": any("_" in path for path in host.section("shared_pools")),
    }
    return {kind for kind, is_left in found.items() if is_left}


@pytest.mark.parametrize("point", ADDITION)
def test_pool_is_added_after_a_kill_and_its_removal_leaves_nothing(node: Node, point: str) -> None:
    name = f"added{ADDITION.index(point)}"
    with killed_at(node, point):
        add_pool(node, name, nfs="127.0.0.1:/added")
    assert node.call("GET", f"/v1/pools/{name}")["reached_by"] == ["n1"]
    assert list(host_of(node).storage.section("notes")["/added"]) == ["cluster"]
    node.call_ok("DELETE", f"/v1/pools/{name}")
    node.wait_until(
        lambda: not any(name in path for path in host_of(node).section("shared_pools")), "the end of the connections"
    )
    assert not host_of(node).storage.section("notes")["/added"]


@pytest.mark.usefixtures("guests")
@pytest.mark.parametrize("point", START)
def test_vm_runs_once_after_a_kill(node: Node, point: str) -> None:
    with killed_at(node, point):
        vm = run_vm({"n1": node}, pool="ceph")
    assert_runs_once(node, vm)


@pytest.mark.parametrize("point", CHECK)
def test_fence_is_proved_after_a_kill_and_the_guest_runs_on(node: Node, guests: dict[str, str], point: str) -> None:
    before = clients_of(node, guests["ceph"])
    with killed_at(node, point):
        answer = node.call("POST", "/v1/pools/ceph/check", {})
        assert answer.get("fence") == "proved", answer
    assert clients_of(node, guests["ceph"]) == before
    assert_runs_once(node, guests["ceph"])


@pytest.mark.parametrize("point", CLAIM)
def test_pool_is_claimed_after_a_kill_and_the_guest_runs_on(node: Node, guests: dict[str, str], point: str) -> None:
    before, stopped = clients_of(node, guests["nas"]), run_vm({"n1": node}, pool="nas")
    wait_for_end(node, node.call("POST", f"/v1/vms/{stopped}/stop", {"force": True}))  # only such disks are tested
    with killed_at(node, point):
        node.call_ok("POST", "/v1/pools/nas/claim", {})
    assert clients_of(node, guests["nas"]) == before
    assert_runs_once(node, guests["nas"])


def test_nothing_stays_of_interrupted_trials(node: Node, guests: dict[str, str]) -> None:
    """The clean-up takes two surveys, so this waits once, also for what the cases above have left."""
    for pool, method in (("nas", "write_trial"), ("ceph", "fence")):
        with killed_at(node, f"agent/shared_pools.{method}:after"):
            node.call("POST", f"/v1/pools/{pool}/check", {})
    assert left_by_trials(node) >= {"disk", "fence"}
    node.wait_until(lambda: not left_by_trials(node), "the clean-up")
    for vm in guests.values():
        assert_runs_once(node, vm)


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("pair")) as nodes:
        add_pool(nodes["n1"], "common", nfs="127.0.0.1:/common")
        nodes["n1"].wait_for("/v1/pools/common", lambda pool: len(pool["reached_by"]) == 2)
        yield nodes


@pytest.mark.parametrize("point", ARRIVAL)
def test_guest_that_has_migrated_on_nfs_continues_after_a_kill(pair: Pair, point: str) -> None:
    source, target = pair.values()
    vm = run_vm(pair, pool="common")
    with killed_at(target, point):
        assert wait_for_end(source, migrate(source, vm))["state"] == "done"
    target.wait_until(lambda: power_of(target, vm) == "running", "the guest to continue")
    source.wait_until(lambda: len(clients_of(source, vm)) == 1, "the end of the old guest")
    assert_runs_once(target, vm)
