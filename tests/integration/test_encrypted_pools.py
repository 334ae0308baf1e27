"""The keys of encrypted pools through kills, boots, joins, restores and new installations. The hosts are fake."""

from __future__ import annotations

import asyncio
import json
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.storage.pool_disks import DiskOrder
from girginosvm.daemon.secrets import load_keyring
from girginosvm.hypervisor.packages.fake_boot import lose_power
from girginosvm.hypervisor.pool_disks.fake import FakePoolDisks
from tests.integration.test_center_backup import add_destination, run_cli
from tests.integration.test_center_restore import pki_file, rows
from tests.integration.test_replica_crashes import killed_at
from tests.integration.test_replicas import failpoints, wait_until_in_sync
from tests.support.center_archives import back_up, recovery_key, restore
from tests.support.node_cluster import StartNode, join, run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import disks_of, host_of, request_until_accepted, run_pair, run_vm, wait_for_end

_REPAIR_FAILPOINTS = failpoints("pool_disks.unlock", "pool_disks.enrol", "pool-key.rename")
_KEY_FAILPOINTS = failpoints("pool_disks.add_cluster_key")
POOL_KEY_FAILPOINTS = (*_REPAIR_FAILPOINTS, *_KEY_FAILPOINTS)


@pytest.fixture
def start_node(tmp_path: Path) -> Iterator[StartNode]:
    with run_nodes(tmp_path) as start:
        yield start


def done(node: Node, path: str, /, **options: Any) -> Any:
    answer = request_until_accepted(node, path, **options)
    operation = wait_for_end(node, answer)
    assert operation["state"] == "done", operation
    return answer


def create_pool(node: Node, name: str) -> None:
    done(node, "/v1/pools", name="safe", disks=[f"{name}:sdb"], encrypt=True)


def create_pool_with_vm(node: Node, name: str, directory: Path) -> None:
    create_pool(node, name)
    node.upload_image("tiny", create_qcow2(directory / "tiny.qcow2"))
    done(node, "/v1/vms", name="web", image="tiny", pool="safe", memory_mb=64, node=name)


def wait_for_state(node: Node, name: str, encryption: str, problem_code: str = "") -> None:
    wanted = {"node": name, "encryption": encryption, "problem_code": problem_code}.items()
    node.wait_for("/v1/pools/safe", lambda pool: any(wanted <= each.items() for each in pool.get("nodes", ())))


def boot_without_key(node: Node) -> None:
    FakePoolDisks(host_of(node)).keys.delete("safe")
    lose_power(host_of(node))
    node.kill("agent")


def install_again(start_node: StartNode, old: Node, name: str) -> Node:
    """Return a new node whose host has the data disks of the old one, and nothing else of it."""
    old.stop()
    FakePoolDisks(host_of(old)).luks.install_again()
    new = start_node(name).ready()
    for section in ("pool_disks", "luks", "installation", "volume_groups", "unmounted", "volumes"):
        with host_of(new).edit(section) as values:
            values.update(host_of(old).section(section))
    return new


def test_boot_without_a_quorum_unlocks_the_pool(start_node: StartNode, tmp_path: Path) -> None:
    first, others = start_node("n1").ready(), [start_node(name) for name in ("n2", "n3")]
    for number, other in enumerate(others, 2):
        join(other.ready(), first, f"n{number}")
    first.wait_for("/v1/membership", lambda status: status["voters"] == 3)
    create_pool(first, "n1")
    for node in (*others, first):
        node.stop()
    lose_power(host_of(first))
    assert "/dev/gvm-safe" in host_of(first).section("unmounted")
    first = start_node("n1", again=True)
    first.wait_until(lambda: not host_of(first).section("unmounted"), "the unlocked pool")
    assert not first.call("GET", "/v1/membership")["leader"]


def test_locked_pool_names_its_command_and_no_output_has_a_key(start_node: StartNode, tmp_path: Path) -> None:
    node, command = start_node("n1").ready(), "girginosvm storage pool unlock safe --node n1"
    create_pool_with_vm(node, "n1", tmp_path)
    keyring = load_keyring(node.root / "var/lib/girginosvm/pki/cluster.key", None)
    keys = [keyring.decrypt(rows(node, "SELECT sealed_key FROM pool_key")[0]["sealed_key"])]
    keys.append(host_of(node).section("pool_keys")["safe"]["key"])
    boot_without_key(node)
    wait_for_state(node, "n1", "missing", "pool-locked")
    node.wait_for("/v1/vms/web", lambda vm: command in str(vm["problem"]))
    doctor = run_cli(node, "doctor").stdout
    assert command in doctor
    assert run_cli(node, *command.split()[1:]).returncode == 0
    node.wait_for("/v1/vms/web", lambda vm: vm["state"] == "running")

    keys.append(host_of(node).section("pool_keys")["safe"]["key"])
    assert run_cli(node, "doctor", "bundle", str(tmp_path / "bundle.tar.gz")).returncode == 0
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        seen = [bundle.extractfile(member).read() for member in bundle if member.isfile()]
    seen += [file.read_bytes() for file in node.root.rglob("*") if file.is_file() and "fake-host" not in file.name]
    seen += [doctor.encode(), *(node.get_bytes(f"/v1/{path}")[1] for path in ("events", "operations", "pools/safe"))]
    assert [len(key) for key in set(keys)] == [64] * 3
    assert not [key for key in keys if any(key.encode() in content for content in seen)]


