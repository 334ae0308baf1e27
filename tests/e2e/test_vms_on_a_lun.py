"""VMs on a real LUN go through the features by the command line, on two hosts with libvirt and QEMU."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.lun import lun_pool_path
from tests.e2e.test_ceph_vms import CephLab
from tests.e2e.test_disk_safety import Lab, lab
from tests.support.lab.lun_cluster import SMALL_GIB, LunCluster
from tests.support.lab.lun_lab import WWID
from tests.support.lab.namespaces import wait_until

__all__ = ["lab"]
pytestmark = [pytest.mark.lab, pytest.mark.soak]


class LunLab(CephLab):
    """The pool ``san``. The guest of the image ``counter`` continues from the number that it finds on its disk."""

    cluster: LunCluster

    def __init__(self, cluster: LunCluster) -> None:
        Lab.__init__(self, cluster)

    def counter(self, name: str, options: str = "--pool san", memory_mib: int = 64) -> None:
        super().counter(name, options, memory_mib)

    def nodes_with(self, path: str) -> list[str]:
        """The hosts on which a volume is active."""
        assert path.startswith(lun_pool_path(WWID))
        nodes = self.cluster.nodes.items()
        return [name for name, node in nodes if not node.kernel.run("test", "-e", path, check=False).returncode]

    def found_at_boot(self, name: str) -> int:
        """Start a new VM, and return the number that its disk has."""
        self.cli(f"vm start {name}")
        self.writes(name)
        self.cli(f"vm stop {name} --force")
        return self.counts(name)[0] - 1

    def stop(self, name: str) -> tuple[int, int]:
        """Returns what the disk can have: the last record may have been written, and not shown."""
        self.cli(f"vm stop {name} --force")
        return self.counts(name)[-1], self.counts(name)[-1] + 1


@pytest.fixture(scope="module")
def shared_lab() -> Iterator[LunLab]:
    with LunCluster(2) as cluster:
        lab = LunLab(cluster)
        (backups := cluster.state / "backups").mkdir()
        lab.cli(f"image upload counter --file {cluster.counter_image()}")
        lab.cli(f"backup destination create nas --kind local --path {backups}")
        yield lab


def test_vm_migrates_without_a_copy_and_its_disks_grow_and_change(lab: LunLab) -> None:
    lab.counter("web")
    vm, disk = lab.show("web")["id"], lab.disk("web")
    lab.cli("vm migrate web --target h2")
    lab.cli("vm disk resize web --number 0 --size 2G")
    lab.cli("vm disk create web --size 1G")
    assert (lab.disk("web"), lab.nodes_with(disk)) == (disk, ["h2"])
    assert lab.h2.run("virsh", "domblkinfo", vm, disk).stdout.split()[1] == str(2 * SMALL_GIB)
    definition = lab.h2.run("virsh", "dumpxml", vm).stdout
    assert (definition.count("cache='none' error_policy='stop'"), "device='lun'" in definition) == (2, False)
    lab.cli("vm migrate web --target h1")
    assert lab.has_lost_no_record("web")
    lab.cli("vm stop web --force")
    lab.cli("vm migrate web --target h2")
    lab.cli("vm disk resize web --number 0 --size 3G")
    lab.cli("vm start web")
    assert lab.has_lost_no_record("web")
    lab.cli("vm delete web --force --purge --yes")
    assert lab.nodes_with(disk) == []


def test_new_and_grown_disks_do_not_show_the_data_of_a_deleted_one(lab: LunLab) -> None:
    lab.cli("vm create old --image counter --memory 64 --disk 3G --network lab --node h1 --pool san --no-start")
    kernel = lab.cluster.nodes["h1"].kernel
    kernel.shell(f"yes secret | dd of={lab.disk('old')} bs=1M count=48 iflag=fullblock conv=fsync")
    offset = kernel.offset_of(lab.disk("old"))
    lab.cli("vm delete old --force --purge --yes")
    assert b"secret" in lab.cluster.array.read(offset + 40 * MIB, 512)
    lab.counter("web")
    lab.cli("vm disk resize web --number 0 --size 3G")
    assert kernel.offset_of(lab.disk("web")) == offset
    assert b"secret" not in lab.cluster.array.read(offset, 3 * SMALL_GIB)


@pytest.mark.parametrize("power", ["running", "stopped"])
def test_disk_moves_between_the_lun_and_a_directory(lab: LunLab, power: str) -> None:
    lab.counter("web", "--pool default")
    if power == "stopped":
        lab.cli("vm stop web --force")
    for options in ("san", "default --target h2", "san --target h1", "default"):
        lab.cli(f"vm migrate web --to-pool {options}")
        assert lab.show("web")["disks"][0]["pool"] == options.split()[0]
        is_due = (power, options) == ("running", "san")  # QEMU keeps the disk's reaction to errors
        wait_until(lambda due=is_due: lab.show("web")["restart_needed"] == due, 30, f"the report after {options}")
    lab.cli("vm start web")
    assert lab.has_lost_no_record("web")


def test_vm_is_backed_up_restored_cloned_exported_and_imported(lab: LunLab) -> None:
    lab.counter("web")
    before, running = lab.writes("web"), lab.cli("vm backup run web")["backup"]
    last = lab.stop("web")
    lab.cli("vm migrate web --target h2")
    wait_until(lambda: "h1" not in lab.nodes_with(lab.disk("web")), 120, "h1 to give the volume up")
    stopped = lab.cli("vm backup run web")["backup"]
    lab.cli(f"vm backup restore {stopped} --name restored")
    lab.cli("vm clone web copy --node h1 --no-start")
    file = lab.cluster.state / "web.qcow2"
    lab.cli(f"vm export web --output {file}")
    as_it_is = "--disk-bus virtio --no-keep-interface-names"
    lab.cli(f"vm import {file} --name imported --pool san --memory 64 --network lab --mac auto {as_it_is}")
    assert [lab.found_at_boot(name) in last for name in ("restored", "copy", "imported")] == [True] * 3
    lab.cli("vm migrate web --target h1")  # which has made that backup
    lab.cli(f"vm backup restore {running} --replace --yes")
    lab.cli("vm clone web earlier --no-start")
    assert before <= lab.found_at_boot("earlier") < last[1]
