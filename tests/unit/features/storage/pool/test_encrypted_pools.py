"""Encrypted pools with a real database and a fake host: their keys, their locks, and data that leaves them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.storage.pool_disks import DiskOrder
from girginosvm.daemon.api.clear_text_warnings import with_clear_text_warnings
from girginosvm.features.monitoring.alert.rules import storage as storage_rules
from girginosvm.features.monitoring.alert.rules.rule import Situation
from girginosvm.features.monitoring.diagnostics import facts
from girginosvm.features.monitoring.diagnostics.pool_checks import check_encrypted_pools
from girginosvm.features.replication.downtime import service as downtime
from girginosvm.features.storage.pool.acceptance import AcceptPool
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.storage.pool.queries import ShowPool
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.storage.pool_disks import handlers, reconciler
from girginosvm.features.storage.pool_disks.commands import StoreDiskRelease, StorePoolDisks
from girginosvm.features.storage.pool_disks.requests import ExtendPool
from girginosvm.features.storage.pool_encryption import reconciler as encryption
from girginosvm.features.storage.pool_encryption.commands import UnlockPool
from girginosvm.features.transfer.vm_export.commands import CreateImage, ExportVm
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.migration.commands import MoveDisk
from girginosvm.features.vm.pause.commands import HibernateVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.http.backend import Result
from girginosvm.hypervisor.packages.fake_boot import lose_power
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.feature_reconciler import run_round
from tests.support.member_records import SECOND, add_member
from tests.unit.features.storage.pool.test_pools_on_disks import DiskNode

COMMAND = "girginosvm storage pool unlock vms --node h1"


class EncryptedNode(DiskNode):
    pool = ""

    async def create_encrypted(self) -> None:
        request = AddPool(name="vms", disks=(f"{NODE}:sdb",), encrypt=True)
        made = self.run(await handlers.add_pool_on_disks(self.context, request, ADMIN))
        assert await self.finish(made) == "done"
        self.pool = made["pool"]

    async def look(self) -> tuple[str, str]:
        """Run the reconcilers. Returns where the key is, and the problem of the pool."""
        for _ in range(2):
            await run_round(encryption.EncryptionReconciler(self.context))
            await run_round(StorageReconciler(self.context))
        here = ShowPool(pool=self.pool).fetch(self.engine.reader).nodes[0]
        return here.encryption, here.problem_code

    def alerts(self) -> dict[str, str]:
        situation = Situation(self.engine.reader, self.engine.now_ms, "")
        found = ((rule.name, cause) for rule in storage_rules.RULES for cause in rule.find(situation))
        return {name: cause.advice.text for name, cause in found if not cause.is_hidden}

    def doctor(self) -> list[tuple[str, str]]:
        situation = facts.Situation(self.engine.reader, NODE, self.engine.now_ms)
        return [(check.state, check.next) for check in check_encrypted_pools(situation)]

    def keys(self) -> tuple[int, int, int]:
        """Return how many keys the cluster and the host have, and how many headers the disks."""
        cluster = self.engine.rows("SELECT * FROM pool_key")
        return len(cluster), len(self.disks.pools_with_keys()), len(self.host.state.section("luks"))


@pytest.fixture
def node(engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> EncryptedNode:
    monkeypatch.setattr(reconciler, "_REPORT_TIMEOUT_S", 0)
    monkeypatch.setattr(encryption, "_REPORT_TIMEOUT_S", 0)
    engine.furnish()
    return EncryptedNode(engine, tmp_path)


@pytest.mark.parametrize("other", [{}, {"path": "/srv/a"}, {"volume_group": "vg0"}, {"nfs": "nas:/a"}])
def test_encryption_without_empty_disks_is_refused_with_an_alternative(other: dict[str, str]) -> None:
    with pytest.raises(Problem, match="only a pool on empty disks") as refusal:
        AddPool(name="vms", encrypt=True, **other).validate()
    assert "--empty-disk" in refusal.value.hint


async def test_lower_level_refuses_the_pool_instead_of_making_it_in_clear_text(tmp_path: Path) -> None:
    node = EncryptedNode(engine := Engine(level=4), tmp_path)
    engine.furnish()
    with pytest.raises(Problem, match="requires feature level 5"):
        await node.create_encrypted()
    with pytest.raises(Problem, match="requires feature level 5"):
        engine.run(StorePoolDisks(name="vms", disks={NODE: ("FAKE0002",)}, key="k", key_id="k"))
    engine.close()


async def test_changed_tpm_locks_the_pool_and_nothing_takes_its_place(node: EncryptedNode) -> None:
    node.disks.keys.set_tpm("first")
    await node.create_encrypted()
    lose_power(node.host.state)
    assert (await node.look(), node.alerts(), node.doctor()) == (("tpm", ""), {}, [("ok", "")])
    node.disks.keys.set_tpm("second")
    lose_power(node.host.state)
    assert await node.look() == ("missing", "pool-locked")
    assert (list(node.alerts()), node.doctor()) == (["pool-unavailable"], [("fail", COMMAND)])
    assert node.alerts()["pool-unavailable"].endswith(COMMAND)
    with pytest.raises(Problem, match="unlock it first"):
        node.run(AcceptPool(pool=node.pool, node=NODE))
    with pytest.raises(Problem, match="unlock it first"):
        await handlers.extend_pool(node.context, ExtendPool(pool=node.pool, disks=("sdc",)), ADMIN)
    assert COMMAND in await node.finish(
        node.run(StorePoolDisks(name="vms", pool=node.pool, disks={NODE: ("FAKE0003",)}))
    )
    asked = node.run(UnlockPool(pool=node.pool, node=NODE))
    assert (await node.look(), await node.finish(asked)) == (("tpm", ""), "done")


async def test_key_that_is_lost_is_reported_before_the_next_boot(node: EncryptedNode) -> None:
    await node.create_encrypted()
    node.disks.keys.delete("vms")
    assert (await node.look(), list(node.alerts())) == (("missing", ""), ["pool-key-missing"])
    assert node.doctor() == [("fail", COMMAND)]


async def test_host_may_not_go_down_while_a_boot_would_lock_its_pool(node: EncryptedNode) -> None:
    async def reasons(member: str = NODE) -> list[str]:
        await node.look()
        return [each.why.text for each in downtime.obstacles(node.engine.reader, member, ())]

    await node.create_encrypted()
    add_member(node.engine, SECOND, "h2")
    assert await reasons() == []
    node.disks.keys.delete("vms")
    (reason,) = await reasons()
    assert (reason.endswith(COMMAND), await reasons(SECOND)) == (True, [])
    lose_power(node.host.state)
    assert await reasons() == []


async def test_disk_that_appears_late_is_unlocked(node: EncryptedNode) -> None:
    await node.create_encrypted()
    await node.finish(node.run(StorePoolDisks(name="vms", pool=node.pool, disks={NODE: ("FAKE0003",)})))
    lose_power(node.host.state)
    node.disks.luks.change("FAKE0003", is_there=False)
    assert await node.look() == ("file", "pool-unavailable")
    node.disks.luks.change("FAKE0003", is_there=True)
    assert (await node.look(), node.keys()) == (("file", ""), (1, 1, 2))


async def test_pool_that_is_not_encrypted_cannot_be_unlocked(node: EncryptedNode) -> None:
    await node.finish(made := await node.create("sdb"))
    with pytest.raises(Problem, match="is not encrypted"):
        node.run(UnlockPool(pool=made["pool"], node=NODE))


async def test_deletion_erases_all_keys_even_if_the_pool_is_locked(node: EncryptedNode) -> None:
    await node.create_encrypted()
    node.disks.keys.set_tpm("new")
    node.run(UnlockPool(pool=node.pool, node=NODE))
    assert await node.look() == ("tpm", "")
    node.disks.keys.set_tpm("")
    lose_power(node.host.state)
    assert await node.finish(node.run(RemovePool(pool=node.pool))) == "done"
    assert (node.keys(), await node.states()) == ((0, 0, 0), ["unusable", "empty", "empty"])


async def test_keys_stay_while_the_removed_pool_has_a_volume(node: EncryptedNode) -> None:
    await node.create_encrypted()
    with node.host.state.edit("volumes") as volumes:
        volumes["/dev/gvm-vms/forgotten"] = {}
    assert "still has logical volumes" in await node.finish(node.run(RemovePool(pool=node.pool)))
    assert node.keys() == (1, 1, 1)
    with pytest.raises(Problem, match="still has disks"):
        node.run(StorePoolDisks(name="vms", disks={NODE: ("FAKE0003",)}))
    with node.host.state.edit("volumes") as volumes:
        volumes.clear()
    await node.finish(node.run(StoreDiskRelease(name="vms", nodes=(NODE,))))
    assert node.keys() == (0, 0, 0)


async def test_key_of_the_cluster_stays_until_the_last_node_has_erased_its_disks(node: EncryptedNode) -> None:
    await node.create_encrypted()
    add_member(node.engine, SECOND, "h2")
    node.run(StorePoolDisks(name="vms", pool=node.pool, disks={SECOND: ("FAKE0002",)}))
    assert (await node.finish(node.run(RemovePool(pool=node.pool))), node.keys()) == ("running", (1, 0, 0))


async def test_host_that_has_come_without_a_key_gives_the_cluster_one(node: EncryptedNode) -> None:
    await node.create_encrypted()
    other = EncryptedNode(engine := Engine(), node.host.state.path.parent)
    engine.furnish()
    other.pool = engine.run(AddPool(name="old", volume_group="gvm-vms", thin_pool="thin"))["pool"]
    assert await other.look() == ("file", "")
    other.disks.keys.delete("vms")
    lose_power(other.host.state)
    engine.run(UnlockPool(pool=other.pool, node=NODE))
    assert await other.look() == ("file", "")
    engine.close()


async def test_node_with_disks_in_clear_text_is_not_called_encrypted(node: EncryptedNode) -> None:
    await node.host.pool_disks.build(DiskOrder("vms", ("FAKE0002",), "in its former cluster"), {})
    add_member(node.engine, SECOND, "h2")
    node.pool = node.run(StorePoolDisks(name="vms", disks={SECOND: ("x",)}, key="k", key_id="k"))["pool"]
    assert await node.look() == ("", "")
    assert not ShowPool(pool=node.pool).fetch(node.engine.reader).encrypted
    assert [state for state, _ in node.doctor()] == ["warn"]


def run_vm(engine: Engine, pool: str) -> str:
    image, network = (engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("image", "network"))
    vm = engine.run(CreateVm(name="web", image=image, pool=pool, network=network, memory_mb=64))["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, observed_generation=1, state="running"))
    return str(vm)


@pytest.mark.parametrize("is_encrypted", [True, False])
@pytest.mark.parametrize(
    ("command", "words"),
    [
        (lambda vm, pool: AddDisk(vm=vm, size_gb=1, pool=pool), "a disk in storage pool default on h1"),
        (lambda vm, pool: MoveDisk(vm=vm, pool=pool), "a disk in storage pool default on h1"),
        (lambda vm, pool: CloneVm(vm=vm, name="b", pool=pool), "a clone in storage pool default on h1"),
        (lambda vm, _: HibernateVm(vm=vm), "saved memory in storage pool default on h1"),
        (lambda vm, _: CreateSnapshot(vm=vm, name="a", memory=True), "saved memory in storage pool default on h1"),
        (lambda vm, _: ExportVm(vm=vm), "an export on the system disk of h1"),
        (lambda vm, _: CreateImage(vm=vm, name="a"), "an image on the system disk of h1"),
        (lambda vm, _: AddDisk(vm=vm, size_gb=1), ""),
        (lambda vm, _: CloneVm(vm=vm, name="b"), ""),
        (lambda vm, _: CreateSnapshot(vm=vm, name="a"), ""),
    ],
)
async def test_answer_warns_only_if_data_of_an_encrypted_vm_gets_into_clear_text(
    node: EncryptedNode, command: Any, words: str, is_encrypted: bool
) -> None:
    engine, default = node.engine, node.row("SELECT id FROM pool")["id"]
    if is_encrypted:
        await node.create_encrypted()
    else:
        await node.finish(made := await node.create("sdb"))
        node.pool = made["pool"]
    answer = engine.run(command(run_vm(engine, node.pool), default))
    result = with_clear_text_warnings(engine.reader, Result(value=answer, index=engine.reader.applied_index))
    expected = [f"data of VM web leaves its encrypted pool, and is stored in clear text: {words}"]
    assert result.value.get("warnings", []) == (expected if words and is_encrypted else [])


async def test_vm_shows_its_key_and_what_it_has_in_clear_text(node: EncryptedNode) -> None:
    await node.create_encrypted()
    vm = run_vm(node.engine, node.pool)
    assert ShowVm(vm=vm).fetch(node.engine.reader).encryption.clear_text == []
    node.run(HibernateVm(vm=vm))
    shown = ShowVm(vm=vm).fetch(node.engine.reader).encryption
    assert (shown.key, shown.clear_text) == ("file", ["saved memory in storage pool default on h1"])
