"""Markers in real disks through moves: single disks, pending devices, other formats, and snapshots. No guest boots."""

from __future__ import annotations

import pytest

from girginosvm.core.parsing.units import MIB
from tests.e2e.test_disk_safety import Lab, lab, shared_lab
from tests.support.lab import loop_lvm
from tests.support.lab.disk_moves import disk_path, move, qemu_io, sent_bytes
from tests.support.lab.namespaces import wait_until

__all__ = ["lab", "shared_lab"]
pytestmark = [pytest.mark.lab, pytest.mark.soak]


@pytest.fixture(scope="module", autouse=True)
def pools(shared_lab: Lab) -> None:
    shared_lab.add_pool("lvm", volume_group=loop_lvm.GROUP)
    shared_lab.add_pool("other")


def marked_vm(lab: Lab) -> str:
    """Create a stopped VM with two disks."""
    vm = lab.create("web", start=False)
    lab.do(f"/v1/vms/{vm}/disks", size_gb=1)
    for number in (0, 1):
        qemu_io(lab.cluster, vm, number, f"write -P {number + 1} 1M 1M")
    return vm


def place_with_markers(lab: Lab, vm: str) -> list[str]:
    """Stop the VM, check its markers, and return its node and the pools of its disks."""
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    for number in (0, 1):
        qemu_io(lab.cluster, vm, number, "read -P 0 0 1M", f"read -P {number + 1} 1M 1M")
    return [lab.show(vm)["node"], *(disk["pool"] for disk in lab.show(vm)["disks"])]


def test_running_vm_with_snapshots_sends_each_block_once(lab: Lab) -> None:
    vm = marked_vm(lab)
    qemu_io(lab.cluster, vm, 1, "write -P 7 8M 48M")
    lab.do(f"/v1/vms/{vm}/snapshots", name="first")
    qemu_io(lab.cluster, vm, 1, "write -P 8 40M 32M")
    lab.do(f"/v1/vms/{vm}/start")
    before = sent_bytes(lab.h1)
    move(lab.api, f"/v1/vms/{vm}/migrate", target="h2")
    assert 82 <= (sent_bytes(lab.h1) - before) / MIB < 95
    assert place_with_markers(lab, vm) == ["h2", "default", "default"]
    qemu_io(lab.cluster, vm, 1, "read -P 7 8M 32M", "read -P 8 40M 32M")
    lab.h2.run("qemu-img", "check", disk_path(lab.cluster, vm, 1))
    lab.cluster.nodes["h1"]("vm", "snapshot", "revert", vm, "--name", "first", "--yes")
    qemu_io(lab.cluster, vm, 1, "read -P 7 8M 48M", "read -P 0 56M 16M")


def test_single_disk_moves_to_lvm_and_back_while_running_or_off(lab: Lab) -> None:
    vm = marked_vm(lab)
    first, second = (disk_path(lab.cluster, vm, number) for number in (0, 1))
    lab.do(f"/v1/vms/{vm}/start")
    move(lab.api, f"/v1/vms/{vm}/disks/move", number=1, pool="lvm")
    assert lab.state(lab.h1, vm).startswith("running")
    assert place_with_markers(lab, vm) == ["h1", "default", "lvm"]
    move(lab.api, f"/v1/vms/{vm}/disks/move", number=1, pool="other")
    assert place_with_markers(lab, vm) == ["h1", "default", "other"]
    assert lab.h1.run("ls", first, second, check=False).stdout.split() == [first]


def test_stopped_vm_changes_its_node_and_the_kind_of_its_pool(lab: Lab) -> None:
    vm = marked_vm(lab)
    for node, pool in (("h2", "lvm"), ("h1", "other")):
        move(lab.api, f"/v1/vms/{vm}/migrate", target=node, pool=pool)
        lab.do(f"/v1/vms/{vm}/start")
        assert place_with_markers(lab, vm) == [node, pool, pool]


def test_guest_that_lacks_a_disk_and_a_drive_moves_and_gets_them_at_its_next_start(lab: Lab) -> None:
    vm, node = marked_vm(lab), lab.cluster.nodes["h1"]
    (seed,) = lab.h1.root.glob(f"var/lib/girginosvm/seeds/{vm}*")
    node("image", "upload", "rescue", "--file", str(seed))
    lab.do(f"/v1/vms/{vm}/start")
    while not lab.show(vm)["restart_needed"]:  # until no slot is free
        lab.do(f"/v1/vms/{vm}/disks", size_gb=1)
    last = lab.show(vm)["disks"][-1]["number"]
    qemu_io(lab.cluster, vm, last, "write -P 9 0 1M")
    lab.do(f"/v1/vms/{vm}/settings", iso="rescue")
    lab.do(f"/v1/vms/{vm}/nics", network="lab")
    move(lab.api, f"/v1/vms/{vm}/disks/move", number=last, pool="lvm")
    move(lab.api, f"/v1/vms/{vm}/migrate", pool="other")
    move(lab.api, f"/v1/vms/{vm}/migrate", target="h2")
    assert lab.state(lab.h2, vm).startswith("running")
    assert lab.show(vm)["restart_needed"]
    lab.do(f"/v1/vms/{vm}/reboot", force=True)
    wait_until(lambda: not lab.show(vm)["restart_needed"], 60, "the guest to have all devices")
    assert "cdrom" in lab.h2.run("virsh", "domblklist", "--details", vm).stdout
    assert set(place_with_markers(lab, vm)) == {"h2", "other"}
    qemu_io(lab.cluster, vm, last, "read -P 9 0 1M")
