"""Disks with real file systems, and backups that have them, for the tests of single files."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.parsing.units import MIB
from tests.integration.test_vm_backups import BackupNode
from tests.support.file_source import FileSource
from tests.support.node_processes import REPO, Node


def make_disk(path: Path, files: Path, *, label: str, is_partitioned: bool) -> Path:
    """Create a disk whose ext4 file system has these files."""
    with path.open("wb") as disk:
        disk.truncate(64 * MIB)
    if is_partitioned:
        subprocess.run(["sfdisk", "-q", path], input=b"start=2048\n", check=True)
    options = ["-L", label, "-d", files, "-N", "4096", "-E", f"offset={MIB if is_partitioned else 0}"]
    subprocess.run(["mke2fs", "-q", "-F", "-t", "ext4", *options, path, "63M"], check=True)
    return path


def back_up_disks(node: BackupNode, name: str, disks: list[Path]) -> Any:
    """Return a backup of a new VM with these disks. A fake disk has only text, so its snapshot is replaced."""
    vm = node.create_vm(name)
    for _ in disks[1:]:
        node.finish("POST", f"/v1/vms/{vm}/disks", size_gb=1)
    backup = node.back_up(vm)
    spec = DestinationSpec(id="", name="nas", kind="local", path=str(node.share))
    with open_destination(spec) as destination, ExitStack() as stack:
        repository = Repository.open(destination.repository(backup["repository"]), node.key())
        files = {"vm.json": repository.read_file(backup["snapshot"], "vm.json")}
        (snapshot,) = repository.snapshots()
        repository.forget([snapshot.id])
        node.finish("POST", "/v1/backup-destinations/nas/scan")
        sources = {f"disk{n}.raw": stack.enter_context(FileSource(disk, None)) for n, disk in enumerate(disks)}
        repository.write_snapshot(sources, files, None, snapshot.tags, lambda done, total: None)
    node.finish("POST", "/v1/backup-destinations/nas/scan")
    return node.call("GET", f"/v1/vm-backups/{backup['id']}")


def run_files(node: Node, backup: Mapping[str, Any], *words: str | Path) -> subprocess.CompletedProcess[bytes]:
    """Run `vm backup files` on a node."""
    command = [sys.executable, "-m", "girginosvm", "--root", node.root, "vm", "backup", "files", backup["id"], *words]
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": str(REPO)}, capture_output=True, check=False)
