"""What the driver ``PoolDisks`` has to do with encrypted disks. The steps build on each other.

``COMMON_STEPS`` run on the fake host, too. As a program, this runs all steps in a virtual host with a TPM, on its disks
with the serial numbers data1 and data2, and prints a line of JSON for each.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import time
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.pool_disks import DiskOrder, HostDisk
from girginosvm.core.storage.pool_keys import ClusterKeys, Encryption
from girginosvm.hypervisor.fake.host import FakeHost
from girginosvm.hypervisor.pool_disks import contents, inventory, writes
from girginosvm.hypervisor.pool_disks.driver import HostPoolDisks
from girginosvm.hypervisor.pool_disks.fake import FakePoolDisks
from girginosvm.hypervisor.storage.volumes import HostVolumes
from tests.support.pool_disk_scenario import (
    POOL,
    VOLUME,
    Bench,
    PowerFailure,
    before,
    failing,
    interrupted,
    refused,
    shell,
    write_at,
)

CLUSTER = ClusterKeys(pool="vms", keys=("1" * 64,), command="THE COMMAND")
OTHER_CLUSTER = replace(CLUSTER, keys=("2" * 64,))
MARKER = b"written in clear text. " * 100
KEYS = Path("/var/lib/girginosvm/pool-keys")


class EncryptedBench(Bench):
    """A real host with a TPM."""

    async def build(self, *disks: HostDisk, request: str = "one") -> None:
        await self.driver.build(DiskOrder("vms", tuple(disk.id for disk in disks), request, CLUSTER), {})

    async def boot(self, cluster: ClusterKeys = CLUSTER) -> Encryption:
        """Lock the disks, and do what an agent does at its start."""
        self.lose_power()
        return await self.driver.unlock(cluster)

    async def has_volume(self) -> bool:
        return [volume.path for volume in await self.volumes.observe(POOL)] == [VOLUME.path]

    def lose_power(self) -> None:
        shell("vgchange -an gvm-vms || true; for m in $(ls /dev/mapper | grep gvmcrypt); do cryptsetup close $m; done")
        shutil.rmtree("/run/girginosvm/locked-pools", ignore_errors=True)
        self.driver = HostPoolDisks()

    def clear_tpm(self) -> None:
        shell("tpm2_clear --tcti device:/dev/tpmrm0")

    def remove_tpm(self) -> None:
        shell("rm /dev/tpmrm0")

    def lose_key(self) -> None:
        shutil.rmtree(KEYS)

    def install_again(self) -> None:
        self.lose_key()
        shutil.rmtree("/var/lib/girginosvm/pools")
        shell("echo 0123456789abcdef0123456789abcdef >/etc/machine-id; : >/etc/lvm/devices/system.devices")


class FakeBench(EncryptedBench):
    """The same on a fake host."""

    driver: Any

    def __init__(self, host: FakeHost) -> None:
        self._state = host.state
        driver = FakePoolDisks(host.state)
        super().__init__(driver, host.volumes, *driver.stored()[1:])
        driver.keys.set_tpm("first")

    def lose_power(self) -> None:
        self.driver.luks.lose_power()
        self.driver = FakePoolDisks(self._state)

    def clear_tpm(self) -> None:
        self.driver.keys.set_tpm("second")

    def remove_tpm(self) -> None:
        self.driver.keys.set_tpm("")

    def lose_key(self) -> None:
        self.driver.keys.delete("vms")

    def install_again(self) -> None:
        self.driver.luks.install_again()


async def require_locked(bench: EncryptedBench, words: str) -> None:
    """Fail unless each call names the cause and the command, and none takes the pool for empty, new or lost."""
    for call in (
        bench.volumes.observe(POOL),
        bench.volumes.remove(VOLUME.path),
        bench.volumes.ensure_pool(POOL, PoolHistory(is_accepted=True)),
        bench.build(bench.second, request="two"),
    ):
        await refused(call, f"{words}; to unlock it, run: THE COMMAND")


@contextlib.contextmanager
def full_system_disk(*, has_key: bool) -> Iterator[None]:
    """Hide the host's keys below a file system that has no room, with or without a copy of them."""
    files = {file: file.read_bytes() for file in KEYS.glob("*")} if has_key else {KEYS / "filler": b"x"}
    shell(f"mkdir -p -m 700 {KEYS}; mount -t tmpfs -o size={4 * len(files)}k full {KEYS}")
    try:
        for file, content in files.items():
            file.write_bytes(content)
        yield
    finally:
        shell(f"umount {KEYS}")


