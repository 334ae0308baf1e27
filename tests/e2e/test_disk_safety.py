"""Disks, and what belongs to them, through moves, clones and reverts, with real libvirt and QEMU on two hosts."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from tests.support.lab import loop_lvm
from tests.support.lab.cluster import LabCluster
from tests.support.lab.disk_moves import qemu_io
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi, create_qcow2

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def within(seconds: float, condition: Callable[[], object]) -> bool:
    """Whether the condition becomes true in time."""
    end = time.monotonic() + seconds
    while not condition() and time.monotonic() < end:
        time.sleep(0.2)
    return bool(condition())


class Lab:
    """h1 and h2. The image ``tiny`` has a Linux guest, and ``blank`` none."""

    def __init__(self, cluster: LabCluster) -> None:
        self.cluster, self.h1, self.h2 = cluster, cluster.hosts["h1"], cluster.hosts["h2"]
        self.api = LocalApi(self.h1.root)

    def request(self, path: str, method: str = "POST", **body: Any) -> Any:
        answer = self.api.call(method, path, body)
        assert "operation" in answer, answer
        return answer

    def operation(self, answer: Any) -> Any:
        return self.api.call("GET", f"/v1/operations/{answer['operation']}")

    def end(self, answer: Any) -> Any:
        assert within(240, lambda: self.operation(answer)["state"] != "running"), self.operation(answer)
        return self.operation(answer)

    def do(self, path: str, method: str = "POST", **body: Any) -> Any:
        answer = self.request(path, method, **body)
        assert self.end(answer)["state"] == "done", self.operation(answer)
        return answer

    def create(self, name: str, **options: Any) -> str:
        body = {"name": name, "image": "blank", "memory_mb": 64, "network": "lab", "node": "h1"} | options
        return str(self.do("/v1/vms", **body)["vm"])

    def show(self, vm: str) -> Any:
        return self.api.call("GET", f"/v1/vms/{vm}")

    def pool(self, name: str) -> Any:
        return next(pool for pool in self.api.call("GET", "/v1/pools")["items"] if pool["name"] == name)

    def report(self, pool: str) -> Any:
        """What h1 has reported about a pool."""
        return next(report for report in self.pool(pool)["nodes"] if report["node"] == "h1")

    def add_pool(self, name: str, size_bytes: int = 0, **place: str) -> Path:
        """With a size it is on a file system of its own on h1. Returns its directory there."""
        directory = self.h1.root / "srv" / name
        if size_bytes:
            directory.mkdir(parents=True)
            self.h1.run("mount", "-t", "tmpfs", "-o", f"size={size_bytes},mode=755", name, str(directory))
        self.api.call("POST", "/v1/pools", {"name": name, **(place or {"path": f"/srv/{name}"})})
        wait_until(lambda: len(self.pool(name)["nodes"]) == 2, 60, "the reports of the pool")
        return directory

    def state(self, host: LabHost, vm: str) -> str:
        return host.run("virsh", "domstate", "--reason", vm, check=False).stdout.strip()

    def files(self, host: LabHost, directory: Path | str, vm: str) -> list[str]:
        return [name for name in host.run("ls", str(directory)).stdout.split() if vm in name]


@pytest.fixture(scope="module")
def shared_lab(tiny: Path) -> Iterator[Lab]:
    with LabCluster(2) as cluster:
        for host in cluster.hosts.values():
            loop_lvm.install(host)
        cluster.start_nodes(tiny)
        cluster.join("h2")
        cluster.nodes["h1"]("image", "upload", "blank", "--file", str(create_qcow2(cluster.state / "blank.qcow2")))
        lab = Lab(cluster)
        wait_until(lambda: len(lab.pool("default")["nodes"]) == 2, 60, "the report of h2")
        yield lab


@pytest.fixture
def lab(shared_lab: Lab) -> Iterator[Lab]:
    """The lab without VMs."""
    yield shared_lab
    for vm in shared_lab.api.call("GET", "/v1/vms")["items"]:
        answer = shared_lab.api.call("DELETE", f"/v1/vms/{vm['id']}", {"force": True, "purge": True})
        if "operation" in answer:
            shared_lab.end(answer)


@pytest.mark.parametrize("moment", ["before", "during"])
def test_migration_keeps_disk_that_guest_has_ejected(lab: Lab, moment: str) -> None:
    vm = lab.create("web", image="tiny", memory_mb=192, start=False)
    lab.do(f"/v1/vms/{vm}/disks", size_gb=1)
    lab.do(f"/v1/vms/{vm}/start")
    guest = Guest(lab.cluster.nodes["h1"])
    guest.wait_for_boot()
    assert guest.run("echo marker >/dev/vdc; sync; head -c 6 /dev/vdc") == "marker"
    # What "Safely Remove Hardware" does in Windows.
    slot = "grep -l $(readlink -f /sys/block/vdc | cut -d/ -f6 | cut -d. -f1) /sys/bus/pci/slots/*/address"
    if moment == "before":
        guest.run(f"echo 0 >$(dirname $({slot}))/power")
        wait_until(lambda: "vdc" not in lab.h1.run("virsh", "domblklist", vm).stdout, 30, "the disk to be ejected")
        assert within(10, lambda: lab.show(vm)["restart_needed"]), "the node notices it only at its next regular round"
        answer = lab.api.call("POST", f"/v1/vms/{vm}/migrate", {"target": "h2"})
    else:
        guest.run("dd if=/dev/urandom of=/dev/vdc bs=1M seek=1 count=48 conv=fsync")
        answer = lab.request(f"/v1/vms/{vm}/migrate", target="h2", bandwidth_mib_s=8)
        wait_until(lambda: lab.operation(answer).get("progress") is not None, 60, "the copy")
        guest.run(f"echo 0 >$(dirname $({slot}))/power")
    result = lab.end(answer)["state"] if "operation" in answer else answer["code"]
    lab.do(f"/v1/vms/{vm}/reboot", force=True)
    guest.wait_for_boot()
    content = guest.run("head -c 6 /dev/vdc | tr '\\0' 0")
    on_source = lab.files(lab.h1, lab.h1.root / "var/lib/girginosvm/storage", vm)
    assert content == "marker", f"migration: {result}; the disk begins with {content!r}; files on h1: {on_source}"


def test_linked_clone_and_disk_on_lvm_keep_their_pools_and_their_data(lab: Lab) -> None:
    lab.add_pool("lvm", volume_group=loop_lvm.GROUP)
    vm = lab.create("web", image="tiny", memory_mb=192, start=False)
    lab.do(f"/v1/vms/{vm}/disks", size_gb=1, pool="lvm")
    lab.do(f"/v1/vms/{vm}/start")
    guest = Guest(lab.cluster.nodes["h1"])
    guest.wait_for_boot()
    guest.run("echo marker >/dev/vdc; sync")
    lab.do(f"/v1/vms/{vm}/migrate", target="h2")
    assert [disk["pool"] for disk in lab.show(vm)["disks"]] == ["default", "lvm"]
    lab.do(f"/v1/vms/{vm}/reboot", force=True)
    guest.wait_for_boot()
    assert guest.run("head -c 6 /dev/vdc") == "marker"


@pytest.mark.parametrize("place", [{"target": "h2"}, {"pool": "other"}], ids=["node", "pool"])
def test_forced_stop_during_a_copy_keeps_the_disk_and_deletes_the_copy(lab: Lab, place: dict[str, str]) -> None:
    directory = lab.add_pool("other")
    vm = lab.create("web", image="tiny", memory_mb=192, start=False)
    lab.do(f"/v1/vms/{vm}/disks", size_gb=1)
    lab.do(f"/v1/vms/{vm}/start")
    guest = Guest(lab.cluster.nodes["h1"])
    guest.wait_for_boot()
    # Only a flushed write survives a cut of the power, and `sync` flushes no disk that lacks a file system.
    guest.run("dd if=/dev/urandom of=/dev/vdc bs=1M count=80; echo marker | dd of=/dev/vdc conv=fsync")
    answer = lab.request(f"/v1/vms/{vm}/migrate", bandwidth_mib_s=1, **place)
    wait_until(lambda: lab.operation(answer).get("progress") is not None, 60, "the copy")
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    assert lab.operation(answer)["problem"]["code"] == "migration-cancelled"
    copies = ((lab.h1, directory), (lab.h2, lab.h2.root / "var/lib/girginosvm/storage"))
    wait_until(lambda: not any(lab.files(*copy, vm) for copy in copies), 60, "the copies to be deleted")
    assert not lab.state(lab.h2, vm)
    lab.do(f"/v1/vms/{vm}/start")
    guest.wait_for_boot()
    assert guest.run("head -c 6 /dev/vdc") == "marker"


@contextmanager
def unmounted(lab: Lab, pool: str, directory: Path) -> Iterator[None]:
    """Take the file system of a pool away from h1, as after a boot at which its mount has failed."""
    aside, before = lab.h1.root / f"{pool}-aside", lab.report(pool)
    aside.mkdir()
    lab.h1.run("mount", "--move", str(directory), str(aside))
    try:
        keys = ("capacity_bytes", "problem")
        wait_until(lambda: any(lab.report(pool).get(key) != before.get(key) for key in keys), 90, "the next report")
        yield
    finally:
        lab.h1.run("mount", "--move", str(aside), str(directory))


def test_purge_while_the_pool_is_not_mounted_deletes_the_disk_in_the_end(lab: Lab) -> None:
    directory = lab.add_pool("purged", 4 * GIB)
    vm = lab.create("web", pool="purged", start=False)
    with unmounted(lab, "purged", directory):
        answer = lab.request(f"/v1/vms/{vm}", "DELETE", purge=True)
        assert lab.end(answer)["problem"]["code"] == "pool-unavailable"
        assert not lab.h1.run("ls", "-A", str(directory)).stdout
    wait_until(lambda: not lab.api.call("GET", "/v1/vms")["items"], 120, "the deletion")
    assert not lab.files(lab.h1, directory, vm)


def test_vm_keeps_its_disk_when_it_is_migrated_to_a_pool_that_is_not_mounted(lab: Lab) -> None:
    directory = lab.add_pool("data", 4 * GIB)
    vm = lab.create("web", node="h2", pool="data")
    with unmounted(lab, "data", directory):
        _, answer = lab.api.request("POST", f"/v1/vms/{vm}/migrate", {"target": "h1"})
        assert answer["code"] == "pool-faulty"
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    assert not lab.end(lab.request(f"/v1/vms/{vm}/start"))["problem"]


def test_failed_move_frees_the_file_system_that_it_has_filled(lab: Lab) -> None:
    directory = lab.add_pool("one", 8 * GIB)
    lab.add_pool("two", path="/srv/one/two")  # on the same file system
    write = "dd if=/dev/urandom of=/dev/vda bs=512 count=1 seek=$((n * 128)) conv=fsync"  # a new cluster each time
    script = f"#!/bin/sh\nn=2000; while n=$((n + 1)); {write}; do usleep 20000; done >/dev/null 2>&1 &\n"
    vm = lab.create("web", image="tiny", memory_mb=192, pool="one", user_data=script)
    Guest(lab.cluster.nodes["h1"], vm).wait_for_boot()
    answer = lab.request(f"/v1/vms/{vm}/migrate", pool="two", bandwidth_mib_s=4)
    wait_until(lambda: "<mirror" in lab.h1.run("virsh", "dumpxml", vm).stdout, 60, "the copy")
    space = os.statvfs(f"/proc/{lab.h1.pid}/root{directory}")
    used_bytes = (space.f_blocks - space.f_bfree) * space.f_frsize
    lab.h1.run("mount", "-o", f"remount,size={used_bytes + 12 * MIB}", str(directory))  # others have filled it
    assert lab.end(answer)["state"] == "failed"
    is_deleted = within(40, lambda: not lab.files(lab.h1, directory / "two", vm))
    facts = (lab.state(lab.h1, vm), lab.show(vm)["problem"], lab.h1.run("du", "-h", str(directory / "two")).stdout)
    assert is_deleted, str(facts)


def test_guest_stays_with_its_data_when_the_target_of_its_migration_runs_full(lab: Lab) -> None:
    directory, source = lab.add_pool("tight", 8 * GIB), lab.h2
    vm = lab.create("web", node="h2", memory_mb=1024, pool="tight", start=False)
    qemu_io(lab.cluster, vm, 0, "write -P 7 0 128M")
    lab.do(f"/v1/vms/{vm}/start")
    pids = source.qemu_pids()
    answer = lab.request(f"/v1/vms/{vm}/migrate", target="h1", bandwidth_mib_s=8)
    wait_until(lambda: lab.operation(answer).get("progress") is not None, 60, "the copy")
    lab.h1.run("mount", "-o", "remount,size=96M", str(directory))  # others have filled it
    assert "space" in lab.end(answer)["problem"]["detail"]
    assert (source.qemu_pids(), lab.state(source, vm).split()[0]) == (pids, "running")
    wait_until(lambda: not lab.files(lab.h1, directory, vm), 60, "the target to delete its copy")
    lab.h1.run("mount", "-o", "remount,size=8G", str(directory))
    wait_until(lambda: lab.report("tight")["free_bytes"] > GIB, 90, "the free space")
    lab.do(f"/v1/vms/{vm}/migrate", target="h1")
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    qemu_io(lab.cluster, vm, 0, "read -P 7 0 128M")


def test_space_of_a_forgotten_disk_is_not_offered_to_new_disks(lab: Lab) -> None:
    directory = lab.add_pool("small", 5 * GIB // 4)
    vm = lab.create("old", pool="small", start=False)
    path = f"{lab.h1.root}{lab.show(vm)['disks'][0]['path']}"
    lab.h1.run("qemu-io", "-c", "write -P 7 0 300M", path, timeout=200)
    lab.do(f"/v1/vms/{vm}", "DELETE")
    disk = next(row for row in lab.api.call("GET", "/v1/disks")["items"] if row["vm"] == "old")
    lab.api.call("DELETE", f"/v1/disks/{disk['id']}")  # storage disk forget
    wait_until(lambda: lab.report("small")["free_bytes"] < GIB, 60, "the report of the pool")
    pool, free_bytes = lab.pool("small"), lab.report("small")["free_bytes"]
    lab.h1.run("umount", str(directory))
    free_mib, available_mib = free_bytes // MIB, pool["available_bytes"]["h1"] // MIB
    assert available_mib <= free_mib, f"{available_mib} MiB are offered to new disks, and {free_mib} MiB are free"


def test_revert_with_memory_keeps_the_present_disk_limit(lab: Lab) -> None:
    vm = lab.create("web")
    lab.do(f"/v1/vms/{vm}/snapshots", name="warm", memory=True)
    lab.do(f"/v1/vms/{vm}/settings", disk_iops=100)
    assert "total_iops_sec : 100" in lab.h1.run("virsh", "blkdeviotune", vm, "vda", "--live").stdout
    lab.do(f"/v1/vms/{vm}/snapshots/warm/revert")
    shown, tuning = lab.show(vm), lab.h1.run("virsh", "blkdeviotune", vm, "vda", "--live").stdout
    in_force = next(line for line in tuning.splitlines() if line.startswith("total_iops_sec "))
    assert in_force.endswith(" 100"), f"shown: {shown['limits']}, restart: {shown['restart_needed']}; QEMU: {in_force}"


def test_slow_source_keeps_the_tpm_of_a_deleted_vm_only_with_its_disks(lab: Lab) -> None:
    vm = lab.create("locked", tpm=True, firmware="uefi", memory_mb=128, node="h2")
    node = lab.cluster.nodes["h2"]
    (agent,) = node.main_pids("girginosvm", "agent", "--child-of")
    answer = lab.request(f"/v1/vms/{vm}/migrate", target="h1")
    while lab.show(vm)["node"] != "h1":
        assert lab.operation(answer)["state"] == "running", lab.operation(answer)
    os.kill(agent, signal.SIGSTOP)
    try:
        lab.end(answer)
        lab.do(f"/v1/vms/{vm}", "DELETE", force=True, purge=True)
    finally:
        os.kill(agent, signal.SIGKILL)
    wait_until(lambda: not lab.state(lab.h2, vm), 90, "h2 to delete the domain")
    is_retained = within(10, lambda: any(row["vm"] == "locked" for row in lab.api.call("GET", "/v1/disks")["items"]))
    assert (lab.h2.state / "libvirt/swtpm" / vm).exists() == is_retained


def test_clone_has_the_uefi_variables_of_its_original(lab: Lab) -> None:
    vm = lab.create("web", firmware="uefi", memory_mb=128)
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    folder = lab.h1.state / "libvirt/qemu/nvram"
    with next(folder.glob(f"web-{vm[:8]}*")).open("r+b") as variables:  # in place of an installer's boot entry
        variables.seek(0x10000)
        variables.write(b"boot entry")
    clone = lab.do(f"/v1/vms/{vm}/clone", name="copy")["vm"]
    assert b"boot entry" in next(folder.glob(f"copy-{clone[:8]}*")).read_bytes()


def test_raw_disk_with_qcow2_header_keeps_its_bytes(lab: Lab) -> None:
    """Through a move and a clone of a VM that is off, a live move, and live migrations to LVM and back."""
    lab.add_pool("lvm", volume_group=loop_lvm.GROUP)
    other, header = lab.h1.root / "other.raw", lab.h1.root / "header.qcow2"
    other.write_bytes(b"\x05" * (1 << 20))
    lab.h1.run("qemu-img", "create", "-f", "qcow2", "-b", str(other), "-F", "raw", str(header))
    vm = lab.create("web", pool="lvm", start=False)
    lab.h1.run("dd", f"if={header}", f"of={lab.show(vm)['disks'][0]['path']}", "conv=fsync")

    def check(vm: str) -> None:
        shown = lab.show(vm)
        host, (disk,) = lab.cluster.hosts[shown["node"]], shown["disks"]
        path = disk["path"] if disk["format"] == "raw" else f"{host.root}{disk['path']}"
        start, formats = lab.h1.root / "start", ("-f", disk["format"], "-O", "raw")
        host.run("qemu-img", "dd", "-U", *formats, "bs=64k", "count=3", f"if={path}", f"of={start}")
        assert start.read_bytes() == header.read_bytes()[: 3 << 16]

    def move(**body: str) -> None:
        lab.do(f"/v1/vms/{vm}/migrate", **body)
        check(vm)

    clone = lab.do(f"/v1/vms/{vm}/clone", name="copy", start=False)["vm"]
    check(clone)
    lab.do(f"/v1/vms/{clone}", "DELETE", purge=True)
    move(pool="default")
    lab.do(f"/v1/vms/{vm}/start")
    move(pool="lvm")
    move(target="h2")
    move(target="h1", pool="default")


def test_revert_after_rename_and_two_migrations_restores_both_disks(lab: Lab) -> None:
    lab.add_pool("second")
    vm = lab.create("web", image="tiny", memory_mb=192)
    guest = Guest(lab.cluster.nodes["h1"], vm)
    guest.wait_for_boot()
    lab.do(f"/v1/vms/{vm}/disks", size_gb=1)
    lab.do(f"/v1/vms/{vm}/disks/resize", size_gb=2)
    guest.wait_for("ls /dev/vdc", "/dev/vdc")
    read = "sync; echo 3 >/proc/sys/vm/drop_caches; cat /disk/state; head -c 4 /dev/vdc"
    for name, memory in (("cold", False), ("warm", True)):
        guest.run(f"echo {name} | tee /disk/state >/dev/vdc; sync")
        lab.do(f"/v1/vms/{vm}/snapshots", name=name, memory=memory)
    guest.run("echo last | tee /disk/state >/dev/vdc; sync")
    lab.api.call("POST", f"/v1/vms/{vm}/settings", {"name": "renamed"})
    lab.do(f"/v1/vms/{vm}/migrate", target="h2", pool="second")
    assert guest.run(read) == "last last"
    lab.do(f"/v1/vms/{vm}/snapshots/warm/revert")
    assert guest.run(read) == "warm warm"
    lab.do(f"/v1/vms/{vm}/migrate", target="h1", pool="default")
    assert guest.run(read) == "warm warm"
    lab.do(f"/v1/vms/{vm}/snapshots/cold/revert")
    guest.wait_for_boot()
    assert guest.run(read) == "cold cold"
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    for disk in lab.show(vm)["disks"]:
        lab.h1.run("qemu-img", "check", f"{lab.h1.root}{disk['path']}")
