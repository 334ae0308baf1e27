"""VMs on three nodes with one log: each node runs its own, and images are copied between nodes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from girginosvm.features.cluster.node.commands import BeginMaintenance
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.image.queries import ShowImage
from girginosvm.features.storage.pool.queries import ListDisks, ListPools
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from tests.support.feature_engine import NODE, Engine
from tests.support.three_nodes import QCOW2, ThreeNodes


@pytest.fixture
async def cluster(engine: Engine, tmp_path: Path) -> AsyncIterator[ThreeNodes]:
    async with ThreeNodes(engine, tmp_path).run_reconcilers() as one:
        yield one


async def test_each_node_runs_only_its_own_vms(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    made = {name: cluster.create(name, image) for name in ("a", "b", "c", "d", "e", "f")}
    for name, answer in made.items():
        await cluster.wait_for(lambda vm=answer["vm"]: cluster.state(vm) == "running", f"{name} to run")
    for node, harness in cluster.harnesses.items():
        mine = {answer["vm"] for answer in made.values() if answer["node"] == node}
        assert len(mine) == 2
        assert {domain.id for domain in await harness.host.domains.observe()} == mine
        assert len(await harness.host.filter.observe()) == 2
    leases = [row["text"] for row in cluster.engine.rows("SELECT text FROM lease ORDER BY address")]
    assert leases == [f"192.168.196.{n}" for n in range(2, 8)]  # one pool of addresses for the whole cluster
    events = cluster.engine.rows("SELECT subject_id, node FROM event WHERE kind = 'vm.running'")
    assert {row["subject_id"]: row["node"] for row in events} == {one["vm"]: one["node"] for one in made.values()}


async def test_vm_waits_for_its_image_and_names_the_source(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    cluster.peers.may_continue.clear()
    vm = cluster.create("web", image, node="n2")["vm"]
    await cluster.wait_for(lambda: cluster.step(vm) == "copying image tiny from h1", "the wait to be said")
    progress = cluster.harnesses["n2"].context.progress
    await cluster.wait_for(lambda: progress.get(vm) == 25, "the copy to go on")
    assert [(one.node, one.state) for one in ShowImage(image=image).fetch(cluster.engine.reader).copies] == [
        ("h1", "ready"),
        ("n2", "wanted"),
    ]
    cluster.peers.may_continue.set()
    await cluster.wait_for(lambda: cluster.state(vm) == "running", "web to run")
    assert cluster.image_file("n2", image).read_bytes() == QCOW2
    assert not cluster.image_file("n3", image).exists()
    assert progress == {}
    assert "image tiny was copied to n2" in cluster.engine.event_texts("image.copied")


async def test_interrupted_copy_continues_from_the_next_node(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    cluster.create("first", image, node="n2")
    await cluster.wait_for(lambda: cluster.image_file("n2", image).exists(), "the second copy")
    await cluster.wait_for(
        lambda: cluster.row("SELECT 1 FROM image_copy WHERE node = 'n2' AND state = 'ready'"), "its row"
    )
    cluster.peers.requests.clear()
    cluster.peers.break_after_bytes = [100_000]
    cluster.create("second", image, node="n3")
    await cluster.wait_for(lambda: cluster.image_file("n3", image).exists(), "the third copy")
    assert cluster.peers.requests == [(NODE, 0), ("n2", 100_000)]
    assert cluster.image_file("n3", image).read_bytes() == QCOW2


async def test_damaged_copy_is_never_used_and_reported_once(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    cluster.peers.damage = lambda data: data[:-1] + b"x"
    vm = cluster.create("web", image, node="n2")["vm"]
    said = "cannot copy image tiny: the file from another node has the wrong checksum or size; retrying"
    await cluster.wait_for(lambda: cluster.step(vm) == said, "the problem to be said")
    assert list(cluster.image_file("n2", image).parent.glob("*")) == []
    cluster.peers.damage = lambda data: data
    await cluster.wait_for(lambda: cluster.state(vm) == "running", "the next try")
    assert len(cluster.engine.rows("SELECT 1 FROM event WHERE kind = 'image.problem'")) == 1


async def test_endless_copy_is_aborted(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    cluster.peers.damage = lambda data: data + bytes(1 << 20)
    vm = cluster.create("web", image, node="n2")["vm"]
    said = f"cannot copy image tiny: received more than the expected {len(QCOW2):,} bytes; retrying"
    await cluster.wait_for(lambda: cluster.step(vm) == said, "the problem to be said")
    assert not cluster.image_file("n2", image).exists()


async def test_copy_waits_for_unreachable_source(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    cluster.peers.unreachable = {NODE}
    vm = cluster.create("web", image, node="n3")["vm"]
    said = "cannot copy image tiny: n1 is not reached: No route to host; retrying"
    await cluster.wait_for(lambda: cluster.step(vm) == said, "the problem to be said")
    assert not cluster.image_file("n3", image).exists()
    cluster.peers.unreachable = set()
    await cluster.wait_for(lambda: cluster.state(vm) == "running", "web to run")
    assert cluster.image_file("n3", image).read_bytes() == QCOW2
    assert cluster.row("SELECT 1 FROM image_copy WHERE problem <> ''") is None


async def test_deleted_image_is_removed_from_every_node(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    vms = [cluster.create(node, image, node=node, full_copy=True)["vm"] for node in cluster.harnesses]
    for vm in vms:
        await cluster.wait_for(lambda vm=vm: cluster.state(vm) == "running", "the machines to run")
    cluster.run(RemoveImage(image=image))
    await cluster.wait_for(lambda: cluster.row("SELECT 1 FROM image_gone") is None, "the files to go")
    assert [cluster.image_file(node, image).exists() for node in cluster.harnesses] == [False] * 3
    assert cluster.row("SELECT 1 FROM image_copy") is None


async def test_retained_disk_and_pools_are_shown_by_node(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    vm = cluster.create("web", image, node="n2")["vm"]
    await cluster.wait_for(lambda: cluster.state(vm) == "running", "web to run")
    cluster.run(DestroyVm(vm=vm, force=True))
    await cluster.wait_for(lambda: cluster.row("SELECT 1 FROM disk_kept"), "web to go")
    (disk,) = ListDisks().fetch(cluster.engine.reader).items
    assert disk.node == "n2"
    (pool,) = ListPools().fetch(cluster.engine.reader).items
    assert [(one.node, one.booked_bytes) for one in pool.nodes] == [("h1", 0), ("n2", 1 << 30), ("n3", 0)]


async def test_node_in_maintenance_keeps_managing_its_vms(cluster: ThreeNodes) -> None:
    image = cluster.upload()
    vm = cluster.create("here", image, node="n2")["vm"]
    await cluster.wait_for(lambda: cluster.state(vm) == "running", "it to run")
    cluster.run(BeginMaintenance(node="n2"))
    assert {cluster.create(f"m{n}", image)["node"] for n in range(4)} == {NODE, "n3"}
    cluster.run(StopVm(vm=vm, force=True), node="n3")  # another node may get the request
    await cluster.wait_for(lambda: cluster.state(vm) == "stopped", "it to stop")
