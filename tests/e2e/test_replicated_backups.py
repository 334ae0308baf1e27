"""Backups and restores of a protected VM, whose QEMU reaches real DRBD devices by NBD (``SplitNode``)."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest

from girginosvm.core.parsing.units import MIB
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.drbd_nodes import DrbdNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.remote_drbd_release import DRBD_ADDRESS

pytestmark = [pytest.mark.lab, pytest.mark.soak]

_POOL = "var/lib/girginosvm/storage"
_DATA_MIB = 16  # it follows the first MiB, which has the guest and its counter
_TIMEOUT_S = 600
_WRITE = """
head -c "$2"M /dev/urandom >/run/data
virsh qemu-monitor-command --hmp "$1" \
    "qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend \\"write -s /run/data 1M $2M\\""
dd if=/run/data of=/run/written bs=1M conv=notrunc status=none
rm /run/data
"""
_WRITE_DEVICE = f"""
head -c {_DATA_MIB}M /dev/urandom >/run/data
qemu-io -f raw -c "write -s /run/data 1M {_DATA_MIB}M" -c flush "$1" >&2
sha256sum </run/data
rm /run/data
"""
_READ = f"""
qemu-img dd --force-share -f "$2" -O raw bs=1M count={_DATA_MIB + 1} if="$1" of=/run/read
od -An -tu4 -j512 -N4 /run/read
tail -c {_DATA_MIB}M /run/read | sha256sum
rm /run/read
"""


class Content(NamedTuple):
    count: int
    checksum: str


@pytest.fixture(scope="module")
def vm() -> Iterator[CountingVm]:
    with KernelCluster() as cluster:
        vm, directory = CountingVm(cluster), cluster.api.root.with_name("backups")
        cluster.api.call("POST", "/v1/ha/arm", {"dead_after": "off"})  # a backup keeps an emulated host very busy
        directory.mkdir()
        added = vm.node.call(
            "POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(directory)}
        )
        assert [node["ok"] for node in added["nodes"]] == [True, True]
        yield vm


def wait_for(node: DrbdNode, path: str, condition: Callable[[Any], object]) -> Any:
    """Ask a node, since the witness is in the old cluster for a while after a restore of the center."""
    deadline_s = time.monotonic() + _TIMEOUT_S
    while not ((answer := node.call("GET", path)) and "status" not in answer and condition(answer)):
        assert time.monotonic() < deadline_s, f"{path}: {answer}"
        time.sleep(0.5)
    return answer


def wait_for_end(node: DrbdNode, answer: Any) -> Any:
    assert "operation" in answer, answer
    return wait_for(node, f"/v1/operations/{answer['operation']}", lambda found: found["state"] != "running")


def run(node: DrbdNode, path: str, **body: Any) -> Any:
    answer = node.call("POST", path, body)
    operation = wait_for_end(node, answer)
    assert operation["state"] == "done", str(operation["problem"])
    return answer


def back_up(vm: CountingVm) -> Any:
    return vm.cluster.api.call("GET", f"/v1/vm-backups/{run(vm.node, f'/v1/vms/{vm.id}/backups')['backup']}")


def begin_slow_backup(vm: CountingVm) -> Any:
    """Return when the worker is reading the disk."""
    answer = vm.cluster.request(f"/v1/vms/{vm.id}/backups", bandwidth_mib_s=1)
    vm.cluster.wait_for(
        f"/v1/operations/{answer['operation']}", lambda found: found["progress"] is not None, "progress"
    )
    return answer


def write(vm: CountingVm, size_mib: int = _DATA_MIB) -> str:
    """Write random data on the path that the guest's requests take. Returns the checksum of all data."""
    host = vm.node.host
    host.run("sh", "-ec", _WRITE, "sh", vm.id, str(size_mib), timeout=_TIMEOUT_S)
    return host.run("sha256sum", "/run/written").stdout.split()[0]


def read(node: DrbdNode, path: str, disk_format: str = "raw") -> Content:
    count, checksum, _ = node.host.run("sh", "-ec", _READ, "sh", path, disk_format, timeout=_TIMEOUT_S).stdout.split()
    return Content(int(count), checksum)


def device_url(vm: CountingVm, number: int) -> str:
    return f"nbd://{DRBD_ADDRESS}/{vm.cluster.api.call('GET', '/v1/replicas')['items'][0]['devices'][number]}"


def read_device(vm: CountingVm, number: int = 0) -> Content:
    return read(vm.node, device_url(vm, number))


def read_copy(vm: CountingVm, backup: Any) -> Content:
    """Restore a backup as a new VM, and read its disk."""
    path = "/v1/vms/" + run(vm.node, f"/v1/vm-backups/{backup['id']}/restore", name="copy")["vm"]
    copy = vm.cluster.api.call("GET", path)
    node = vm.cluster.nodes[copy["node"]]
    content = read(node, f"{node.root}{copy['disks'][0]['path']}", "qcow2")
    wait_for_end(vm.node, vm.cluster.api.call("DELETE", path, {"purge": True}))
    return content


def counts_without_gap(vm: CountingVm, node: DrbdNode) -> list[int]:
    """The values of the guest since it last skipped or repeated one."""
    counts = vm.wait_for_write(node)
    gaps = [index for index in range(1, len(counts)) if counts[index] != counts[index - 1] + 1]
    return counts[max(gaps, default=0) :]


def scratch_files(node: DrbdNode) -> str:
    return node.host.run("find", node.root / _POOL, "-name", "*.scratch.part").stdout


