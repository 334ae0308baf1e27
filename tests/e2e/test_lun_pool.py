"""A pool on a real LUN goes from its creation to its deletion by the command line, on two hosts with libvirt and QEMU.

The tests build on each other. Each GiB of a request is ``SMALL_GIB``.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.storage.lun import LunGroup, lun_pool_path
from girginosvm.features.vm.vm.on_host import serial_log
from tests.support.lab.counting_vm import shown_counts
from tests.support.lab.lab_node import CommandError
from tests.support.lab.lun_cluster import SMALL_GIB, LunCluster
from tests.support.lab.lun_lab import WWID
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

CREATE = f"storage pool create san --lun {WWID}"
OLD_DATA = b"the data of a former customer.\r\n"


class Lab(LunCluster):
    """Its image ``counter`` has a guest that writes numbered records."""

    def cli(self, line: str) -> Any:
        return self.nodes["h1"](*line.split(), timeout=240)

    def refusal(self, line: str) -> str:
        """Run a command that has to fail without a change of the LUN, and return its message."""
        before = self.array.read(0, 16 * MIB)
        with pytest.raises(CommandError) as error:
            self.cli(line)
        assert self.array.read(0, 16 * MIB) == before
        assert self.array.keys() == set()
        assert [pool["name"] for pool in self.cli("storage pool list")] == ["default"]
        return str(error.value)

    def counter(self, name: str, node: str = "h1") -> None:
        self.cli(f"vm create {name} --image counter --memory 64 --disk 1G --network lab --node {node} --pool san")
        self.writes(name)

    def show(self, name: str) -> Any:
        return self.api.call_ok("GET", f"/v1/vms/{name}")

    def disk(self, name: str, number: int = 0) -> str:
        return str(self.show(name)["disks"][number]["path"])

    def counts(self, name: str) -> list[int]:
        vm = self.show(name)
        log = self.hosts[vm["node"]].root / f"var/lib/girginosvm/serial/{vm['id']}.log"
        files = (file for file in (serial_log.moved_path(log), log) if file.exists())
        return shown_counts("".join(file.read_text(errors="replace") for file in files))

    def writes(self, name: str) -> list[int]:
        """Wait for new records of a guest, and return all that it has shown."""
        before = self.counts(name)[-1:]
        wait_until(lambda: self.counts(name)[-3:-2] > before, 120, f"writes of {name}")
        return self.counts(name)

    def has_lost_no_record(self, name: str) -> bool:
        """The guest reads each number from its disk, so it would show a lost one twice."""
        shown = self.writes(name)
        return shown == sorted(set(shown))

    def contents(self, name: str, number: int) -> bytes:
        """What a disk of a running VM has."""
        copy = self.state / "disk.raw"
        options = (f"if={self.disk(name, number)}", f"of={copy}", "bs=1M", "iflag=direct")
        self.hosts[self.show(name)["node"]].run("dd", *options)
        return copy.read_bytes()

    def active_on(self, path: str) -> list[str]:
        """The hosts whose kernel has a device for this volume."""
        name = os.path.basename(path).replace("-", "--")
        return [host for host, node in self.nodes.items() if name in node.kernel.shell("dmsetup ls")]

    def group(self) -> LunGroup:
        """LVM's metadata, as it is now."""
        return asyncio.run(self.nodes["h1"].kernel.luns.read_group(WWID))

    def free_bytes(self) -> int:
        return int(self.api.call_ok("GET", "/v1/pools/san")["free_bytes"])


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with Lab(2, has_pool=False) as lab:
        (backups := lab.state / "backups").mkdir()
        lab.cli(f"image upload counter --file {lab.counter_image()}")
        lab.cli(f"backup destination create nas --kind local --path {backups}")
        yield lab


def test_list_shows_the_empty_lun_with_the_paths_of_each_node(lab: Lab) -> None:
    (lun,) = lab.cli("storage lun list")
    assert (lun["wwid"], lun["size_bytes"], lun["contents"], lun["problem"]) == (WWID, 8 * GIB, "empty", "")
    assert [(each["node"], each["paths"], each["paths_up"]) for each in lun["nodes"]] == [("h1", 2, 2), ("h2", 2, 2)]


