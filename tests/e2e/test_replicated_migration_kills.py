"""Kills the agent or QEMU, on the source or on the target, at each stage of a migration with real DRBD.

The guest never runs on both hosts and loses no write. The operation ends, one node is the primary, neither allows two,
and the VM is protected again. All tests share one cluster and one VM.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest

from tests.support.lab.counting_vm import CountingVm, shown_counts
from tests.support.lab.drbd_nodes import SplitNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.lab_node import LabNode
from tests.support.lab.migration_stages import is_all_sent, power_on, stopped
from tests.support.lab.warm_standbys import vm_domains

pytestmark = [pytest.mark.lab, pytest.mark.soak]

STAGES = (
    "preparing",  # the source allows two primaries, and the target has done nothing
    "ready",  # both nodes are primaries, and the source has not begun to copy
    "copying",  # both have a QEMU
    "paused",  # the source has sent everything, and waits for the target's libvirt
    "sent",  # the guest is off on the source, and the log does not know yet
    "completed",  # the log has the VM on the target, where it is still paused
)


class Migration:
    """One migration of the VM to its standby node."""

    def __init__(self, vm: CountingVm, resources: ExitStack) -> None:
        source, target = vm.node, vm.standby
        assert isinstance(source, SplitNode)
        assert isinstance(target, SplitNode)
        self.source, self.target, self._vm = source, target, vm
        # An open file can still be read when the source has deleted it.
        self._source_log = resources.enter_context(vm.serial_log(source).open())
        self._source_qemu = source.host.qemu_pids()
        self._operation = ""

    def start(self, bandwidth_mib_s: int = 0) -> None:
        answer = self._vm.cluster.request(f"/v1/vms/{self._vm.id}/migrate", bandwidth_mib_s=bandwidth_mib_s)
        self._operation = f"/v1/operations/{answer['operation']}"

    @contextmanager
    def held_at(self, stage: str) -> Iterator[None]:
        """Start the migration, and keep it at one of ``STAGES`` during the block."""
        with ExitStack() as stack:
            if stage in ("preparing", "ready"):
                self._hold_before_copy(stage, stack)
            else:
                self._hold_during_copy(stage, stack)
            yield
        self._virsh("migrate-setspeed", "10000")

    def kill_agent(self, node: SplitNode) -> None:
        (pid,) = node.agent_pids()
        os.kill(pid, signal.SIGKILL)
        self.restart_agent(node)

    def restart_agent(self, node: SplitNode) -> None:
        self._wait(lambda: not node.agent_pids(), "the end of the agent")
        node.start_process("agent")

    def check_result(self, *, may_reboot: bool) -> bool:
        """Check all promises. Returns whether the VM has moved."""
        vm = self._vm

        def has_ended(operation: Any) -> bool:
            self._virsh("migrate-setspeed", "10000")
            return bool(operation["state"] != "running")

        operation = vm.cluster.wait_for(self._operation, has_ended, "the end of the migration")
        vm.wait_until_protected()
        here, other = vm.node, vm.standby
        has_moved = here is self.target
        assert operation["state"] == ("done" if has_moved else "failed"), operation
        later = vm.wait_for_write(here)
        counts = shown_counts(self._source_log.read()) + (later if has_moved else [])
        assert counts == sorted(set(counts))  # a value is shown again if its write was lost
        self._wait(lambda: not vm_domains(other.host), "the clean-up")
        self._wait(lambda: not any(map(allows_two_primaries, (self.source, self.target))), "one primary to be allowed")
        assert [is_primary(node) for node in (self.source, self.target)] == [not has_moved, has_moved]
        assert not other.qemu_pids()
        # Only a guest that has booted has a QEMU that neither was there before nor has waited for a migration.
        (qemu,) = (self.target if has_moved else self.source).host.qemu_pids()
        has_arrived = "-incoming" in self.target.host.command_lines().get(qemu, ())
        assert may_reboot or has_arrived or qemu in self._source_qemu, operation
        return has_moved

    def watch(self, ended: threading.Event) -> None:
        """Fail if the target runs the guest while the source has a QEMU."""
        while not ended.wait(0.05):
            if power_on(self.target.host) == "running":
                assert not self.source.host.qemu_pids()

    def _hold_before_copy(self, stage: str, stack: ExitStack) -> None:
        with ExitStack() as target_agent:
            target_agent.enter_context(stopped(self.target.agent_pids()))
            self.start(bandwidth_mib_s=1)
            self._wait(lambda: allows_two_primaries(self.source), "the source to allow two primaries")
            if stage == "preparing":
                stack.enter_context(target_agent.pop_all())
                return
            stack.enter_context(stopped(self.source.agent_pids()))
        self._vm.cluster.wait_for(self._operation, lambda reply: "copying" in str(reply["step"]), "the target")

    def _hold_during_copy(self, stage: str, stack: ExitStack) -> None:
        self.start(bandwidth_mib_s=1)
        self._wait(lambda: "Memory processed" in self._virsh("domjobinfo"), "the copy of the memory")
        if stage == "copying":
            return
        pids, condition = {
            "paused": (LabNode(self.target.host).pids("libvirtd"), lambda: is_all_sent(self.source.host)),
            "sent": (self.source.agent_pids(), lambda: not power_on(self.source.host)),
            "completed": (self.target.agent_pids(), lambda: self._vm.node is self.target),
        }[stage]
        stack.enter_context(stopped(pids))
        self._virsh("migrate-setspeed", "10000")
        self._wait(condition, f"the stage {stage}")

    def _wait(self, condition: Callable[[], object], what: str) -> None:
        self._vm.cluster.wait_for(self._operation, lambda _: condition(), what)

    def _virsh(self, command: str, *options: str) -> str:
        return self.source.host.run("virsh", command, self._vm.id, *options, check=False).stdout


def allows_two_primaries(node: SplitNode) -> bool:
    return "allow-two-primaries" in node.kernel.run("drbdsetup", "show", "all").stdout


def is_primary(node: SplitNode) -> bool:
    lines = node.kernel.run("drbdsetup", "events2", "--now").stdout.splitlines()
    return any(line.startswith("exists resource") and "role:Primary" in line for line in lines)


@pytest.fixture(scope="module")
def vm() -> Iterator[CountingVm]:
    with KernelCluster() as cluster:
        yield CountingVm(cluster, memory_mib=1024)  # enough for several connections


@pytest.fixture
def migration(vm: CountingVm) -> Iterator[Migration]:
    """A migration of a protected VM that has not started."""
    vm.wait_until_protected()
    with ExitStack() as resources, ThreadPoolExecutor(1) as pool:
        planned, ended = Migration(vm, resources), threading.Event()
        watching = pool.submit(planned.watch, ended)
        yield planned
        ended.set()
        watching.result()


@pytest.mark.parametrize(
    ("side", "stage"), [*(("source", stage) for stage in STAGES[:4]), *(("target", stage) for stage in STAGES[2:])]
)
def test_killed_qemu_leaves_one_vm_with_its_writes(migration: Migration, side: str, stage: str) -> None:
    with migration.held_at(stage):
        (pid,) = getattr(migration, side).host.qemu_pids()
        os.kill(pid, signal.SIGKILL)
    is_sent = stage in ("sent", "completed")
    has_moved = migration.check_result(may_reboot=side == "source" or is_sent)
    # The migration can do without the source's QEMU when all is sent, and takes a new one before it has begun.
    assert has_moved == is_sent or (side == "source" and stage in ("preparing", "paused"))


@pytest.mark.parametrize("stage", STAGES)
@pytest.mark.parametrize("side", ["source", "target"])
def test_killed_agent_leaves_one_vm_that_never_reboots(migration: Migration, side: str, stage: str) -> None:
    with migration.held_at(stage):
        migration.kill_agent(getattr(migration, side))
    has_moved = migration.check_result(may_reboot=False)
    assert has_moved or stage not in ("sent", "completed")


@pytest.mark.parametrize(
    ("side", "step"),
    [
        ("source", "replicas.set_fencing:after"),
        ("source", "replicas.demote:before"),
        ("source", "replicas.demote:after"),
        ("source", "migrations.discard:after"),
        ("target", "replicas.allow_two_primaries:after"),
        ("target", "replicas.promote:after"),
        ("target", "domains.start:after"),
        ("target", "replicas.set_fencing:after"),
    ],
)
def test_agent_that_is_killed_between_stages_leaves_one_vm(migration: Migration, side: str, step: str) -> None:
    node = getattr(migration, side)
    node.fuse.write_text(f"agent/{step}")
    migration.start()
    migration.restart_agent(node)
    assert not node.fuse.exists()
    has_moved = migration.check_result(may_reboot=False)
    # A source that starts again gives the migration up if the target is ready by then.
    assert has_moved or (side, step) == ("source", "replicas.set_fencing:after")


def test_vm_boots_on_the_target_when_the_source_loses_its_power(vm: CountingVm) -> None:
    vm.wait_until_protected()
    with ExitStack() as resources:
        migration = Migration(vm, resources)
        source, target = migration.source, migration.target
        with migration.held_at("copying"):
            assert vm.cluster.api.call("GET", f"/v1/vms/{vm.id}/ha/explanation")["state"] == "protected"
            assert is_primary(target)
            last = vm.wait_for_write(source)[-1]
            source.power_off()
            vm.wait_for_failover(target)
            assert vm.wait_for_write(target)[0] > last
            source.boot()
    vm.wait_until_protected()
    assert (vm.node, source.qemu_pids(), is_primary(source)) == (target, [], False)


def test_vm_fails_over_when_the_source_has_lost_its_agent_and_the_guest_has_left(vm: CountingVm) -> None:
    """The guard and DRBD of the source continue, so the target has to cut a connected primary off."""
    vm.wait_until_protected()
    with ExitStack() as resources:
        migration = Migration(vm, resources)
        source, target = migration.source, migration.target
        last = vm.wait_for_write(source)[-1]
        with migration.held_at("sent"):
            facts = vm.wait_for_failover(target)["facts"]
            assert (facts["rule"], facts["connected"]) == ("slow", True)
            assert vm.wait_for_write(target)[0] > last
    vm.wait_until_protected()
    assert (vm.node, source.qemu_pids(), is_primary(source)) == (target, [], False)
