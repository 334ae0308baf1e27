"""Images and exports of VMs on a fake host, with real processes and qemu-img: content, the command line, and kills."""

from __future__ import annotations

import io
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.cli.main import CommandLine
from tests.integration.test_replicas import failpoints
from tests.integration.test_vm_backups import BackupNode

EXPORT_FAILPOINTS = failpoints("images.copy_disk")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    root = tmp_path_factory.mktemp("exports")
    with BackupNode(root / "node", root / "share") as node:
        node.write(node.set_up().create_vm("web", disk_gb=1), "marker")
        yield node


def command(node: BackupNode, *words: object) -> int:
    return CommandLine("girginosvm", io.StringIO(), io.StringIO(), {}).run(["--root", *map(str, (node.root, *words))])


def marker_in(path: Path, disk_format: str, folder: Path) -> bytes:
    subprocess.run(["qemu-img", "dd", "-f", disk_format, f"if={path}", f"of={folder}/start", "count=1"], check=True)
    return (folder / "start").read_bytes().rstrip(b"\0")


def files(node: BackupNode, directory: str) -> list[Path]:
    return sorted((node.root / "var/lib/girginosvm" / directory).iterdir())


def test_export_is_written_to_a_file_and_leaves_the_node(node: BackupNode, tmp_path: Path) -> None:
    for name in ("web.qcow2", "web.ova"):
        assert command(node, "vm", "export", "web", "--output", tmp_path / name) == 0
    assert marker_in(tmp_path / "web.qcow2", "qcow2", tmp_path) == b"marker"
    with tarfile.open(tmp_path / "web.ova") as tar:
        (tmp_path / "disk").write_bytes(tar.extractfile("web-disk0.vmdk").read())
    assert marker_in(tmp_path / "disk", "vmdk", tmp_path) == b"marker"
    assert command(node, "vm", "export", "web", "--output", tmp_path / "web.ova") == 2
    assert command(node, "vm", "export", "web", "--type", "ova", "--output", tmp_path / "new.qcow2") == 2
    assert len(node.call("GET", "/v1/events?filter=kind=vm.export-downloaded")["items"]) == 2
    node.wait_until(lambda: not files(node, "exports"), "the files to be deleted")


def test_export_that_has_lost_a_file_is_not_downloaded(node: BackupNode, tmp_path: Path) -> None:
    export = node.finish("POST", "/v1/vms/web/exports")["export"]
    assert command(node, "export", "download", export[:13], "--output", tmp_path / "whole") == 0
    files(node, "exports")[-1].unlink()
    assert command(node, "export", "download", export, "--output", tmp_path / "part") == 4
    assert [path.name for path in tmp_path.iterdir()] == ["whole"]
    assert command(node, "export", "rm", export) == 0


@pytest.mark.soak
@pytest.mark.parametrize("point", EXPORT_FAILPOINTS)
def test_image_survives_a_kill_of_the_agent(node: BackupNode, tmp_path: Path, point: str) -> None:
    before, killed = files(node, "images"), len(node.killed)
    (node.root / "fuse.new").write_text(point)
    (node.root / "fuse.new").rename(node.root / "fuse")
    assert node.finish("POST", "/v1/images", name=f"image{killed}", vm="web")["ended"]["state"] == "done"
    (new,) = set(files(node, "images")) - set(before)
    assert (len(node.killed), node.host_state()["exports"]) == (killed + 1, {})
    assert marker_in(new, "qcow2", tmp_path) == b"marker"
