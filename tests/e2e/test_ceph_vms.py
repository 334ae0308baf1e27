"""VMs on real Ceph go through the features by the command line, on two hosts with libvirt and QEMU."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.vm.vm.on_host import serial_log
from girginosvm.hypervisor.shared_storage.ceph import librbd
from tests.e2e.test_disk_safety import Lab, lab
from tests.support.lab import loop_lvm
from tests.support.lab.ceph import Ceph
from tests.support.lab.ceph_guests import counting_image, stored_count
from tests.support.lab.cluster import LabCluster
from tests.support.lab.counting_vm import shown_counts
from tests.support.lab.lab_node import CommandError
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

__all__ = ["lab"]
pytestmark = [pytest.mark.lab, pytest.mark.soak]


class CephLab(Lab):
    """The pool ``ceph``, and the image ``counter``, whose guest writes numbered records."""

    def __init__(self, cluster: LabCluster, ceph: Ceph) -> None:
        super().__init__(cluster)
        self.ceph = ceph

    def cli(self, line: str) -> Any:
        """Run a command, and again while a node is still cleaning up after an earlier move."""

        def run() -> list[Any]:
            try:
                return [self.cluster.nodes["h1"](*line.split(), timeout=180)]
            except CommandError as error:
                if "(leftover-exists)" not in str(error):
                    raise
                return []

        return wait_until(run, 60, f"the clean-up before {line}")[0]

    def counter(self, name: str, options: str = "--pool ceph", memory_mib: int = 128) -> None:
        self.cli(f"vm create {name} --image counter --memory {memory_mib} --disk 1G --network lab --node h1 {options}")
        self.writes(name)

    def disk(self, name: str) -> str:
        return str(self.show(name)["disks"][0]["path"])

    def counts(self, name: str) -> list[int]:
        vm = self.show(name)
        log = self.cluster.hosts[vm["node"]].root / f"var/lib/girginosvm/serial/{vm['id']}.log"
        files = (file for file in (serial_log.moved_path(log), log) if file.exists())
        return shown_counts("".join(file.read_text(errors="replace") for file in files))

    def writes(self, name: str) -> int:
        """Wait for new records of a guest, and return the last one."""
        before = len(self.counts(name))
        wait_until(lambda: len(self.counts(name)) > before + 2, 60, f"writes of {name}")
        wait_until(lambda: self.show(name)["state"] == "running", 10, "the report that follows a pause")
        return self.counts(name)[-1]

    def stored(self, name: str) -> int:
        return stored_count(self.ceph, self.disk(name))

    def images(self, vm: str) -> list[str]:
        return [name for name in librbd.names(self.ceph.admin) if vm in name]

    def has_lost_no_record(self, name: str) -> bool:
        """The guest reads each number from its disk, so it would show a lost one twice."""
        self.writes(name)
        shown = self.counts(name)
        return shown[0] == 1 and shown == sorted(set(shown))


@pytest.fixture(scope="module")
def shared_lab(tiny: Path) -> Iterator[CephLab]:
    with LabCluster(2) as cluster, Ceph(cluster.switch) as ceph:
        for host in cluster.hosts.values():
            loop_lvm.install(host)
        cluster.start_nodes(tiny, GIRGINOSVM_POINTS_FUSE=str(cluster.state / "fuse"))
        cluster.join("h2")
        lab = CephLab(cluster, ceph)
        (backups := cluster.state / "backups").mkdir()
        lab.cli(f"image upload counter --file {counting_image()}")
        lab.cli(f"backup destination create nas --kind local --path {backups}")
        lab.cli(f"storage pool create ceph {' '.join(ceph.options())}")
        lab.add_pool("lvm", volume_group=loop_lvm.GROUP)
        yield lab


def test_vm_migrates_with_its_snapshots_and_without_a_copy(lab: CephLab) -> None:
    lab.counter("web", memory_mib=1024)  # enough for several connections
    vm, disk, before = lab.show("web")["id"], lab.disk("web"), lab.writes("web")
    lab.cli("vm snapshot create web --name disks")
    lab.cli("vm snapshot create web --name memory --memory")
    after = lab.writes("web")
    lab.cli("vm migrate web --target h2")
    assert lab.has_lost_no_record("web")
    lab.cli("vm stop web --force")
    lab.cli("vm migrate web --target h1")
    assert (lab.disk("web"), len(lab.images(vm))) == (disk, 1)
    lab.cli("vm disk resize web --number 0 --size 2G")
    lab.cli("vm snapshot revert web --name disks --yes")
    assert before <= lab.stored("web") < after
    with librbd.opened(lab.ceph.admin, lab.images(vm)[0]) as image:
        assert image.size() == 2 * GIB
    lab.cli("vm clone web copy --snapshot disks --no-start")
    assert lab.stored("copy") == lab.stored("web")
    lab.cli("vm snapshot revert web --name memory --yes")
    lab.cli("vm start web")
    last = lab.writes("web")
    lab.cli("vm clone web live --no-start")
    lab.cli("vm delete web --force --purge --yes")
    wait_until(lambda: not lab.images(vm), 60, "the disk to be deleted")
    assert lab.stored("live") >= last


@pytest.mark.parametrize("power", ["running", "stopped"])
def test_disk_moves_between_ceph_and_other_pools(lab: CephLab, power: str) -> None:
    lab.counter("web", "--pool default")
    vm = lab.show("web")["id"]
    if power == "stopped":
        lab.cli("vm stop web --force")
    for options in ("ceph --target h2", "lvm", "ceph", "default --target h1"):
        lab.cli(f"vm migrate web --to-pool {options}")
        assert lab.show("web")["disks"][0]["pool"] == options.split()[0]
    wait_until(lambda: not lab.images(vm), 60, "the former disks to be deleted")
    lab.cli("vm start web")
    assert lab.has_lost_no_record("web")


def test_snapshots_outlast_moves_of_their_disk(lab: CephLab) -> None:
    lab.counter("web")
    lab.cli("vm stop web --force")
    first = lab.stored("web")
    lab.cli("vm snapshot create web --name first")
    lab.cli("vm disk move web --number 0 --to-pool default")
    lab.cli("vm start web")
    second = lab.writes("web")
    lab.cli("vm snapshot create web --name second")
    lab.cli("vm disk move web --number 0 --to-pool ceph")
    lab.cli("vm migrate web --target h2")
    third = lab.writes("web")
    lab.cli("vm stop web --force")
    lab.cli("vm snapshot revert web --name first --yes")
    assert lab.stored("web") == first
    lab.cli("vm snapshot revert web --name second --yes")
    assert second <= lab.stored("web") < third


def test_stopped_vm_is_restored_exported_and_imported(lab: CephLab) -> None:
    lab.counter("web")
    lab.cli("vm stop web --force")
    lab.cli("vm backup run web")
    for line in ("migrate web --target h2", "start web"):
        lab.cli(f"vm {line}")
    lab.writes("web")
    for line in ("stop web --force", "migrate web --target h1"):
        lab.cli(f"vm {line}")
    last, backup = lab.stored("web"), lab.cli("vm backup run web")["backup"]
    lab.cli(f"vm backup restore {backup} --name restored")
    assert lab.stored("restored") == last
    lab.cli("image create template --vm web")
    lab.cli("vm create copy --image template --pool ceph --memory 128 --network lab --no-start")
    assert lab.stored("copy") == last
    for kind in ("qcow2", "ova"):
        file = lab.cluster.state / f"web.{kind}"
        lab.cli(f"vm export web --output {file}")
        as_it_is = "--disk-bus virtio --no-keep-interface-names"
        lab.cli(f"vm import {file} --name {kind} --pool ceph --memory 128 --network lab --mac auto {as_it_is}")
        assert lab.stored(kind) >= last
    lab.cli("vm rebuild web --confirm")
    lab.cli(f"vm backup restore {backup} --replace --yes")
    assert lab.stored("web") == last


@pytest.mark.parametrize("moment", ["before", "after"])
def test_guest_runs_although_its_agent_is_killed_at_the_record(lab: CephLab, moment: str) -> None:
    lab.counter("web")
    (fuse := lab.cluster.state / "fuse").write_text(f"agent/shared_pools.admit:{moment}")
    os.kill(*lab.h1.qemu_pids(), signal.SIGKILL)  # so that no request is open which would resume it
    wait_until(lambda: not fuse.exists(), 90, "the next start")
    lab.cluster.nodes["h1"].wait_ready()
    assert lab.has_lost_no_record("web")


def test_linux_gets_a_disk_that_grows_and_is_backed_up(lab: CephLab) -> None:
    lab.cli("vm create web --image tiny --memory 192 --network lab --node h1 --pool ceph")
    guest = Guest(lab.cluster.nodes["h1"])
    guest.wait_for_boot()
    lab.cli("vm disk create web --size 1G --pool ceph")
    lab.cli("vm disk resize web --number 1 --size 2G")
    guest.wait_for("cat /sys/block/vdc/size", str(2 * GIB // 512))
    cancelled = lab.request("/v1/vms/web/migrate", target="h2", bandwidth_mib_s=1)
    wait_until(lab.h2.qemu_pids, 90, "the QEMU on the target")
    lab.cli("vm migrate-cancel web --no-wait")
    assert lab.end(cancelled)["state"] != "done"
    lab.cli("vm snapshot create web --name both")
    first = lab.cli("vm backup run web")["backup"]
    guest.run("echo -n 7 | dd of=/dev/vdc seek=1 conv=fsync")
    second = lab.cli("vm backup run web")["backup"]
    full, changed = (lab.cli(f"vm backup show {backup}")["read_bytes"] for backup in (first, second))
    assert changed < 8 * MIB < full
    lab.cli(f"vm backup restore {second} --name restored")
    assert stored_count(lab.ceph, lab.show("restored")["disks"][1]["path"]) == ord("7")
    lab.cli(f"vm backup verify {second} --boot")
    lab.cli("vm disk delete web --number 1 --purge --yes")
    assert guest.run("ls /dev/vd?") == "/dev/vda /dev/vdb"