def test_two_nodes_with_one_initiator_name_are_refused(lab: Lab) -> None:
    first, second = (node.kernel for node in lab.nodes.values())
    card = "iscsiadm --mode iface --interface clone"
    session = "iscsiadm -m node -T iqn.2027-01.test.lab:array --portal 10.90.1.100:3260,1 --interface clone"
    second.shell(f"{card} --op new; {card} --op update --name iface.initiatorname --value {first.initiator}")
    second.shell(f"{session} --op new; {session} --login")
    try:
        second.wait_for_paths(3)
        assert first.initiator in lab.refusal(CREATE)
    finally:
        second.shell(f"{session} --logout")
        second.wait_for_paths(2)


def test_lun_that_multipathd_would_register_is_refused(lab: Lab) -> None:
    host = lab.nodes["h2"].kernel
    host.shell("sed -i '/^defaults/a reservation_key 0xa' /etc/multipath.conf; multipathd reconfigure")
    wait_until(lambda: "reservation_key" in host.shell("multipathd show config"), 60, "the new setting")
    try:
        assert "reservation_key" in lab.refusal(CREATE)
    finally:
        host.shell("sed -i /reservation_key/d /etc/multipath.conf; multipathd reconfigure")
        wait_until(lambda: "reservation_key" not in host.shell("multipathd show config"), 60, "the old setting")