def test_host_that_joins_with_a_locked_pool_brings_its_key(start_node: StartNode, tmp_path: Path) -> None:
    center, host = start_node("n1").ready(), start_node("n2").ready()
    create_pool(center, "n1")
    create_pool(host, "n2")
    boot_without_key(host)
    wait_for_state(host, "n2", "missing", "pool-locked")
    join(host, center, "n2")
    wait_for_state(center, "n2", "missing", "pool-locked")
    done(center, "/v1/pools/safe/unlock", node="n2")
    wait_for_state(center, "n2", "file")
    assert center.call("GET", "/v1/pools/safe")["encrypted"]


def test_new_installation_gets_its_pool_back_after_the_cluster_key_was_replaced(start_node: StartNode) -> None:
    """Fails if the new node does not report the pool as locked, or cannot unlock it."""
    center, nodes = start_node("n1").ready(), {name: start_node(name) for name in ("n2", "n3")}
    for name, node in nodes.items():
        join(node.ready(), center, name)
    center.wait_for("/v1/membership", lambda status: status["voters"] == 3)
    create_pool(center, "n3")
    new = install_again(start_node, nodes["n3"], "n4")
    center.wait_until(lambda: "name" in center.call("DELETE", "/v1/membership/members/n3", {"lost": True}), "removal")
    center.wait_until(lambda: len(pki_file(center, "cluster.key")) == 2, "a new cluster key")
    join(new, center, "n4")
    wait_for_state(center, "n4", "missing", "pool-locked")
    done(center, "/v1/pools/safe/unlock", node="n4")
    wait_for_state(center, "n4", "file")


def test_backup_of_the_center_opens_the_pool_of_a_single_node_that_was_installed_again(
    start_node: StartNode, tmp_path: Path
) -> None:
    old = start_node("n1").ready()
    create_pool_with_vm(old, "n1", tmp_path)
    key, archive = recovery_key(old), shutil.copy(back_up(old), tmp_path)
    volumes, new = host_of(old).section("volumes"), install_again(start_node, old, "new")
    restore(new, Path(archive), key=key)
    wait_for_state(new, "new", "missing", "pool-locked")
    done(new, "/v1/pools/safe/unlock", node="new")
    wait_for_state(new, "new", "file")
    assert host_of(new).section("volumes") == volumes != {}


def test_restore_into_a_plain_pool_says_so(start_node: StartNode, tmp_path: Path) -> None:
    node = start_node("n1").ready()
    create_pool_with_vm(node, "n1", tmp_path)
    add_destination(node, tmp_path / "nas")
    done(node, "/v1/vms/web/backups", destination="nas")
    path = f"/v1/vm-backups/{node.call('GET', '/v1/vm-backups')['items'][0]['id']}/restore"
    remarks = [str(done(node, path, name=pool, pool=pool).get("remarks")) for pool in ("safe", "default")]
    assert ["is restored in clear text" in each for each in remarks] == [False, True]


def test_copy_on_a_node_with_plain_disks_warns_and_a_locked_copy_returns(tmp_path: Path) -> None:
    with run_pair(tmp_path) as pair:
        first, second = pair.values()
        asyncio.run(FakePoolDisks(host_of(second)).build(DiskOrder("safe", ("FAKE0002",), "before its join"), {}))
        create_pool(first, "n1")
        vm = run_vm(pair, pool="safe")
        (warning,) = done(first, f"/v1/vms/{vm}/replicas")["warnings"]
        assert warning.endswith("in clear text: a standby copy in storage pool safe on n2")
        wait_until_in_sync(first, vm)
        volumes = disks_of(first, vm)
        boot_without_key(first)
        wait_for_state(first, "n1", "missing", "pool-locked")
        done(first, "/v1/pools/safe/unlock", node="n1")
        wait_until_in_sync(first, vm)
        first.wait_for(f"/v1/vms/{vm}", lambda found: found["state"] == "running")
        assert disks_of(first, vm) == volumes


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_nodes(tmp_path_factory.mktemp("nodes")) as start:
        create_pool(started := start("n1").ready(), "n1")
        yield started


def test_reboot_is_refused_until_the_host_has_a_key_again(node: Node) -> None:
    FakePoolDisks(host_of(node)).keys.delete("safe")
    node.kill("agent")  # or it would notice that only after a minute
    wait_for_state(node, "n1", "missing")
    refused = run_cli(node, "node", "reboot", "n1")
    assert refused.returncode == 10, refused
    assert "girginosvm storage pool unlock safe --node n1" in " ".join(refused.stderr.split())
    done(node, "/v1/pools/safe/unlock", node="n1")
    assert json.loads(run_cli(node, "node", "reboot", "n1", "--dry-run", "--json").stdout)["refusal"] is None


@pytest.mark.parametrize("point", _REPAIR_FAILPOINTS)
def test_pool_is_unlocked_although_the_agent_is_killed(node: Node, point: str) -> None:
    """Fails if the operation does not succeed, or the host has no key afterwards."""
    boot_without_key(node)
    wait_for_state(node, "n1", "missing", "pool-locked")
    with killed_at(node, point):
        done(node, "/v1/pools/safe/unlock", node="n1")
    wait_for_state(node, "n1", "file")


@pytest.mark.parametrize("point", _KEY_FAILPOINTS)
def test_disks_get_the_key_of_the_cluster_although_the_agent_is_killed(node: Node, point: str) -> None:
    """Fails if the second slot does not get the key of this cluster."""
    slots = host_of(node).section("luks")["FAKE0002"]["slots"]
    FakePoolDisks(host_of(node)).luks.change("FAKE0002", slots=[slots[0], "of a former cluster"])
    kills = len(node.killed)
    with killed_at(node, point):
        node.kill("agent")
    node.wait_until(lambda: len(node.killed) == kills + 2, f"the kill at {point}")
    node.wait_until(lambda: host_of(node).section("luks")["FAKE0002"]["slots"] == slots, "the key of the cluster")
