"""Runs a node on a fake host for programs that use its API over TLS, such as Ansible and OpenTofu."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_processes import Node, create_qcow2
from tests.support.ports import free_port


class AutomationNode(Node):
    """A node that listens on loopback. ``token`` is that of an operator."""

    token: str

    def __init__(self, root: Path) -> None:
        settings = {"ADDRESS": "127.0.0.1", "BIND": "127.0.0.1", "RAFT_PORT": str(free_port()), "NODE_NAME": "host-1"}
        super().__init__(root, **{f"GIRGINOSVM_{name}": value for name, value in settings.items()})
        self.url = f"https://127.0.0.1:{self.port}"
        self.ca = str(root / "var/lib/girginosvm/pki/ca.crt")
        self.host = FakeHostState(root / "var/lib/girginosvm/fake-host.json")

    def change(self, method: str, path: str, **body: Any) -> Any:
        """Make a change that must succeed, and wait for its operation."""
        answer = self.call_ok(method, path, body)
        if answer.get("operation"):
            ended = self.wait_for(f"/v1/operations/{answer['operation']}", lambda each: each["state"] != "running")
            assert ended["state"] == "done", ended
        return answer

    def create_vm(self, name: str, **fields: Any) -> str:
        """Create a small VM, and return its ID."""
        return str(self.change("POST", "/v1/vms", name=name, image="debian-12", memory_mb=64, **fields)["vm"])

    def vm(self, name: str) -> Any:
        """Return a VM, or the refusal."""
        return self.call("GET", f"/v1/vms/{name}")

    def has_disk_of(self, vm: Any) -> bool:
        """Return whether the host still has the first disk of this VM."""
        return Path(vm["disks"][0]["path"]).name in [Path(path).name for path in self.host.section("volumes")]


@contextlib.contextmanager
def run_automation_node(root: Path) -> Iterator[AutomationNode]:
    """Return a node with the image `debian-12`. Its processes end with the block."""
    with AutomationNode(root) as node:
        node.ready().upload_image("debian-12", create_qcow2(root / "image.qcow2"))
        node.token = node.change("POST", "/v1/tokens", name="automation", role="operator")["token"]
        yield node