def test_lun_with_data_is_refused_unless_it_is_wiped(lab: Lab) -> None:
    host = lab.nodes["h1"].kernel
    host.shell(f"mke2fs -q -t ext4 -E nodiscard {host.device} 8M; sync; udevadm settle")
    with lab.array.file.open("r+b") as file:
        os.pwrite(file.fileno(), OLD_DATA * (256 * MIB // len(OLD_DATA)), 8 * MIB)
    assert lab.cli("storage lun list")[0]["contents"] == "data"
    assert "ext4" in lab.refusal(CREATE)
    lab.cli(f"{CREATE} --wipe --yes")
    assert lab.cli("storage lun list")[0]["pool"] == "san"
    wait_until(lambda: len(lab.array.keys()) == 2, 60, "the admission of both nodes")


def test_check_writes_on_each_path_and_proves_the_fence(lab: Lab) -> None:
    checked = lab.api.call_ok("POST", "/v1/pools/san/check", {})
    paths = [(each["node"], each["result"]) for each in checked["lun"]["paths"]]
    assert paths == [("h1", "written")] * 2 + [("h2", "written")] * 2
    assert checked["lun"]["fenced_node"] in lab.nodes
    assert all(checked["lun"][ability] for ability in ("has_type_7", "has_aptpl", "reports_aborts"))
    wait_until(lambda: len(lab.array.keys()) == 2, 60, "the admission of the node that was fenced")


def test_guest_of_an_image_writes_to_the_lun(lab: Lab) -> None:
    lab.counter("web")
    assert lab.disk("web").startswith(f"{lun_pool_path(WWID)}/")
    assert lab.active_on(lab.disk("web")) == ["h1"]
    shown = lab.writes("web")
    assert shown == list(range(1, len(shown) + 1))
    assert int.from_bytes(lab.array.read(lab.record_offset("web"), 4), "little") >= shown[-1]


def test_new_and_grown_disks_show_no_old_data(lab: Lab) -> None:
    lab.cli("vm disk create web --size 1G --pool san")
    assert lab.contents("web", 1) == bytes(SMALL_GIB)
    lab.cli("vm disk resize web --number 0 --size 3G")
    grown = lab.contents("web", 0)
    assert grown[1024:] == bytes(3 * SMALL_GIB - 1024)
    assert f"{3 * SMALL_GIB}" in lab.hosts["h1"].run("virsh", "domblkinfo", lab.show("web")["id"], "vda").stdout
    assert OLD_DATA in lab.array.read(lab.record_offset("web") + 4 * SMALL_GIB, MIB), "the disks lie elsewhere"
    assert lab.has_lost_no_record("web")


def test_vm_migrates_without_a_copy(lab: Lab) -> None:
    disk, offset, group, keys = lab.disk("web"), lab.record_offset("web"), lab.group(), lab.array.keys()
    for target in ("h2", "h1", "h2"):
        lab.cli(f"vm migrate web --target {target}")
        assert lab.has_lost_no_record("web")
        wait_until(lambda on=target: lab.active_on(disk) == [on], 60, "the source to give the volume up")
    assert (lab.disk("web"), lab.record_offset("web"), lab.group()) == (disk, offset, group)
    assert lab.array.keys() == keys


def test_running_vm_is_backed_up_restored_and_cloned(lab: Lab) -> None:
    before = lab.writes("web")[-1]
    backup = lab.cli("vm backup run web")["backup"]
    after = lab.writes("web")[-1]
    lab.cli(f"vm backup restore {backup} --name restored")
    lab.cli("vm start restored")
    assert lab.show("restored")["disks"][0]["pool"] == "san"
    assert before < lab.writes("restored")[0] <= after
    lab.cli("vm stop restored --force")
    last = lab.counts("restored")[-1]
    lab.cli("vm clone restored copy --no-start")
    lab.cli("vm start copy")
    assert lab.writes("copy")[0] - last in (1, 2)
    assert lab.has_lost_no_record("web")


def test_guest_continues_after_the_loss_of_a_path_and_a_power_failure_of_the_array(lab: Lab) -> None:
    host, keys, guests = lab.nodes["h2"].kernel, lab.array.keys(), lab.qemu_pids()
    host.cut_paths(1)
    host.wait_for_paths(1)
    assert lab.has_lost_no_record("web")
    host.restore_paths()
    lab.array.power_off()
    lab.array.start()
    for node in lab.nodes.values():
        node.kernel.wait_for_paths(2)
    assert lab.has_lost_no_record("web")
    assert (lab.array.keys(), lab.qemu_pids()) == (keys, guests)


def test_nodes_reserve_the_lun_again_when_the_array_has_forgotten_that(lab: Lab) -> None:
    keys, guests = lab.array.keys(), lab.qemu_pids()
    lab.array.forget_reservation()
    wait_until(lambda: lab.array.keys() == keys, 120, "the admission of both nodes")
    assert lab.array.reserving_initiator()
    assert lab.has_lost_no_record("web")
    assert lab.qemu_pids() == guests


def test_host_activates_nothing_at_its_boot_and_then_starts_its_vm(lab: Lab) -> None:
    node, disk = lab.nodes["h2"], lab.disk("web")
    last = lab.writes("web")[-1]
    node.power_off()
    node.kernel.start()
    node.kernel.shell("vgchange --activate ay; vgchange --activate y", check=False)
    assert node.kernel.shell("dmsetup ls").split()[::2] == [node.kernel.map_name]
    node.kernel.power_off()
    node.power_on()
    wait_until(lambda: lab.active_on(disk) == ["h2"], 120, "the volume on h2")
    assert lab.writes("web")[-1] > last
    assert lab.has_lost_no_record("web")


def test_pool_grows_with_its_lun(lab: Lab) -> None:
    before = lab.group().free_bytes
    lab.array.grow(9)
    for node in lab.nodes.values():
        node.kernel.rescan()
    wait_until(lambda: lab.free_bytes() == before + GIB, 120, "the new space")
    assert lab.has_lost_no_record("web")


def test_deletion_frees_the_volumes_and_then_the_lun(lab: Lab) -> None:
    for vm in lab.cli("vm list"):
        lab.cli(f"vm delete {vm['name']} --force --purge --yes")
    group = lab.group()  # the pool's figures follow only changes of 1%, and these disks are smaller
    assert (group.volumes, group.free_bytes) == ((), group.capacity_bytes)
    lab.cli("storage pool delete san --yes")
    for host in lab.lab.hosts:
        wait_until(lambda h=host: h.shell("dmsetup ls").split()[::2] == [h.map_name], 60, "the end of the gate")
    wait_until(lambda: not lab.array.keys(), 60, "the end of the reservation")
    assert [(lun["pool"], lun["contents"]) for lun in lab.cli("storage lun list")] == [("", "empty")]
