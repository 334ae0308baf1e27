"""UEFI variables, the TPM, limits and a pause through migrations, clones and snapshots, with real libvirt and QEMU."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.boot_entry_guest import boot_entry_disk, boot_numbers, write_small_firmware
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_node import LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

OPTIONS = ("--image", "tiny", "--network", "lab", "--node", "h1", "--memory", "128")
UEFI = ("--firmware", "uefi")


@pytest.fixture(scope="module")
def lab() -> Iterator[LabCluster]:
    """The image ``tiny`` is the guest that needs its boot entry. h2 prefers another firmware build than h1."""
    with LabCluster(2) as cluster:
        small = cluster.hosts["h2"].root / "firmware"
        write_small_firmware(small)
        cluster.hosts["h2"].run("mount", "--bind", str(small), "/usr/share/qemu/firmware")
        cluster.start_nodes(boot_entry_disk())
        cluster.join("h2")
        yield cluster


@pytest.fixture
def node(lab: LabCluster) -> Iterator[LabNode]:
    node = lab.nodes["h1"]
    yield node
    for vm in node("vm", "list"):
        node("vm", "delete", vm["id"], "--force", "--purge", "--yes")


def wait_for_boot(node: LabNode, vm: str, number: int) -> None:
    def has_booted() -> bool:
        text = node.run_text("vm", "serial", vm)
        assert "No bootable option" not in text, text
        return number in boot_numbers(text)

    wait_until(has_booted, 180, f"boot {number} of {vm}")


def variable_files(node: LabNode, vm: str) -> list[Path]:
    return list((node.host.state / "libvirt/qemu/nvram").glob(f"*-{vm[:8]}_VARS*"))


def test_boot_entry_stays_through_rename_and_migration_to_other_firmware(lab: LabCluster, node: LabNode) -> None:
    vm = node("vm", "create", "old", *OPTIONS, *UEFI)["vm"]
    wait_for_boot(node, vm, 1)
    node("vm", "set", vm, "--name", "new")
    wait_until(lambda: len(node("node", "numa")) == 2, 90, "the report of h2")
    node("vm", "migrate", vm, "--target", "h2", timeout=300)
    node("vm", "stop", vm, "--force")
    node("vm", "start", vm)
    wait_for_boot(node, vm, 2)
    assert len(variable_files(lab.nodes["h2"], vm)) == 1
    clone = node("vm", "clone", vm, "copy", timeout=300)["vm"]  # it gets the firmware of h2
    wait_for_boot(node, clone, 3)
    assert [path.suffix for path in variable_files(lab.nodes["h2"], clone)] == [".qcow2"]


def test_clone_of_running_vm_has_its_boot_entry_and_its_tpm(node: LabNode) -> None:
    def tpm_state(vm: str) -> bytes:
        return (node.host.state / "libvirt/swtpm" / vm / "tpm2/tpm2-00.permall").read_bytes()

    vm = node("vm", "create", "source", *OPTIONS, *UEFI, "--tpm")["vm"]
    wait_for_boot(node, vm, 1)
    node.host.run("virsh", "suspend", vm)
    clone = node("vm", "clone", vm, "copy", "--no-start", timeout=300)["vm"]
    assert tpm_state(clone) == tpm_state(vm)
    node("vm", "start", clone)
    wait_for_boot(node, clone, 2)
    assert node.host.run("virsh", "domstate", vm).stdout.strip() == "paused"


def test_variables_from_before_a_change_to_bios_are_reset_and_purged(node: LabNode) -> None:
    """With the old variables, which have no keys, Secure Boot would check nothing."""
    vm = node("vm", "create", "detour", *OPTIONS, *UEFI)["vm"]
    node("vm", "stop", vm, "--force")
    node("vm", "set", vm, "--firmware", "bios")
    assert variable_files(node, vm)
    node("vm", "set", vm, *UEFI, "--secure-boot")
    assert not variable_files(node, vm)
    other = node("vm", "create", "purged", *OPTIONS, *UEFI)["vm"]
    node("vm", "stop", other, "--force")
    node("vm", "set", other, "--firmware", "bios")
    node("vm", "delete", other, "--purge", "--yes")
    assert not variable_files(node, other)


def test_snapshots_leave_guest_paused_only_if_it_was(node: LabNode) -> None:
    def state() -> str:
        return node.host.run("virsh", "domstate", vm).stdout.strip()

    vm = node("vm", "create", "paused", *OPTIONS)["vm"]
    node("vm", "snapshot", "create", vm, "--name", "running", "--memory")
    assert state() == "running"
    node("vm", "snapshot", "revert", vm, "--name", "running", "--yes")
    node.host.run("virsh", "suspend", vm)
    for name, options in (("a", ()), ("b", ("--memory",)), ("c", ("--memory",)), ("d", ())):
        node("vm", "snapshot", "create", vm, "--name", name, *options)
        assert state() == "paused"
    node("vm", "snapshot", "rm", vm, "--name", "b", "--yes")
    node.host.run("virsh", "resume", vm)
    assert state() == "running"


def test_revert_with_memory_neither_restores_nor_lifts_a_limit(node: LabNode) -> None:
    """The kernel of these hosts may lack what a network limit needs; ``test_saved_definition.py`` covers that one."""

    def limit_after_revert(snapshot: str) -> str:
        node("vm", "snapshot", "revert", vm, "--name", snapshot, "--yes")
        words = node.host.run("virsh", "blkdeviotune", vm, "vda", "--live").stdout.split()
        return words[words.index("total_iops_sec") + 2]

    vm = node("vm", "create", "limited", *OPTIONS)["vm"]
    node("vm", "snapshot", "create", vm, "--name", "free", "--memory")
    node("vm", "set", vm, "--disk-iops", "100")
    node("vm", "snapshot", "create", vm, "--name", "limited", "--memory")
    assert limit_after_revert("free") == "100"
    node("vm", "set", vm, "--disk-iops", "0")
    assert limit_after_revert("limited") == "0"