async def full_system_disk_leaves_the_disk_empty(bench: EncryptedBench) -> None:
    with full_system_disk(has_key=False):
        await refused(bench.build(bench.first, request="full"), "No space left")
        assert (await bench.reasons(), bench.driver.pools_with_keys()) == (["", ""], [])


async def failure_of_lvm_leaves_the_disk_empty(bench: EncryptedBench) -> None:
    with failing("vgcreate", HostError("program-failed", "no lock")):
        await refused(bench.build(bench.first, request="failed"), "no lock")
    assert await bench.reasons() == ["", ""]


async def creation_is_interrupted_at_each_step(bench: EncryptedBench) -> None:
    def in_header(descriptor: int, data: bytes, at: int) -> None:
        if len(data) > MIB:
            write_at(f"/dev/{bench.first.name}", 0, data[: 40 * 1024])
            raise PowerFailure

    def at_once(*_: object) -> None:
        raise PowerFailure

    for fault in (before(contents, "_write", in_header), before(writes, "zero_ends", at_once)):
        with fault:
            await interrupted(bench.build(bench.first))
        bench.lose_power()
    for program in ("vgcreate", "lvcreate"):
        with failing(program, PowerFailure()):
            await interrupted(bench.build(bench.first))
    bench.lose_power()


async def pool_takes_a_volume(bench: EncryptedBench) -> None:
    await bench.build(bench.first)
    await bench.volumes.ensure_pool(POOL)
    await bench.volumes.ensure(VOLUME)
    state = await bench.driver.unlock(CLUSTER)
    assert state == Encryption(host=state.host, host_key="tpm", is_ready=True), state
    assert (await bench.reasons(), bench.driver.pools_with_keys()) == (["it belongs to storage pool vms", ""], ["vms"])


async def discards_pass_through_and_only_the_tpm_has_the_key(bench: EncryptedBench) -> None:
    write_at(VOLUME.path, 0, MARKER)
    assert "allow_discards" in shell("dmsetup table --target crypt")
    assert " discard_passdown" in shell("dmsetup status --target thin-pool")
    assert [(file.name, file.stat().st_mode & 0o777) for file in KEYS.iterdir()] == [("vms.tpm", 0o600)]


async def boot_unlocks_the_pool_without_the_cluster(bench: EncryptedBench) -> None:
    assert (await bench.boot(replace(CLUSTER, keys=()))).is_ready
    assert await bench.has_volume()


async def full_system_disk_changes_neither_the_key_nor_the_disk(bench: EncryptedBench) -> None:
    with full_system_disk(has_key=False):
        await refused(bench.driver.enrol(CLUSTER), "No space left")
    with full_system_disk(has_key=True):
        await refused(bench.driver.enrol(CLUSTER), "No space left")
        state = await bench.boot()
    assert (state.host_key, state.is_ready, state.lacks_cluster_key) == ("tpm", True, False), state


async def changed_tpm_locks_the_pool_until_the_key_of_the_cluster_is_used(bench: EncryptedBench) -> None:
    bench.clear_tpm()
    assert (await bench.boot()).host_key == "missing"
    await require_locked(bench, "as after a change or a reset")
    await refused(bench.driver.enrol(OTHER_CLUSTER), "no key of this host or of this cluster opens")
    await refused(bench.driver.release("vms", {}, OTHER_CLUSTER.keys), "no key of this host or of this cluster opens")
    await bench.driver.enrol(CLUSTER)
    assert await bench.has_volume()
    assert (await bench.boot()).host_key == "tpm"


async def second_disk_is_encrypted_too(bench: EncryptedBench) -> None:
    await refused(bench.driver.build(DiskOrder("vms", (bench.second.id,), "two"), {}), "the cluster has no key")
    bench.remove_tpm()
    await bench.driver.enrol(CLUSTER)
    await bench.build(bench.second, request="two")
    state = await bench.boot()
    assert (state.host_key, state.is_ready, state.lacks_cluster_key) == ("file", True, False), state


async def lost_key_is_noticed_while_the_pool_works_and_locks_it_at_the_boot(bench: EncryptedBench) -> None:
    bench.lose_key()
    state = await bench.driver.unlock(CLUSTER)
    assert (state.host_key, await bench.has_volume()) == ("missing", True)
    await bench.boot()
    await require_locked(bench, "this host's key is missing")
    await bench.driver.enrol(CLUSTER)
    assert await bench.has_volume()


