"""Imports of files on fake hosts, with real processes, workers and qemu-img, through the command line."""

from __future__ import annotations

import io
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.cli.main import CommandLine
from tests.support.import_files import DISK_BYTES, as_format, vmware_ovf
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node

Pair = tuple[Node, Node]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_nodes(tmp_path_factory.mktemp("imports")) as start:
        first, second = start("n1"), start("n2")
        join(second.ready(), first.ready(), "n2")
        first.wait_for("/v1/pools", lambda pools: len(pools["items"][0]["nodes"]) == 2)
        yield first, second


def vm_import(node: Node, *words: object, code: int = 0) -> str:
    output = io.StringIO()
    line = ["--root", *map(str, (node.root, "vm", "import", *words))]
    assert CommandLine("girginosvm", output, output, {}).run(line) == code, output.getvalue()
    return output.getvalue()


def disk(path: Path, marker: str, disk_format: str = "qcow2") -> Path:
    path.write_bytes(as_format(marker.encode().ljust(DISK_BYTES, b"\0"), disk_format))
    return path


def markers(node: Node, name: str) -> list[str]:
    vm = node.call("GET", f"/v1/vms/{name}")["id"]
    return [text for path, text in sorted(node.host_state()["contents"].items()) if vm in path]


def uploads(*nodes: Node) -> list[Path]:
    return [path for node in nodes for path in node.root.glob("var/lib/girginosvm/imports/*")]


def test_ovf_brings_its_disks_along_to_another_node(nodes: Pair, tmp_path: Path) -> None:
    names = [disk(tmp_path / f"wéb {n}.vmdk", f"marker {n}", "vmdk-stream").name for n in range(2)]
    (tmp_path / "web.ovf").write_bytes(vmware_ovf(*names))
    output = vm_import(nodes[0], tmp_path / "web.ovf", "--name", "web", "--node", "n2", "--map", "vm network=default")
    assert "vm start web" in output
    assert markers(nodes[1], "web") == ["marker 0", "marker 1"]
    vm = nodes[0].call("GET", "/v1/vms/web")
    assert (vm["state"], vm["vcpu"], vm["memory_mb"]) == ("stopped", 2, 512)
    assert re.search(r"web +done +n2", vm_import(nodes[1], "list"))
    assert "SATA" in vm_import(nodes[1], "show", "web")
    nodes[0].wait_until(lambda: not uploads(*nodes), "the files to be deleted")


def test_files_of_a_preview_are_imported_where_they_are(nodes: Pair, tmp_path: Path) -> None:
    node, files = nodes[1], [disk(tmp_path / f"{name}.qcow2", name) for name in ("system", "data")]
    preview = vm_import(node, *files, "--name", "db", "--dry-run")
    assert "every other one is blocked" in preview
    assert node.call("GET", "/v1/vms/db")["code"] == "vm-missing"
    again = (*re.search(r"--upload \w+", preview)[0].split(), "--name", "db")
    assert "n1 does not have the uploaded files" in vm_import(nodes[0], *again, code=4)
    vm_import(node, *again)
    assert markers(node, "db") == ["system", "data"]
    node.wait_until(lambda: not uploads(node), "the files to be deleted")


def test_damaged_file_gives_no_vm_and_expires(nodes: Pair, tmp_path: Path) -> None:
    node, file = nodes[1], disk(tmp_path / "cut.qcow2", "marker")
    os.truncate(file, 70_000)
    assert "cut.qcow2" in vm_import(node, file, "--name", "cut", code=2)
    assert node.call("GET", "/v1/vms/cut")["code"] == "vm-missing"
    (old,) = uploads(node)
    for path in (old, *old.iterdir()):
        os.utime(path, (0, 0))
    new = node.call("POST", "/v1/import-uploads?name=new.raw", "data")["upload"]
    node.kill("agent")
    node.wait_until(lambda: [path.name for path in uploads(node)] == [new], "the old files to be deleted")
    node.call("DELETE", f"/v1/import-uploads/{new}")
    assert not uploads(node)


def test_wrong_requests_are_refused(nodes: Pair, tmp_path: Path) -> None:
    node = nodes[0]
    assert "cannot read" in vm_import(node, tmp_path / "none.ova", "--name", "x", code=2)
    assert "SOURCE" in vm_import(node, "--name", "x", code=2)
    assert "password or a private key" in vm_import(node, "proxmox://pve.invalid/100", "--name", "x", code=2)
    assert "s3cret" not in vm_import(node, "proxmox://root:s3cret@pve.invalid/100", "--name", "x", code=2)
    for query in ("name=../x", "name=a%00b", f"name={'%C3%BC' * 200}", "name=x&upload=.."):
        assert node.request("POST", f"/v1/import-uploads?{query}", "data")[0] == 422, query
    assert node.request("DELETE", "/v1/import-uploads/%0A")[0] == 422
    for what in ("credentials", "file"):
        assert node.request("GET", f"/v1/imports/any/{what}")[0] == 403
    assert not uploads(node)


def test_fake_host_keeps_only_the_text_at_the_start_of_a_full_disk(nodes: Pair, tmp_path: Path) -> None:
    (tmp_path / "full.qcow2").write_bytes(as_format(b"start\0".ljust(DISK_BYTES, b"\xff"), "qcow2"))
    vm_import(nodes[0], tmp_path / "full.qcow2", "--name", "full")
    assert markers(nodes[0], "full") == ["start"]


def test_address_outside_of_the_network_is_refused_with_its_range(nodes: Pair, tmp_path: Path) -> None:
    cidr = nodes[0].call("GET", "/v1/networks/default")["cidr"]
    output = vm_import(nodes[0], disk(tmp_path / "a.qcow2", "a"), "--name", "far", "--address", "203.0.113.9", code=2)
    assert f"203.0.113.9 is outside of default ({cidr})" in output


@pytest.mark.parametrize(("mode", "is_sent"), [(0o644, False), (0o600, True), (0o666, True)])
def test_file_of_the_node_is_read_in_place_and_stays_as_it_is(nodes: Pair, tmp_path: Path, mode, is_sent) -> None:
    (file := disk(tmp_path / "a.vmdk", "in place", "vmdk-stream")).chmod(mode)
    before = file.stat()
    assert ("uploading" in vm_import(nodes[1], file, "--name", f"m{mode}")) == is_sent
    assert markers(nodes[1], f"m{mode}") == ["in place"]
    nodes[1].wait_until(lambda: not uploads(nodes[1]), "the link to be deleted")
    assert (file.stat()[:7], file.stat().st_mtime_ns) == (before[:7], before.st_mtime_ns)


@pytest.mark.parametrize("target", [0, 1])
def test_linked_file_that_is_written_during_its_import_gives_no_vm(nodes: Pair, tmp_path: Path, target) -> None:
    node, name, file = nodes[1], f"changed{target}", disk(tmp_path / "a.qcow2", "first")
    link = {"name": file.name, "path": str(file), "inode": f"{file.stat().st_dev}:{file.stat().st_ino}"}
    assert node.call("POST", "/v1/import-links", link | {"inode": "1:1"}) == {"upload": ""}
    upload = node.call("POST", "/v1/import-links", link)
    node.call("POST", "/v1/imports", upload | {"name": name, "node": f"n{target + 1}"})
    os.utime(file)
    ended = node.wait_for(f"/v1/imports/{name}", lambda found: found["state"] in ("done", "failed"))
    assert ended["problem"]["code"] == "import-source-changed"
