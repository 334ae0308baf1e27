"""The choice of empty disks, and the work of nodes on them, with a real database and a fake host."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.storage.pool_disks import HostDisk
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.pool.acceptance import AcceptPool
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.storage.pool_disks import choice, handlers, reconciler
from girginosvm.features.storage.pool_disks.commands import StoreDiskRelease, StorePoolDisks
from girginosvm.features.storage.pool_disks.requests import ListNodeDisks, PreviewPoolDisks
from girginosvm.hypervisor.fake.pools import FakePlaces
from girginosvm.hypervisor.pool_disks.fake import FakePoolDisks
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.member_records import SECOND, add_member
from tests.support.node_records import create_cluster


class DiskNode(ReconcilerHarness):
    @property
    def disks(self) -> FakePoolDisks:
        return FakePoolDisks(self.host.state)

    async def create(self, *disks: str, name: str = "vms") -> Any:
        return self.run(await handlers.add_pool_on_disks(self.context, AddPool(name=name, disks=disks), ADMIN))

    async def finish(self, answer: Any) -> str:
        """Work with new reconcilers, as after a restart. Returns the problem of the operation, or its state."""
        await run_round(reconciler.PoolDisksReconciler(self.context))
        await run_round(StorageReconciler(self.context))
        row = self.row("SELECT * FROM operation WHERE id = ?", answer["operation"])
        return row["problem"] or row["state"]

    async def states(self) -> list[str]:
        return [disk.state for disk in (await handlers.list_disks(self.context, ListNodeDisks(), ADMIN)).items]

    def problem(self, made: Any) -> str:
        return self.row("SELECT problem_code FROM pool_found WHERE pool = ?", made["pool"])["problem_code"]


@pytest.fixture
def node(engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DiskNode:
    monkeypatch.setattr(reconciler, "_REPORT_TIMEOUT_S", 0)
    create_cluster(engine)
    return DiskNode(engine, tmp_path)


async def test_disk_in_any_spelling_is_taken_once_although_it_is_renamed(node: DiskNode) -> None:
    made = await node.create("sdb", f"{NODE}:/dev/SDB", "fake0002")
    node.disks.change("FAKE0002", name="sdc")
    node.disks.change("FAKE0003", name="sdb")
    assert (await node.finish(made), node.problem(made)) == ("done", "")
    assert await node.states() == ["unusable", "empty", "pool"]


@pytest.mark.parametrize(
    ("name", "disks", "words"),
    [
        ("vms", "sdb,sda", "sda cannot be used: it has partitions"),
        ("vms", "sda1", "no whole disk"),
        ("vms", "h9:sdb", "does not exist"),
        ("vms", "sdb,", "NODE:DISK"),
        ("vms", "sdb,sdc", "same sector size"),
        ("default", "sdb", "already exists"),
        ("x" * 21, "sdb", "at most 20"),
    ],
)
async def test_request_and_its_preview_are_refused_alike(node: DiskNode, name: str, disks: str, words: str) -> None:
    node.disks.change("FAKE0003", sector_bytes=4096)
    with pytest.raises(Problem, match=words):
        await node.create(*disks.split(","), name=name)
    with pytest.raises(Problem, match=words):
        await handlers.preview_disks(node.context, PreviewPoolDisks(name=name, disks=disks), ADMIN)


def test_one_disk_of_a_san_cannot_serve_two_nodes() -> None:
    choice.require_separate({node: [HostDisk(id="drive-scsi1", name="sdb", size_bytes=1)] for node in "ab"})
    with pytest.raises(Problem, match="the same disk"):
        choice.require_separate({node: [HostDisk(id="naa.1", name="sdb", size_bytes=1)] for node in "ab"})


async def test_disk_that_was_filled_meanwhile_fails_the_work_for_good(node: DiskNode) -> None:
    made = await node.create("sdb", "sdc")
    node.disks.change("FAKE0003", reason=phrase("it has data: {kinds}", kinds="xfs"))
    assert "sdc cannot be used: it has data: xfs" in await node.finish(made)
    node.disks.change("FAKE0003", reason=None)
    await node.finish(made)
    assert await node.states() == ["unusable", "empty", "empty"]


async def test_removal_of_the_pool_withdraws_work_that_has_not_begun(node: DiskNode) -> None:
    made = await node.create("sdb")
    node.run(RemovePool(pool=made["pool"]))
    assert await node.finish(made) == "the storage pool was removed"
    assert await node.states() == ["unusable", "empty", "empty"]


async def test_name_and_disks_of_a_removed_pool_are_free_after_the_release(node: DiskNode) -> None:
    await node.finish(made := await node.create("sdb"))
    node.run(RemovePool(pool=made["pool"]))
    assert await node.states() == ["unusable", "leftover", "empty"]
    with pytest.raises(Problem, match="still has disks"):
        await node.create("sdc")
    assert await node.finish(node.run(StoreDiskRelease(name="vms", nodes=(NODE,)))) == "done"
    assert (await node.finish(again := await node.create("sdb")), node.problem(again)) == ("done", "")


async def test_waiting_release_spares_a_volume_group_that_is_a_pool_again(node: DiskNode) -> None:
    await node.finish(made := await node.create("sdb"))
    node.run(RemovePool(pool=made["pool"]))
    release = node.run(StoreDiskRelease(name="vms", nodes=(NODE,)))
    node.run(AddPool(name="back", volume_group="gvm-vms", thin_pool="thin"))
    assert "back still uses these disks" in await node.finish(release)
    assert await node.states() == ["unusable", "pool", "empty"]


async def test_lost_disk_is_replaced_only_after_its_loss_is_accepted(node: DiskNode) -> None:
    await node.finish(made := await node.create("sdb"))
    FakePlaces(node.host.state).unmount("/dev/gvm-vms")
    node.disks.change("FAKE0002", id="new", pool="", reason=None)
    await node.finish(made)
    preview = PreviewPoolDisks(pool=made["pool"], disks="sdb")
    with pytest.raises(Problem, match="accept their loss first"):
        await handlers.preview_disks(node.context, preview, ADMIN)
    assert await node.finish(node.run(AcceptPool(pool=made["pool"], node=NODE))) == "done"
    (disk,) = (await handlers.preview_disks(node.context, preview, ADMIN)).disks
    extended = node.run(StorePoolDisks(name="vms", pool=made["pool"], disks={NODE: (disk.id,)}))
    assert (await node.finish(extended), node.problem(made)) == ("done", "")


async def test_disks_are_not_written_to_before_an_entry_of_the_node(node: DiskNode) -> None:
    await node.create("sdb")
    add_member(node.engine, SECOND, "second")
    node.block_reports = True
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(run_round(reconciler.PoolDisksReconciler(node.context)), 0.3)
    assert "pool" not in await node.states()