def test_second_backup_reads_only_changes_and_is_restored_as_a_copy_and_in_place(vm: CountingVm) -> None:
    node, pids = vm.node, vm.node.qemu_pids()
    write(vm)
    first = back_up(vm)
    checksum, before = write(vm, 1), vm.counts(node)[-1]
    second = back_up(vm)
    assert second["read_bytes"] <= 4 * MIB < _DATA_MIB * MIB <= first["read_bytes"]
    saved = read_copy(vm, second)
    assert saved.checksum == checksum != write(vm, 2)
    assert before <= saved.count < vm.counts(node)[-1]
    assert (node.qemu_pids(), scratch_files(node)) == (pids, "")

    run(node, f"/v1/vm-backups/{second['id']}/restore", replace=True)
    assert counts_without_gap(vm, node)[0] == saved.count + 1
    vm.wait_until_protected()
    vm.cluster.run(f"/v1/vms/{vm.id}/migrate")
    assert (vm.standby, read_device(vm).checksum) == (node, checksum)


def test_migration_cancels_a_backup_and_the_next_one_is_complete(vm: CountingVm) -> None:
    source, target, checksum = vm.node, vm.standby, write(vm)
    interrupted = begin_slow_backup(vm)
    vm.cluster.run(f"/v1/vms/{vm.id}/migrate")
    problem = wait_for_end(target, interrupted)["problem"]
    assert (problem["code"], "vm.migrate" in problem["detail"]) == ("backup-cancelled", True)
    assert (vm.node, scratch_files(source)) == (target, "")
    assert read_copy(vm, back_up(vm)).checksum == checksum


def test_failover_cancels_a_backup_and_the_next_one_is_complete(vm: CountingVm) -> None:
    vm.wait_until_protected()
    old, standby, checksum = vm.node, vm.standby, write(vm)
    interrupted = begin_slow_backup(vm)
    assert scratch_files(old)
    old.power_off()
    vm.wait_for_failover(standby)
    assert wait_for_end(standby, interrupted)["problem"]["code"] == "backup-cancelled"
    assert read_copy(vm, back_up(vm)).checksum == checksum
    old.boot()
    vm.wait_until_protected()
    vm.cluster.wait_for("/v1/vms", lambda _: not scratch_files(old), "the deletion of the scratch file")
    assert (vm.node, old.qemu_pids()) == (standby, [])


def test_vm_keeps_running_while_its_hosts_join_a_center_from_before_its_migration(vm: CountingVm) -> None:
    cluster, center, owner = vm.cluster, vm.node, vm.standby
    archive = f"{center.root}/var/backups/{run(center, '/v1/backups')['name']}"
    cluster.run(f"/v1/vms/{vm.id}/migrate")
    checksum, pids, first_count = write(vm), owner.qemu_pids(), vm.wait_for_write(owner)[-1]

    cluster.api.call("POST", "/v1/ha/disarm", {})
    restored = center.call("POST", "/v1/backups/restore", {"file": archive, "replace_cluster": True, "confirm": True})
    wait_for(center, "/v1/membership", lambda found: [row["id"] for row in found["members"]] == [restored["member"]])
    wait_for(center, "/v1/cluster/restored", lambda found: [row["found"] for row in found["missing"]] == ["copy"])
    vm.wait_for_write(owner)
    for call, path, options in (
        (owner.call, "/v1/membership/join", {"confirm": True}),
        (cluster.api.call, "/v1/witness", {}),
    ):
        token = center.call("POST", "/v1/membership/tokens", {})["token"]
        answer = call("POST", path, {"center": f"https://{center.host.address}:1996", "token": token, **options})
        assert "cluster" in answer, answer
    wait_for(center, "/v1/membership", lambda found: found["voters"] == 3)
    status = wait_for(center, "/v1/cluster/restored", lambda found: found["vms_returned"] == 1)
    assert (status["absent_nodes"], status["missing"], status["stopped"]) == ([], [], [])
    assert center.call("POST", "/v1/cluster/restored", {"confirm": True})["vms_started"] == 0
    cluster.api.call("POST", "/v1/ha/arm", {"dead_after": "off"})
    vm.wait_until_protected()

    assert (vm.node, owner.qemu_pids(), center.qemu_pids()) == (owner, pids, [])
    counts = counts_without_gap(vm, owner)
    assert counts[0] <= first_count < counts[-1]
    cluster.run(f"/v1/vms/{vm.id}/migrate")
    content = read_device(vm)
    assert (vm.node, content.checksum, content.count >= counts[-1]) == (center, checksum, True)


def test_restore_in_place_keeps_a_later_disk_with_its_data_on_both_nodes(vm: CountingVm) -> None:
    node, path, saved = vm.node, f"/v1/vms/{vm.id}", write(vm)
    backup = back_up(vm)
    vm.cluster.run(f"{path}/disks", size_gb=1)
    vm.wait_until_protected()
    kept = node.host.run("sh", "-ec", _WRITE_DEVICE, "sh", device_url(vm, 1), timeout=_TIMEOUT_S).stdout.split()[0]
    assert len({saved, kept, write(vm, 1)}) == 3

    run(node, f"/v1/vm-backups/{backup['id']}/restore", replace=True, purge=True, disks=[0])
    vm.wait_until_protected()
    assert (vm.node, [read_device(vm, number).checksum for number in (0, 1)]) == (node, [saved, kept])
    standby = vm.standby
    node.power_off()  # so that DRBD cannot read from its copy
    vm.wait_for_failover(standby)
    assert [read_device(vm, number).checksum for number in (0, 1)] == [saved, kept]
