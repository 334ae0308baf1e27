"""Fills each disk of a node in turn, with real processes. The request fails with a clear problem and leaves nothing
incomplete, reads are still answered, health reports the full disk, and the same request works once space is free."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support import node_audit
from tests.support.lab import image_mirror
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.ports import free_port

pytestmark = pytest.mark.host
WEB = {"name": "web", "image": "tiny", "memory_mb": 256}


class SmallDiskNode:
    """A node that has one of its directories on a small disk.

    The disk is a tmpfs in its own mount namespace. The namespace exists as long as a helper process, which exits with
    the test process because its standard input is then closed.
    """

    def __init__(self, root: Path, directory: str, size_kib: int, **environment: str) -> None:
        mount_point = root / node_audit.HOME / directory
        mount_point.mkdir(parents=True)
        script = f"mount -t tmpfs -o size={size_kib}k none {shlex.quote(str(mount_point))} && echo mounted && exec cat"
        self._namespace_process = subprocess.Popen(
            ["unshare", "--mount", "--propagation", "private", "sh", "-c", script],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self._namespace_process.stdout is not None
        assert self._namespace_process.stdout.readline() == b"mounted\n"
        self._filler = Path(f"/proc/{self._namespace_process.pid}/root{mount_point}/filler")
        self._mount_point = mount_point
        self._enter_namespace = ("nsenter", "-t", str(self._namespace_process.pid), "-m", "--")
        self.node = Node(root, prefix=self._enter_namespace, **environment)

    def fill(self, *, free_pages: int = 0) -> None:
        """Fill the disk except for ``free_pages`` pages of 4 KiB."""
        with open(self._filler, "wb", buffering=0) as file, contextlib.suppress(OSError):
            while file.write(bytes(4096)):
                pass
        os.truncate(self._filler, self._filler.stat().st_size - 4096 * free_pages)
        assert os.statvfs(self._filler).f_bavail == free_pages

    def resize(self, size_kib: int) -> None:
        """Change the size of the disk. For directories where a starting process would delete the filler file."""
        mount = ("mount", "-o", f"remount,size={size_kib}k", str(self._mount_point))
        subprocess.run([*self._enter_namespace, *mount], check=True)

    def free_space(self) -> None:
        """Delete the file that fills the disk."""
        self._filler.unlink()

    def wait_until_consistent(self) -> None:
        """Wait until database and host agree, nothing is left over, and health reports no problem."""
        differences: list[Any] = []

        def agree() -> bool:
            command = [*self._enter_namespace, sys.executable, "-m", "tests.support.node_audit", str(self.node.root)]
            output = subprocess.run(command, check=True, capture_output=True, env={"PYTHONPATH": str(REPO)}).stdout
            differences[:] = [*json.loads(output), *self.node.call("GET", "/v1/health")["problems"]]
            return not differences

        try:
            self.node.wait_until(agree, "database and host to agree")
        except AssertionError as error:
            raise AssertionError(f"{differences}; {error}") from error

    def wait_for_problem(self, text: str) -> None:
        """Wait until health reports a problem with this text, and check that lists are still answered."""
        self.node.wait_for("/v1/health", lambda reply: any(text in problem for problem in reply["problems"]))
        assert self.node.request("GET", "/v1/vms")[0] == 200

    def close(self) -> None:
        self.node.remove()
        self._namespace_process.communicate()


@pytest.fixture
def small_disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[SmallDiskNode]:
    directory, size_kib, environment = request.param
    small_disk = SmallDiskNode(tmp_path, directory, size_kib, **environment)
    try:
        small_disk.node.ready()
        small_disk.node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        yield small_disk
    finally:
        small_disk.close()


def on_small_disk(directory: str, size_kib: int, **environment: str) -> pytest.MarkDecorator:
    """Run the test with a node that has this directory on a disk of this size."""
    return pytest.mark.parametrize("small_disk", [(directory, size_kib, environment)], indirect=True, ids=[directory])


@on_small_disk("seeds", 2048)
def test_full_disk_for_seeds(small_disk: SmallDiskNode) -> None:
    small_disk.fill()
    created = small_disk.node.call("POST", "/v1/vms", WEB, key="web")
    operation = small_disk.node.wait_for(
        f"/v1/operations/{created['operation']}", lambda reply: reply["state"] != "running"
    )
    assert (operation["state"], operation["problem"]["code"]) == ("failed", "disk-full")
    small_disk.wait_for_problem("seeds is full")
    assert not small_disk.node.host_state().get("domains")
    small_disk.free_space()
    small_disk.node.wait_for(f"/v1/vms/{created['vm']}", lambda reply: reply["state"] == "running")
    assert small_disk.node.call("POST", "/v1/vms", WEB, key="web") == created
    small_disk.wait_until_consistent()


@on_small_disk("images", 8192)
def test_full_disk_for_images(small_disk: SmallDiskNode) -> None:
    folder = small_disk.node.root / "mirror"
    image_mirror.create_mirror(folder, {"large": create_qcow2(small_disk.node.root / "large.qcow2", 3, full=True)})
    pull = {"name": "large", "source": str(folder), "insecure": True}
    small_disk.fill()
    status, refused = small_disk.node.request("POST", "/v1/images/upload/more", (folder / "large.qcow2").read_bytes())
    assert (status, refused["code"]) == (502, "disk-full")
    created = small_disk.node.call("POST", "/v1/images/pull", pull)
    operation = small_disk.node.wait_for(
        f"/v1/operations/{created['operation']}", lambda reply: reply["state"] != "running"
    )
    assert (operation["state"], operation["problem"]["code"]) == ("failed", "disk-full")
    small_disk.wait_for_problem("images is full")
    small_disk.free_space()
    created = small_disk.node.call("POST", "/v1/images/pull", pull)
    small_disk.node.wait_for(f"/v1/images/{created['image']}", lambda reply: reply["state"] == "ready")
    small_disk.wait_until_consistent()


def create_tokens_until_refused(node: Node, code: str) -> bool:
    """Create tokens until the disk is full. Returns whether the last one may be in the log.

    It is not in the log if entries that the node wrote itself filled the disk before.
    """
    for number in range(3000):
        status, answer = node.request("POST", "/v1/tokens", {"name": f"t{number}", "role": "viewer"})
        if status != 201:
            assert (status in (503, 504), answer["code"]) == (True, code), answer
            return bool(answer["family"] == "Unknown")
    raise AssertionError("the disk is never full")


@on_small_disk("raft", 2048, GIRGINOSVM_JOURNAL_SEGMENT_BYTES="16384")
def test_full_disk_for_journal(small_disk: SmallDiskNode) -> None:
    small_disk.fill()
    create_tokens_until_refused(small_disk.node, "journal-full")
    status, refused = small_disk.node.request("POST", "/v1/vms", WEB, key="web")
    assert (status, refused["code"]) == (503, "journal-full")
    assert "the change was not made" in refused["detail"]
    small_disk.wait_for_problem("cannot write the Raft log")
    assert small_disk.node.call("GET", "/v1/vms")["items"] == []
    small_disk.free_space()
    created = small_disk.node.call("POST", "/v1/vms", WEB, key="web")
    small_disk.node.wait_for(f"/v1/vms/{created['vm']}", lambda reply: reply["state"] == "running")
    small_disk.wait_until_consistent()


@on_small_disk("db", 8192)
def test_full_disk_for_database(small_disk: SmallDiskNode) -> None:
    small_disk.fill()
    in_log = create_tokens_until_refused(small_disk.node, "halted")
    status, refused = small_disk.node.request("POST", "/v1/vms", WEB, key="web")
    assert (status, refused["code"]) == (503, "halted")
    assert "full" in small_disk.node.call("GET", "/v1/health")["halted"]
    small_disk.wait_for_problem("has stopped applying changes")
    tokens_before = len(small_disk.node.call("GET", "/v1/tokens?limit=1000")["items"])
    small_disk.node.allowed_exit = "raft ended with 70"  # it cannot apply committed entries and exits at each start
    small_disk.node.kill("raft")
    small_disk.node.wait_until(lambda: small_disk.node.unexpected_exits, "the raft process to exit on the full disk")
    small_disk.wait_for_problem("Raft service of this node does not respond")
    small_disk.free_space()
    created = small_disk.node.call("POST", "/v1/vms", WEB, key="web")
    small_disk.node.wait_for(f"/v1/vms/{created['vm']}", lambda reply: reply["state"] == "running")
    assert len(small_disk.node.call("GET", "/v1/tokens?limit=1000")["items"]) == tokens_before + in_log
    small_disk.wait_until_consistent()


def request_join(small_disk: SmallDiskNode, center: Node) -> tuple[int, Any]:
    token = center.call("POST", "/v1/membership/tokens", {})["token"]
    body = {"center": f"https://127.0.0.1:{center.port}", "token": token, "confirm": True}
    return small_disk.node.request("POST", "/v1/membership/join", body)


@pytest.fixture
def center(tmp_path: Path) -> Iterator[Node]:
    """Another cluster with a single node."""
    (tmp_path / "center").mkdir()
    environment = {"GIRGINOSVM_NODE_NAME": "center", "GIRGINOSVM_RAFT_PORT": str(free_port())}
    with Node(tmp_path / "center", GIRGINOSVM_ADDRESS="127.0.0.1", **environment) as node:
        yield node.ready()


JOINING_NODE = {
    "GIRGINOSVM_ADDRESS": "127.0.0.1",
    "GIRGINOSVM_NODE_NAME": "n2",
    "GIRGINOSVM_RAFT_PORT": str(free_port()),
}


@on_small_disk("", 256 * 1024, **JOINING_NODE)
def test_join_checks_free_space_first(small_disk: SmallDiskNode, center: Node) -> None:
    small_disk.fill()
    status, answer = request_join(small_disk, center)
    assert (status, answer["code"]) == (502, "disk-full")
    assert [member["name"] for member in center.call("GET", "/v1/membership")["members"]] == ["center"]


@on_small_disk("pki", 1024, **JOINING_NODE)
def test_join_refuses_data_directory_on_several_mounts(small_disk: SmallDiskNode, center: Node) -> None:
    """A joining node moves its data directories. It could not move a mount point after the cluster had admitted it."""
    status, answer = request_join(small_disk, center)
    assert (status, answer["code"]) == (502, "parts-apart")
    assert "pki is a separate mount" in answer["detail"]
    assert [member["name"] for member in center.call("GET", "/v1/membership")["members"]] == ["center"]


@on_small_disk("", 256 * 1024, **JOINING_NODE)
@pytest.mark.parametrize("pages", [pytest.param(0, marks=pytest.mark.soak), 2])
def test_recover_checks_free_space_first(small_disk: SmallDiskNode, center: Node, pages: int) -> None:
    """A few free KiB are not enough: the raft process would exit at each start until more space is free."""
    assert request_join(small_disk, center)[0] == 202
    node = small_disk.node
    node.wait_for("/v1/membership", lambda reply: reply["voters"] == 2 and reply["leader"])
    center.stop()
    node.wait_for("/v1/membership", lambda reply: not reply["quorum"])
    small_disk.fill(free_pages=pages)
    body = {"without": ["center"], "proof": "I saw it burn this morning"}
    status, answer = node.request("POST", "/v1/cluster/recover", body)
    assert (status, answer["code"]) == (502, "disk-full")
    assert "the recovery was not started" in answer["detail"]
    assert len(node.call("GET", "/v1/membership")["members"]) == 2
    small_disk.free_space()
    assert node.request("POST", "/v1/cluster/recover", body)[0] == 202
    node.wait_for("/v1/membership", lambda reply: len(reply["members"]) == 1 and reply["leader"])
