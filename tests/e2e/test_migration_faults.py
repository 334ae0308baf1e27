"""Cuts links and kills processes while a real VM migrates. It never runs on both hosts, never reboots, and has all that
it has written. The operation ends, and the other host keeps nothing.

All tests share one VM, which moves between h1 and h2. h3 is the leader.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_host import LabHost
from tests.support.lab.migration_stages import is_all_sent, power_on, stopped
from tests.support.lab.namespaces import wait_until
from tests.support.node_processes import LocalApi

pytestmark = [pytest.mark.lab, pytest.mark.soak]

ADDRESS = "10.78.0.150"
LEADER = "h3"
TIMEOUT_S = 150  # far below the quarter of an hour after which TCP gives up by default
# The guest appends numbered blocks to a file. Its page has the id of this boot, the last number that was flushed, and
# the numbers on the disk, read without the cache.
USER_DATA = """\
#!/bin/sh
mkdir /www/cgi-bin
cat >/www/cgi-bin/written <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
cat /proc/sys/kernel/random/boot_id
tail -n 1 /tmp/flushed
dd if=/disk/numbers iflag=direct bs=1M 2>/dev/null | tr -d ' '
END
echo 0 >/tmp/flushed
chmod +x /www/cgi-bin/written
n=1
while printf '%1023d\\n' $n >>/disk/numbers && sync; do
    echo $n >>/tmp/flushed
    n=$((n + 1))
    usleep 300000
done &
"""


@pytest.fixture(scope="module")
def cluster(tiny: Path) -> Iterator[LabCluster]:
    """Three voters, and the VM ``web``."""
    with LabCluster() as lab:
        lab.start_nodes(tiny)
        script = lab.state / "user-data"
        script.write_text(USER_DATA)
        options = ("--image", "tiny", "--network", "lab", "--memory", "128", "--address", ADDRESS)
        lab.nodes["h1"]("vm", "create", "web", *options, "--user-data", str(script))
        for name in ("h2", "h3"):
            lab.join(name)
        lab.wait_for_voters(3)
        lab.nodes[LEADER]("membership", "lead", LEADER, "--order", "first")
        wait_until(lambda: lab.hosts["h1"].answers_ping(ADDRESS), 180, "the guest to boot")
        yield lab


class Migration:
    """One migration of the VM to the other host."""

    def __init__(self, cluster: LabCluster) -> None:
        self.cluster = cluster
        self._api = LocalApi(cluster.hosts[LEADER].root)
        vm = self._api.call("GET", "/v1/vms/web")
        self._vm = vm["id"]
        self.source = cluster.hosts[vm["node"]]
        self.target = cluster.hosts["h2" if vm["node"] == "h1" else "h1"]
        self._boot, _ = self._read_guest()
        self._operation = ""

    @contextmanager
    def held_at(self, stage: str) -> Iterator[None]:
        """Start the migration, and keep it at a stage during the block.

        ``preparing``: the target is not ready. ``copying``: the disk is mirrored, and memory is sent. ``paused``: the
        guest is paused, and the source waits for the target's libvirt. ``sent``: the guest is off on the source, and
        the log does not know yet.
        """
        if stage == "preparing":
            with stopped(self._agent(self.target)):
                self._start()
                yield
            return
        self._start()
        wait_until(lambda: "Memory processed" in self._virsh("domjobinfo"), TIMEOUT_S, "the copy of the memory")
        if stage == "copying":
            yield
        elif stage == "paused":
            with stopped(self.cluster.nodes[self.target.name].pids("libvirtd")):
                self._remove_limit()
                wait_until(lambda: is_all_sent(self.source), TIMEOUT_S, "the source to send the last data")
                yield
        else:
            with stopped(self._agent(self.source)):
                self._remove_limit()
                wait_until(lambda: not power_on(self.source), TIMEOUT_S, "the guest to be off on the source")
                yield

    def wait_for_end(self) -> str:
        """The last state of the operation."""

        def find_end() -> str:
            state = self._api.call("GET", f"/v1/operations/{self._operation}")["state"]
            return "" if state == "running" else str(state)

        return wait_until(find_end, TIMEOUT_S, "the end of the operation")

    def wait_until_guest_writes(self) -> None:
        """Wait for a new block on the disk, and check all earlier ones."""
        _, flushed = self._read_guest()
        wait_until(lambda: self._read_guest()[1] > flushed, TIMEOUT_S, "the guest to write")

    def wait_until_source_gives_up(self) -> None:
        """Wait until the source has no connection to the target any more, and runs the guest."""
        node = self.cluster.nodes[self.source.name]
        wait_until(lambda: not node.pids("__migration-channel"), TIMEOUT_S, "the source to give up")
        self.wait_until_guest_writes()

    def check_result(self, *, has_moved: bool) -> None:
        """The same guest runs on the expected host, and nothing of it is on the other one."""
        assert self.wait_for_end() == ("done" if has_moved else "failed")
        here, other = (self.target, self.source) if has_moved else (self.source, self.target)
        storage = other.root / "var/lib/girginosvm/storage"
        wait_until(lambda: not list(storage.glob("*.qcow2")), TIMEOUT_S, f"{other.name} to delete its disk")
        assert not other.qemu_pids()
        assert not other.run("virsh", "list", "--all", "--name").stdout.strip()
        self.wait_until_guest_writes()
        assert self._read_guest()[0] == self._boot
        assert self.cluster.nodes[LEADER].wait_state("web", "running")["node"] == here.name

    def watch_target(self, ended: threading.Event) -> None:
        """Fail if the target runs the guest while the source has it, or before the log says so."""
        while not ended.wait(0.01):
            if power_on(self.target) == "running":
                assert not self.source.qemu_pids()
                assert LocalApi(self.target.root).call("GET", "/v1/vms/web")["node"] == self.target.name

    def _start(self) -> None:
        def request() -> Any:
            answer = self._api.call("POST", "/v1/vms/web/migrate", {"target": self.target.name, "bandwidth_mib_s": 1})
            return answer.get("operation")

        self._operation = wait_until(request, TIMEOUT_S, "the migration to start")

    def _agent(self, host: LabHost) -> list[int]:
        return self.cluster.nodes[host.name].main_pids("girginosvm", "agent", "--child-of")

    def _virsh(self, command: str, *options: str) -> str:
        return self.source.run("virsh", command, self._vm, *options, check=False).stdout

    def _remove_limit(self) -> None:
        self.source.run("virsh", "migrate-setspeed", self._vm, "10000")

    def _read_guest(self) -> tuple[str, int]:
        """The id of the guest's boot, and how many blocks it has flushed. All of them must be on its disk."""
        boot, flushed, *numbers = self.source.fetch_page(ADDRESS, "/cgi-bin/written").split()
        assert numbers[: int(flushed)] == [str(number + 1) for number in range(int(flushed))]
        return boot, int(flushed)


