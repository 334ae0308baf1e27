"""A pool fills up, or the agent is killed, during a snapshot, revert, clone or rebuild, with real libvirt and QEMU.

Afterwards the VM has its old state or the new one, its guest can write, and no other file is in the pool.
"""

import contextlib
import json
import os
import re
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import start_ticks, wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi

pytestmark = [pytest.mark.lab, pytest.mark.soak]

POOL_BYTES = 8 << 30
LEAKED_CLUSTERS = 3  # a failed snapshot leaves 64 KiB of the file unused
# The guest agent runs it before it freezes the file systems, and it waits for the test.
FREEZE_HOOK = "#!/bin/sh\\n[ $1 = thaw ] || [ ! -e /hold ] || { touch /held; while [ -e /hold ]; do sleep 1; done; }\\n"


def _count_attempts(log: Path) -> int:
    return len(re.findall(r"vm\.task[^-]", log.read_text()))


class Lab:
    """A node with the VM web, in a pool on a file system of its own."""

    def __init__(self, node: LabNode) -> None:
        self.node, self.host, self.api, self.web = node, node.host, LocalApi(node.host.root), Guest(node)
        self.pool = self.host.root / "srv/small"
        self.pool_from_outside = Path(f"/proc/{self.host.pid}/root{self.pool}")

    def resize_pool(self, size_bytes: int) -> None:
        self.host.run("mount", "-o", f"remount,size={size_bytes}", str(self.pool))

    def wait_for_space(self) -> None:
        def has_space(reply: Any) -> bool:
            return any(pool["name"] == "small" and pool["free_bytes"] > POOL_BYTES // 2 for pool in reply["items"])

        self.api.wait_for("/v1/pools", has_space)

    def files(self) -> set[str]:
        return {file.name for file in self.pool_from_outside.iterdir() if not file.name.startswith(".girginosvm-")}

    def disk(self) -> str:
        return Path(self.api.call("GET", "/v1/vms/web")["disks"][0]["path"]).name

    def start(self, action: str, **body: object) -> str:
        answer = self.api.call("POST", f"/v1/vms/web/{action}", body)
        assert "operation" in answer, answer
        return answer["operation"]

    def wait_for_end(self, operation: str) -> Any:
        return self.api.wait_for(f"/v1/operations/{operation}", lambda reply: reply["state"] != "running")

    @contextlib.contextmanager
    def libvirtd_stopped(self) -> Iterator[None]:
        """Requests are accepted meanwhile, but the work on them cannot begin."""
        (pid,) = self.node.main_pids("libvirtd")
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def run_with_kill(self, moment: str | Callable[[], object], action: str, **body: object) -> None:
        """Kill the agent at a failpoint, or as soon as a condition is true. The operation must succeed."""
        (agent,), log = self.node.main_pids("girginosvm", "agent", "--child-of"), self.host.state / "agent.log"
        attempts = _count_attempts(log)
        if isinstance(moment, str):
            (self.host.root / "fuse").write_text(f"agent/{moment}")
        operation = self.start(action, **body)
        if not isinstance(moment, str):
            wait_until(moment, 60, "the moment for the kill")
            os.kill(agent, signal.SIGKILL)
        wait_until(lambda: not start_ticks(agent), 60, "the end of the agent")
        if action == "snapshots" and not body.get("memory"):
            self.node.wait_ready()
            self.web.run("rm -f /hold /held")
        ended = self.wait_for_end(operation)
        assert ended["state"] == "done", ended
        assert _count_attempts(log) == attempts + 2, "the agent was not killed during the work"

    def assert_sound(self, content: str, snapshots: int = 0, memory_files: int = 0) -> None:
        """The guest has this on its disk and can write there, and the pool has what the cluster knows."""
        vm, disk = self.node.wait_state("web", "running")["id"], self.disk()
        assert self.host.run("virsh", "domstate", vm).stdout.strip() == "running"
        assert self.web.run("date >/disk/date; sync; echo 3 >/proc/sys/vm/drop_caches; cat /disk/state") == content
        wait_until(lambda: len(self.files()) == 1 + memory_files, 60, f"fewer files than {self.files()}")
        assert {name for name in self.files() if not name.endswith(".memory")} == {disk}
        facts = json.loads(self.host.run("qemu-img", "info", "-U", "--output=json", str(self.pool / disk)).stdout)
        known = [row["id"] for row in self.node("vm", "snapshot", "list", "web")]
        assert ([each["name"] for each in facts.get("snapshots", ())], len(known)) == (known, snapshots)
        checked = self.host.run("qemu-img", "check", "-U", str(self.pool / disk), check=False)
        assert checked.returncode in (0, LEAKED_CLUSTERS), checked.stderr
        self.api.wait_for("/v1/vms", lambda reply: len(reply["items"]) == 1)
        assert self.host.run("virsh", "list", "--all", "--uuid").stdout.split() == [vm]


@pytest.fixture(scope="module")
def shared_lab(host: LabHost, tiny: Path) -> Lab:
    node = LabNode(host)
    lab = Lab(node)
    lab.pool.mkdir(parents=True)
    host.run("mount", "-t", "tmpfs", "-o", f"size={POOL_BYTES},mode=755", "small", str(lab.pool))
    node.write_settings({"tiny": tiny})
    node.start(GIRGINOSVM_POINTS_FUSE=str(host.root / "fuse"))
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    node("storage", "pool", "add", "small", "--path", "/srv/small")
    lab.wait_for_space()
    options = ("--network", "lab", "--memory", "192", "--pool", "small", "--full-copy")
    node("vm", "create", "web", "--image", "tiny", *options)
    lab.web.wait_for_boot()
    return lab


@pytest.fixture
def lab(shared_lab: Lab) -> Iterator[Lab]:
    shared_lab.wait_for_space()
    shared_lab.api.wait_for("/v1/vms/web", lambda vm: vm["agent"])
    shared_lab.web.run("echo old | tee /disk/state >/in-memory; sync")
    yield shared_lab
    shared_lab.resize_pool(POOL_BYTES)
    for row in shared_lab.node("vm", "snapshot", "list", "web"):
        shared_lab.node("vm", "snapshot", "rm", "web", "--name", row["name"], "--yes")


@pytest.mark.parametrize("free_mib", [0, 8])
@pytest.mark.parametrize(
    ("action", "body"),
    [("snapshots", {"memory": True}), ("clone", {"name": "copy"}), ("rebuild", {"confirm": True, "purge": True})],
    ids=["snapshot", "clone", "rebuild"],
)
def test_pool_that_fills_up_leaves_the_old_state(lab: Lab, action: str, body: dict[str, Any], free_mib: int) -> None:
    snapshots = 0 if action == "rebuild" else 1
    if snapshots:  # then QEMU needs space also to delete another one
        lab.node("vm", "snapshot", "create", "web", "--name", "earlier")
    with lab.libvirtd_stopped():
        operation = lab.start(action, **body)
        space = os.statvfs(lab.pool_from_outside)
        lab.resize_pool((space.f_blocks - space.f_bfree) * space.f_frsize + (free_mib << 20))
    ended = lab.wait_for_end(operation)
    lab.resize_pool(POOL_BYTES)
    lab.assert_sound("old", snapshots)
    assert lab.web.run("cat /in-memory") == "old"
    assert ended["problem"]["code"] == "disk-full", ended["problem"]


def test_guest_is_thawed_after_kill_while_it_freezes(lab: Lab) -> None:
    lab.web.run(f"printf '{FREEZE_HOOK}' >/hook; chmod +x /hook; touch /hold; killall -9 qemu-ga")
    lab.api.wait_for("/v1/vms/web", lambda vm: not vm["agent"])
    lab.web.run("qemu-ga -d -p /dev/virtio-ports/org.qemu.guest_agent.0 -t /run -f /run/hooked.pid -F/hook")
    lab.api.wait_for("/v1/vms/web", lambda vm: vm["agent"])
    lab.run_with_kill(lambda: lab.web.run("ls /held"), "snapshots")
    lab.assert_sound("old", snapshots=1)
    assert [row["consistency"] for row in lab.node("vm", "snapshot", "list", "web")] == ["frozen"]


@pytest.mark.parametrize("moment", ["while memory is written", "snapshots.create:after"])
def test_snapshot_with_memory_is_complete_after_kill(lab: Lab, moment: str) -> None:
    lab.run_with_kill(moment if ":" in moment else lambda: len(lab.files()) > 1, "snapshots", name="warm", memory=True)
    lab.assert_sound("old", snapshots=1, memory_files=1)
    lab.web.run("echo new | tee /disk/state >/in-memory; sync")
    lab.node("vm", "snapshot", "revert", "web", "--name", "warm", "--yes")
    assert lab.web.run("cat /disk/state /in-memory") == "old old"


@pytest.mark.parametrize("moment", ["after power-off", "while memory is loaded", "snapshots.revert:after"])
def test_revert_is_complete_after_kill(lab: Lab, moment: str) -> None:
    lab.node("vm", "snapshot", "create", "web", "--name", "warm", "--memory")
    lab.web.run("echo new | tee /disk/state >/in-memory; sync")
    (qemu,) = lab.host.qemu_pids()
    conditions = {
        "after power-off": lambda: not start_ticks(qemu),
        "while memory is loaded": lambda: set(lab.host.qemu_pids()) - {qemu},
    }
    lab.run_with_kill(conditions.get(moment, moment), "snapshots/warm/revert")
    lab.assert_sound("old", snapshots=1, memory_files=1)
    assert lab.web.run("cat /in-memory") == "old"


@pytest.mark.parametrize("moment", ["while the image is copied", "volume.link:after", "domains.power_off:after"])
def test_rebuild_is_complete_after_kill(lab: Lab, moment: str) -> None:
    old_disk = lab.disk()
    lab.run_with_kill(moment if ":" in moment else lambda: len(lab.files()) > 1, "rebuild", confirm=True, purge=True)
    lab.web.wait_for_boot()
    lab.assert_sound("")
    assert lab.disk() != old_disk
