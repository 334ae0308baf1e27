"""``selftest --host`` on a host with its own libvirtd and packet filter, which has a running VM."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.host.selftest_names import SELFTEST_VM
from girginosvm.features.administration.selftest.trial_vm import QEMU_LOG, uses_vhost
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import CHECKOUT, NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab

STEPS = [
    "libvirt",
    "resources",
    "KVM",
    "filter",
    "disks",
    "bridge",
    "start",
    "guest",
    "vhost-net",
    "snapshot",
    "revert",
    "worker",
    "disk scan",
    "updates",
]


@pytest.fixture(scope="module")
def node(host: LabHost, tiny: Path) -> LabNode:
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "pool", "add", *NETWORK_OPTIONS)
    node("vm", "create", "web", "--image", "tiny", "--memory", "128", "--network", "lab")
    node.wait_state("web", "running")
    return node


def selftest_command(node: LabNode) -> list[str]:
    # A test run in the background of a shell ignores Ctrl-C, and its children would inherit that.
    program = ["env", "--default-signal=INT", sys.executable, "-m", "girginosvm"]
    return [*program, "selftest", "--host", "--root", str(node.host.root)]


def selftest(node: LabNode) -> tuple[int, list[str]]:
    done = subprocess.run(selftest_command(node), cwd=CHECKOUT, capture_output=True, text=True, check=False)
    return done.returncode, (done.stdout + done.stderr).splitlines()


def host_state(node: LabNode) -> tuple[object, ...]:
    """All that a test could leave or change: files, domains, processes, network devices and filters."""
    host = node.host
    files = host.run("find", str(host.state), "-name", f"*{SELFTEST_VM[:8]}*", "-o", "-name", "*selftest*", check=False)
    domains = host.run("virsh", "list", "--all", "--name").stdout
    devices = host.run("ls", "/sys/class/net").stdout
    filters = host.run("nft", "--stateless", "list", "table", "bridge", "girginosvm").stdout
    return files.stdout, domains, host.qemu_pids(), devices, filters


@contextlib.contextmanager
def selftest_with_running_vm(node: LabNode) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(selftest_command(node), cwd=CHECKOUT, stdout=subprocess.PIPE, text=True) as process:
        wait_until(lambda: len(node.host.qemu_pids()) == 2, 60, "the VM of the test")
        yield process


def test_selftest_passes_on_cordoned_node_and_changes_nothing(node: LabNode) -> None:
    node("node", "cordon", node.host.name)
    before, events = host_state(node), node("event", "list")
    code, lines = selftest(node)
    assert code == 0, lines
    assert [line.partition(":")[0] for line in lines[1:-1]] == [*STEPS, "delete", "SELinux"]
    assert f"start: ok: QEMU runs as user {node.host.qemu_account}" in lines
    is_emulated = node("node", "list")[0]["acceleration"] == "tcg"
    assert any(line.startswith("KVM: warning: VMs are emulated") for line in lines) == is_emulated
    assert host_state(node) == before
    assert node("event", "list") == events


def test_vm_of_selftest_has_a_filter_is_not_listed_and_is_deleted_after_ctrl_c(node: LabNode) -> None:
    before = host_state(node)
    with selftest_with_running_vm(node) as process:
        assert "ip saddr 192.0.2.2 accept" in node.host.run("nft", "list", "table", "bridge", "girginosvm").stdout
        assert uses_vhost(node.host.run("cat", str(QEMU_LOG)).stdout) is not None
        process.send_signal(signal.SIGINT)
        assert process.wait(30) == 130

    def is_clean() -> bool:
        assert [vm["name"] for vm in node("vm", "list")] == ["web"]
        return host_state(node) == before

    wait_until(is_clean, 60, "the end of the test")


@pytest.mark.soak
def test_vm_of_selftest_is_deleted_after_the_agent_was_killed(node: LabNode) -> None:
    before = host_state(node)
    with selftest_with_running_vm(node) as process:
        node.kill("agent")
        assert process.wait(30) == 8
    wait_until(lambda: host_state(node) == before, 60, "the new agent to delete the VM")
    node.wait_ready()


def test_pool_that_qemu_cannot_reach_fails_with_the_message_of_the_host(node: LabNode) -> None:
    before, pool = host_state(node), node.host.root / "var/lib/girginosvm/storage"
    os.chmod(pool, 0o700)
    try:
        code, lines = selftest(node)
    finally:
        os.chmod(pool, 0o755)
    assert code == 1, lines
    assert lines[-1].startswith("step start failed: "), lines
    assert "Permission denied" in lines[-1]
    assert f"QEMU's user must reach the pool: namei -l {pool}" in lines[-1]
    assert host_state(node) == before


def test_nearly_full_pool_postpones_the_test(node: LabNode) -> None:
    pool = str(node.host.root / "var/lib/girginosvm/storage")
    node.host.run("mount", "-t", "tmpfs", "-o", "size=100m,mode=755", "tmpfs", pool)
    try:
        code, lines = selftest(node)
    finally:
        node.host.run("umount", "--lazy", pool)
    assert code == 7, lines
    assert lines[-1].startswith("the host was not tested: 100 MiB are free in "), lines


def test_stopped_libvirt_fails_the_first_step(node: LabNode) -> None:
    node.host.kill_libvirtd()
    try:
        code, lines = selftest(node)
    finally:
        node.host.start_libvirtd()
    assert code == 1, lines
    assert lines[-1].startswith("step libvirt failed: "), lines
    assert "libvirtd.socket" in lines[-1]


@pytest.mark.soak
def test_selftest_passes_without_a_quorum(tiny: Path) -> None:
    with LabCluster(2) as cluster:
        cluster.start_nodes(tiny)
        cluster.join("h2")
        cluster.hosts["h1"].power_off()
        wait_until(lambda: not cluster.membership("h2")["quorum"], 60, "the end of the quorum")
        code, lines = selftest(cluster.nodes["h2"])
        assert code == 0, lines