@pytest.fixture
def migration(cluster: LabCluster) -> Iterator[Migration]:
    """A migration that has not started, in a cluster without faults."""
    node = cluster.nodes[LEADER]
    cluster.wait_for_voters(3)
    wait_until(lambda: {row["state"] for row in node("node", "list")} == {"ready"}, TIMEOUT_S, "all nodes")
    wait_until(lambda: cluster.wait_for_leader() == LEADER, TIMEOUT_S, f"{LEADER} to lead")
    planned, ended = Migration(cluster), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        watching = pool.submit(planned.watch_target, ended)
        yield planned
        ended.set()
        cluster.switch.restore_links()
        watching.result()


@pytest.mark.parametrize("cut", ["between", "source", "target"])
@pytest.mark.parametrize("stage", ["preparing", "copying", "paused", "sent"])
def test_cut_link_leaves_vm_on_one_host(cluster: LabCluster, migration: Migration, stage: str, cut: str) -> None:
    """``cut``: the link between source and target, or all links of one of them."""
    source, target = migration.source.name, migration.target.name
    sides = {"between": (source, target), "source": (source,), "target": (target,)}[cut]
    with migration.held_at(stage):
        cluster.switch.partition(*sides)
    if cut != "between":
        wait_until(lambda: not cluster.membership(sides[0])["quorum"], TIMEOUT_S, "the node to lose its quorum")
    if stage == "sent" and cut != "between":
        assert (power_on(migration.source), power_on(migration.target)) == ("", "paused")
    elif cut != "source":
        migration.wait_for_end()
        migration.wait_until_guest_writes()
    elif stage == "preparing":  # the source has not connected, and would begin when it is back
        migration.wait_until_guest_writes()
        cluster.nodes[LEADER]("vm", "migrate-cancel", "web", "--no-wait")
    else:
        migration.wait_until_source_gives_up()
    cluster.switch.restore_links()
    migration.check_result(has_moved=stage == "sent")


@pytest.mark.parametrize(
    ("stage", "side", "process"),
    [
        ("copying", "source", "agent"),
        ("copying", "target", "agent"),
        ("copying", "source", "libvirtd"),
        ("copying", "target", "libvirtd"),
        ("copying", "target", "qemu"),
        ("paused", "source", "libvirtd"),
        ("sent", "source", "agent"),
        ("sent", "target", "agent"),
    ],
)
def test_killed_process_leaves_vm_on_one_host(
    cluster: LabCluster, migration: Migration, stage: str, side: str, process: str
) -> None:
    """Fails if the guest runs on the target while the source has it, boots again, loses a flushed block, or leaves a
    domain or disk on the other host. It also fails unless the VM moves exactly when the kill comes at the stage
    `sent`."""
    host = migration.source if side == "source" else migration.target
    with migration.held_at(stage):
        if process == "agent":
            cluster.nodes[host.name].kill("agent")
        elif process == "libvirtd":
            host.kill_libvirtd()
            host.start_libvirtd()
        else:
            (pid,) = host.qemu_pids()
            os.kill(pid, signal.SIGKILL)
    migration.check_result(has_moved=stage == "sent")
