"""Which directories can be pools, who may add them, and how pools in one directory share its space."""

from pathlib import Path

import pytest

from girginosvm.core.access import Actor, Role, is_allowed
from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted
from girginosvm.core.host.host_types import ObservedVolume
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.pool.commands import AddPool, ImportDisk, RemovePool
from girginosvm.features.storage.pool.queries import ListPools
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_vm, find_pool

DEFAULT = "/var/lib/girginosvm/storage"


@pytest.mark.parametrize(
    "path",
    [
        "/etc",
        "/etc/shadow",
        "/tmp/x",
        "/usr/share/x",
        "/root",
        "/var",
        "/var/lib",
        "/home",
        "/run/x",
        "/var/log/x",
        "/var/lib/girginosvm",
        "/var/lib/girginosvm/pki",
        "/var/lib/girginosvm/pki/ca.key",
        "/var/lib/girginosvm/images",
    ],
)
def test_system_directories_are_refused(engine: Engine, path: str) -> None:
    engine.furnish()
    with pytest.raises(Invalid) as refused:
        engine.run(AddPool(name="fast", path=path))
    assert refused.value.code == "path-reserved"


@pytest.mark.parametrize(
    "path",
    [
        "/srv",
        "/srv/fast",
        "/mnt/disk1",
        "/home/vms",
        "/var/lib/libvirt/images",
        "/data",
        "/etcetera",
        f"{DEFAULT}/fast",
        DEFAULT,
    ],
)
def test_other_directories_can_be_pools(engine: Engine, path: str) -> None:
    engine.furnish()
    engine.run(AddPool(name="fast", path=path))
    assert [pool.path for pool in ListPools(filter="name=fast").fetch(engine.reader).items] == [path]
    with pytest.raises(Conflict):
        engine.run(AddPool(name="fast", path="/srv/other"))


def test_joining_node_imports_pools_at_any_path(engine: Engine) -> None:
    """Fails if a node cannot add a pool at a path that is refused to users."""
    engine.furnish()
    node = Actor(kind="node", id="node:n1", name="h1", role=Role.ADMIN)
    engine.run(AddPool(name="old", path="/root/vms"), actor=node)


def test_only_administrators_add_pools() -> None:
    assert is_allowed(Role.ADMIN, AddPool.action.permission)
    assert not is_allowed(Role.OPERATOR, AddPool.action.permission)


def test_directory_has_one_pool_at_level_1() -> None:
    engine = Engine(level=1)
    engine.furnish()
    with pytest.raises(Conflict):
        engine.run(AddPool(name="fast", path=DEFAULT))
    engine.close()


async def test_pools_in_one_directory_share_its_space(engine: Engine, tmp_path: Path) -> None:
    image = engine.furnish()
    engine.run(AddPool(name="fast", path=DEFAULT))
    harness = ReconcilerHarness(engine, tmp_path)
    retained = {"path": f"{DEFAULT}/a.qcow2", "size_bytes": GIB, "image": "", "vm_name": "a", "at_ms": 0}
    engine.run(ImportDisk(node=NODE, pool="fast", **retained))
    with harness.host.state.edit("volumes") as volumes:
        volumes[harness.context.host_path(f"{DEFAULT}/a.qcow2")] = GIB

    async def observe(path: str) -> tuple[ObservedVolume, ...]:
        return (ObservedVolume(f"{path}/a.qcow2", GIB, GIB, "qcow2"),)

    harness.host.volumes.observe = observe  # type: ignore[method-assign]
    async with harness.run_reconcilers(StorageReconciler(harness.context)):
        await harness.wait_for(
            lambda: len(engine.rows("SELECT 1 FROM pool_found WHERE filesystem = 'fake'")) == 2, "seen"
        )
        counted = "SELECT pool.name FROM pool_found f JOIN pool ON pool.id = pool WHERE allocated_bytes > 0"
        assert [row["name"] for row in engine.rows(counted)] == ["default"]
        create_vm(engine, "a", image=image, pool=find_pool(engine, "fast"), disk_gb=900)
        with pytest.raises(ResourceExhausted):
            create_vm(engine, "b", image=image, disk_gb=400)
        harness.run(RemovePool(pool=find_pool(engine)))
        await harness.wait_for(
            lambda: [row["name"] for row in engine.rows(counted)] == ["fast"], "counted for the other"
        )