async def new_installation_takes_only_disks_of_no_other_node(bench: EncryptedBench) -> None:
    former = (await bench.driver.unlock(CLUSTER)).host
    bench.lose_power()
    bench.install_again()
    for cluster in (replace(CLUSTER, other_hosts=(former,)), OTHER_CLUSTER):
        assert (await bench.driver.unlock(cluster)).host_key == ""
        await refused(bench.driver.enrol(cluster), "this node has no encrypted disks")
    assert (await bench.driver.unlock(CLUSTER)).host_key == "missing"
    await refused(bench.volumes.ensure_pool(POOL), "THE COMMAND")
    await bench.driver.enrol(CLUSTER)
    await bench.volumes.ensure_pool(POOL)
    assert await bench.has_volume()
    assert await bench.reasons() == ["it belongs to storage pool vms"] * 2


async def key_of_another_cluster_replaces_the_second_key(bench: EncryptedBench) -> None:
    assert (await bench.driver.unlock(OTHER_CLUSTER)).lacks_cluster_key
    await bench.driver.add_cluster_key(OTHER_CLUSTER)
    bench.lose_key()
    await refused(bench.driver.enrol(CLUSTER), "no key of this host or of this cluster opens")
    await bench.driver.enrol(OTHER_CLUSTER)


async def data_has_stayed_and_is_not_on_the_disks_in_clear_text(bench: EncryptedBench) -> None:
    assert shell(f"head -c {len(MARKER)} {VOLUME.path}").encode() == MARKER
    for disk in (bench.first, bench.second):
        shell(f"! head -c 64M /dev/{disk.name} | grep -aq 'written in clear text'")


async def locked_pool_with_a_volume_is_not_released(bench: EncryptedBench) -> None:
    bench.lose_power()
    await refused(bench.driver.release("vms", {}), "still has logical volumes")
    assert (await bench.driver.unlock(OTHER_CLUSTER)).is_ready
    await bench.volumes.remove(VOLUME.path)


async def release_is_interrupted(bench: EncryptedBench) -> None:
    def hook(descriptor: int, data: bytes, at: int) -> None:
        if at > contents.LUKS_BYTES:
            raise PowerFailure

    with before(contents, "_write", hook):
        await interrupted(bench.driver.release("vms", {}))


async def release_erases_the_headers_and_the_key(bench: EncryptedBench) -> None:
    bench.lose_power()
    await bench.driver.release("vms", {}, OTHER_CLUSTER.keys)
    assert (await bench.reasons(), bench.driver.pools_with_keys()) == (["", ""], [])
    await refused(bench.driver.enrol(OTHER_CLUSTER), "this node has no encrypted disks")


STEPS = (
    full_system_disk_leaves_the_disk_empty,
    failure_of_lvm_leaves_the_disk_empty,
    creation_is_interrupted_at_each_step,
    pool_takes_a_volume,
    discards_pass_through_and_only_the_tpm_has_the_key,
    boot_unlocks_the_pool_without_the_cluster,
    full_system_disk_changes_neither_the_key_nor_the_disk,
    changed_tpm_locks_the_pool_until_the_key_of_the_cluster_is_used,
    second_disk_is_encrypted_too,
    lost_key_is_noticed_while_the_pool_works_and_locks_it_at_the_boot,
    new_installation_takes_only_disks_of_no_other_node,
    key_of_another_cluster_replaces_the_second_key,
    data_has_stayed_and_is_not_on_the_disks_in_clear_text,
    locked_pool_with_a_volume_is_not_released,
    release_is_interrupted,
    release_erases_the_headers_and_the_key,
)
_ONLY_REAL = (
    full_system_disk_leaves_the_disk_empty,
    full_system_disk_changes_neither_the_key_nor_the_disk,
    failure_of_lvm_leaves_the_disk_empty,
    creation_is_interrupted_at_each_step,
    discards_pass_through_and_only_the_tpm_has_the_key,
    data_has_stayed_and_is_not_on_the_disks_in_clear_text,
    release_is_interrupted,
)
COMMON_STEPS = tuple(step for step in STEPS if step not in _ONLY_REAL)


def main() -> None:
    disks = {disk.serial: disk for disk in inventory.list_devices()}
    bench = EncryptedBench(HostPoolDisks(), HostVolumes(Path("/")), disks["data1"], disks["data2"])
    with Path("/etc/lvm/lvmlocal.conf").open("a") as settings:
        settings.write("devices {\n use_devicesfile = 1\n}\n")  # as on AlmaLinux
    for step in STEPS:
        began, error = time.monotonic(), ""
        try:
            asyncio.run(step(bench))
        except Exception:
            error = traceback.format_exc(-4)
        print(json.dumps({"step": step.__name__, "error": error, "s": round(time.monotonic() - began)}), flush=True)


if __name__ == "__main__":
    main()
