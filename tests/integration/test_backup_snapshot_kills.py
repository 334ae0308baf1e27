"""A node is killed while it tidies the snapshots between backups, or while it writes its notes about them."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.hypervisor.backup.snapshots.thin import ThinSnapshots
from tests.integration.test_replicas import failpoints
from tests.integration.test_vm_backups import BackupNode
from tests.support.lab.namespaces import wait_until

TRIM_FAILPOINTS = failpoints("disk_exports.trim_snapshots")
NOTE_FAILPOINTS = failpoints("disk_exports.notes")
DISK = "/dev/vg0/web-0"
WRITE_NOTES = f"""import asyncio, pathlib, sys
from girginosvm.core.failpoints import enable_failpoints
from {ThinSnapshots.__module__} import ThinSnapshots
enable_failpoints("agent")
asyncio.run(ThinSnapshots(pathlib.Path(sys.argv[1])).write_notes("{DISK}", b"new"))"""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("backups")
    with BackupNode(directory / "n1", directory / "share") as started:
        started.set_up().call_ok("POST", "/v1/pools", {"name": "thin", "volume_group": "vg0", "thin_pool": "tp0"})
        started.wait_for("/v1/pools/thin", lambda pool: pool["nodes"])
        yield started


@pytest.fixture(scope="module")
def web(node: BackupNode) -> str:
    vm = node.create_vm("web", pool="thin")
    node.finish("POST", f"/v1/vms/{vm}/stop", force=True)
    node.back_up(vm)
    return vm


def count_snapshots(node: BackupNode) -> int:
    return sum(len(disk["snapshots"]) for disk in node.host_state()["backup_snapshots"].values())


@pytest.mark.parametrize("point", TRIM_FAILPOINTS)
def test_one_snapshot_stays_and_tells_the_next_changes(node: BackupNode, web: str, point: str) -> None:
    killed = len(node.killed)
    node.write(web, "before the kill")
    (node.root / "fuse.new").write_text(point)
    (node.root / "fuse.new").rename(node.root / "fuse")
    node.assert_has(node.back_up(web), "before the kill")
    wait_until(lambda: len(node.killed) == killed + 1 and count_snapshots(node) == 1, 60, "the old snapshot to go")
    node.write(web, point)
    backup = node.back_up(web)
    node.assert_has(backup, point)
    assert backup["full_read_reason"] == ""


@pytest.mark.parametrize("point", NOTE_FAILPOINTS)
def test_notes_on_thin_lvm_are_the_old_or_the_new_ones(tmp_path: Path, point: str) -> None:
    store = ThinSnapshots(tmp_path)
    asyncio.run(store.write_notes(DISK, b"old"))
    environment = os.environ | {"GIRGINOSVM_POINTS_KILL": point}
    writer = subprocess.run([sys.executable, "-c", WRITE_NOTES, tmp_path], env=environment, check=False)
    assert writer.returncode == -signal.SIGKILL
    assert asyncio.run(store.read_notes(DISK)) == (b"old" if point.endswith(":before") else b"new")
    asyncio.run(store.write_notes(DISK, b"later"))
    assert asyncio.run(store.read_notes(DISK)) == b"later"
