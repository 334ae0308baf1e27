"""The contract of ``Migrations.copy_disks``, on the fake host and on real QEMU, and what only real disks show."""

from __future__ import annotations

import asyncio
import filecmp
import struct
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import DiskCopySpec, DiskSpec, DomainSpec, PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.drivers.domain_drivers import MIB, Driver, FakeDriver, QemuDriver, wait_until

REPO = Path(__file__).parents[2]
# A boot sector that counts, and writes each number to the sector (number % 2048) + 1 of its disk.
WRITING_BOOT_SECTOR = (
    bytes.fromhex(
        "31c08ed866ff06008066a100806625ff0700004066a32a7cbe227cb80043cd13ebe210000100008000000000000000000000"
    ).ljust(510, b"\0")
    + b"\x55\xaa"
)
DISK_MIB = 8


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def driver(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Driver]:
    is_real = request.param == "qemu"
    driver: Driver = QemuDriver(request.getfixturevalue("host")) if is_real else FakeDriver(tmp_path)
    yield driver
    await driver.close()


@pytest.fixture
async def qemu(host: Any) -> AsyncIterator[QemuDriver]:
    driver = QemuDriver(host)
    yield driver
    await driver.close()


def create_disk(driver: Driver, name: str, size_mib: int = 1) -> DiskSpec:
    """Create an empty raw disk."""
    path = driver.folder / name
    with path.open("wb") as file:
        file.truncate(size_mib * MIB)
    if isinstance(driver, FakeDriver):
        with driver.state.edit("volumes") as volumes:
            volumes[str(path)] = size_mib * MIB
    return DiskSpec(str(path), "raw", "vda", serial="root")


def copy_of(spec: DomainSpec, new: DiskSpec, **options: Any) -> DiskCopySpec:
    """Return the request to copy the VM's disk to ``new``."""
    return DiskCopySpec(vm=spec.id, generation=spec.generation, disks={spec.disks[0].path: new}, **options)


async def start_vm(driver: Driver, spec: DomainSpec) -> DomainSpec:
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=spec.generation)
    return spec


async def state_of(driver: Driver, spec: DomainSpec) -> tuple[PowerState, list[str]]:
    """Return the power state and the paths of the disks."""
    domain = await driver.observe(spec.id)
    assert domain is not None
    return domain.power, [disk.path for disk in domain.disks]


async def test_running_vm_is_paused_on_copied_disk_until_it_is_defined_with_it(driver: Driver) -> None:
    spec = await start_vm(driver, driver.spec())
    new = create_disk(driver, "copy.raw")
    for _ in range(2):
        await driver.migrations.copy_disks(copy_of(spec, new))
        assert await state_of(driver, spec) == (PowerState.PAUSED, [new.path])
    with pytest.raises(HostError) as refused:
        await driver.domains.start(spec.id, generation=1)
    assert refused.value.code == "domain-disks-differ"
    await driver.domains.define(msgspec.structs.replace(spec, generation=2, disks=(new,)))
    await driver.domains.start(spec.id, generation=2)
    assert await state_of(driver, spec) == (PowerState.RUNNING, [new.path])
    await driver.domains.power_off(spec.id, generation=2)
    assert await state_of(driver, spec) == (PowerState.STOPPED, [new.path])


async def test_all_disks_are_exchanged_together(driver: Driver) -> None:
    old = tuple(msgspec.structs.replace(create_disk(driver, f"{name}.raw"), target=name) for name in ("vda", "vdb"))
    new = [create_disk(driver, f"copy-{disk.target}.raw") for disk in old]
    spec = await start_vm(driver, driver.spec(disks=old))
    disks = {disk.path: copy for disk, copy in zip(old, new, strict=True)}
    await driver.migrations.copy_disks(DiskCopySpec(vm=spec.id, generation=1, disks=disks))
    assert await state_of(driver, spec) == (PowerState.PAUSED, [disk.path for disk in new])


async def test_vm_that_stops_before_it_is_defined_again_starts_with_old_disk(driver: Driver) -> None:
    spec = await start_vm(driver, driver.spec())
    await driver.migrations.copy_disks(copy_of(spec, create_disk(driver, "copy.raw")))
    await driver.domains.power_off(spec.id, generation=1)
    await driver.domains.start(spec.id, generation=1)
    assert await state_of(driver, spec) == (PowerState.RUNNING, [spec.disks[0].path])


async def test_copy_for_stopped_vm_leaves_its_definition(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.migrations.copy_disks(copy_of(spec, create_disk(driver, "copy.raw")))
    assert await state_of(driver, spec) == (PowerState.STOPPED, [spec.disks[0].path])


async def test_copy_for_older_generation_is_refused(driver: Driver) -> None:
    spec = await start_vm(driver, driver.spec(generation=3))
    old = msgspec.structs.replace(spec, generation=2)
    with pytest.raises(PreconditionFailed):
        await driver.migrations.copy_disks(copy_of(old, create_disk(driver, "copy.raw")))


@pytest.mark.parametrize("size_mib", [0, 1], ids=["missing", "too-small"])
async def test_unsuitable_target_leaves_vm_running_on_old_disk(driver: Driver, size_mib: int) -> None:
    spec = await start_vm(driver, driver.spec(disks=(create_disk(driver, "old.raw", 2),)))
    missing = DiskSpec(str(driver.folder / "missing.raw"), "raw", "vda")
    new = create_disk(driver, "copy.raw", size_mib) if size_mib else missing
    with pytest.raises(HostError) as refused:
        await driver.migrations.copy_disks(copy_of(spec, new))
    assert refused.value.code == "disk-copy-failed"
    assert await state_of(driver, spec) == (PowerState.RUNNING, [spec.disks[0].path])


async def test_cancelled_copy_leaves_vm_running_on_old_disk(driver: Driver) -> None:
    spec = driver.spec(disks=(create_disk(driver, "old.raw", DISK_MIB),))
    Path(spec.disks[0].path).write_bytes(b"x" * DISK_MIB * MIB)
    await start_vm(driver, spec)
    if isinstance(driver, FakeDriver):
        driver.state.delay("migrations.copy_disks", 60_000)
    new = create_disk(driver, "copy.raw", DISK_MIB)
    copying = asyncio.create_task(driver.migrations.copy_disks(copy_of(spec, new, bandwidth_mib_s=1)))

    async def progress() -> int | None:
        return await driver.migrations.progress(spec.id)

    assert 0 < await wait_until(progress, "the copy to begin") < 100
    await driver.migrations.cancel(spec.id)
    with pytest.raises(HostError, match="cancelled"):
        await copying
    assert await progress() is None
    assert await state_of(driver, spec) == (PowerState.RUNNING, [spec.disks[0].path])


async def test_paused_guest_is_not_resumed_while_its_disks_can_be_switched(driver: Driver) -> None:
    spec = driver.spec(disks=(create_disk(driver, "old.raw", 128),))
    Path(spec.disks[0].path).write_bytes(b"x" * 128 * MIB)
    await start_vm(driver, spec)
    if isinstance(driver, FakeDriver):
        driver.state.delay("migrations.copy_disks", 600_000)
    new = create_disk(driver, "copy.raw", 128)
    copying = asyncio.create_task(driver.migrations.copy_disks(copy_of(spec, new, bandwidth_mib_s=1)))
    await wait_until(lambda: driver.migrations.progress(spec.id), "the copy to begin")
    if isinstance(driver, FakeDriver):
        FakeDomains(driver.state).pause(spec.id)
    else:
        await driver.connection.call("pausing", lambda libvirt: libvirt.lookupByUUIDString(spec.id).suspend())
    with pytest.raises(HostError, match="still being copied"):
        await driver.domains.start(spec.id, generation=1)
    await driver.migrations.cancel(spec.id)
    with pytest.raises(HostError, match="cancelled"):
        await copying
    await driver.domains.start(spec.id, generation=1)
    assert await state_of(driver, spec) == (PowerState.RUNNING, [spec.disks[0].path])


# On real QEMU only:


def run(*command: str | Path) -> bytes:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout


def create_writing_vm(driver: QemuDriver) -> DomainSpec:
    """Return a VM that writes to its disk all the time. The disk is a linked clone."""
    spec = driver.spec()
    base, clone = Path(spec.disks[0].path), driver.folder / f"{spec.id}.qcow2"
    base.write_bytes(WRITING_BOOT_SECTOR + b"x" * (DISK_MIB * MIB - 512))
    run("qemu-img", "create", "-q", "-f", "qcow2", "-b", base, "-F", "raw", clone)
    return msgspec.structs.replace(spec, disks=(DiskSpec(str(clone), "qcow2", "vda"),))


def numbers_on(disk: DiskSpec) -> list[int]:
    """Return the numbers that the guest has written to a disk, which may be in use."""
    raw = Path(disk.path).with_suffix(".numbers")
    run("qemu-img", "convert", "-U", "-f", disk.format, "-O", "raw", disk.path, raw)
    data = raw.read_bytes()[: DISK_MIB * MIB]
    raw.unlink()
    assert data.endswith(b"x" * (DISK_MIB * MIB - 2049 * 512))
    sectors = (struct.unpack_from("<I", data, sector * 512)[0] for sector in range(1, 2049))
    return sorted(number for number in sectors if number != 0x78787878)


async def wait_for_writes(disk: DiskSpec, after: int) -> int:
    """Wait until the guest has written a number above ``after``, and return the highest one."""

    async def highest() -> int:
        number = max(numbers_on(disk), default=0)
        return number if number > after else 0

    return int(await wait_until(highest, "the guest to write", seconds=60))


@pytest.mark.host
@pytest.mark.parametrize("extra_mib", [0, 1], ids=["same-size", "larger"])
async def test_guest_continues_on_complete_copy(qemu: QemuDriver, extra_mib: int) -> None:
    spec = await start_vm(qemu, create_writing_vm(qemu))
    await wait_for_writes(spec.disks[0], 20)
    new = create_disk(qemu, "copy.raw", DISK_MIB + extra_mib)
    Path(new.path).write_bytes(b"y" * (DISK_MIB + extra_mib) * MIB)
    await qemu.migrations.copy_disks(copy_of(spec, new))
    written = numbers_on(new)
    assert written == list(range(1, len(written) + 1)) == numbers_on(spec.disks[0])
    await qemu.domains.define(msgspec.structs.replace(spec, generation=2, disks=(new,)))
    await qemu.domains.start(spec.id, generation=2)
    await wait_for_writes(new, len(written))
    assert numbers_on(spec.disks[0]) == written


@pytest.mark.host
async def test_stopped_linked_clone_becomes_complete_disk(qemu: QemuDriver) -> None:
    spec = create_writing_vm(qemu)
    await qemu.domains.define(spec)
    new = DiskSpec(str(qemu.folder / "copy.qcow2"), "qcow2", "vda")
    run("qemu-img", "create", "-q", "-f", "qcow2", new.path, f"{DISK_MIB}M")
    await qemu.migrations.copy_disks(copy_of(spec, new))
    assert numbers_on(new) == []
    assert b"backing" not in run("qemu-img", "info", new.path)
    await start_vm(qemu, msgspec.structs.replace(spec, generation=2, disks=(new,)))
    await wait_for_writes(new, 0)


@pytest.mark.host
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
async def test_blocks_of_zeros_are_not_written(qemu: QemuDriver, is_running: bool) -> None:
    spec = qemu.spec(disks=(create_disk(qemu, "old.raw", DISK_MIB),))
    Path(spec.disks[0].path).write_bytes(b"x" * MIB + bytes((DISK_MIB - 1) * MIB))
    new = create_disk(qemu, "copy.raw", DISK_MIB)
    await qemu.domains.define(spec)
    if is_running:
        await qemu.domains.start(spec.id, generation=1)
    await qemu.migrations.copy_disks(copy_of(spec, new))
    assert Path(new.path).read_bytes() == Path(spec.disks[0].path).read_bytes()
    assert Path(new.path).stat().st_blocks * 512 < 2 * MIB < Path(spec.disks[0].path).stat().st_blocks * 512


@pytest.mark.host
async def test_copy_continues_while_libvirt_restarts(qemu: QemuDriver, host: Any) -> None:
    spec = await start_vm(qemu, create_writing_vm(qemu))
    new = create_disk(qemu, "copy.raw", DISK_MIB)
    copying = asyncio.create_task(qemu.migrations.copy_disks(copy_of(spec, new, bandwidth_mib_s=4)))

    async def progress() -> int | None:
        return await qemu.migrations.progress(spec.id)

    await wait_until(progress, "the copy to begin")
    host.kill_libvirtd()
    host.start_libvirtd()
    await copying
    assert await state_of(qemu, spec) == (PowerState.PAUSED, [new.path])
    assert numbers_on(new) == numbers_on(spec.disks[0])


@pytest.mark.host
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "off"])
async def test_limit_is_for_the_data_of_all_disks_together(qemu: QemuDriver, is_running: bool) -> None:
    """With their empty parts, the disks would need seven minutes."""
    old = tuple(msgspec.structs.replace(create_disk(qemu, f"{name}.raw", 4096), target=name) for name in ("vda", "vdb"))
    disks = {disk.path: create_disk(qemu, f"copy-{disk.target}.raw", 4096) for disk in old}
    for path, new in disks.items():
        subprocess.run(["qemu-io", "-f", "raw", "-c", "write -P 7 1G 60M", path], check=True)  # noqa: ASYNC221
        subprocess.run(["qemu-io", "-f", "raw", "-c", "write -P 9 2G 1M", new.path], check=True)  # noqa: ASYNC221
    spec = qemu.spec(disks=old)
    await (start_vm(qemu, spec) if is_running else qemu.domains.define(spec))
    began_s = time.monotonic()
    async with asyncio.timeout(120):
        await qemu.migrations.copy_disks(DiskCopySpec(vm=spec.id, generation=1, disks=disks, bandwidth_mib_s=20))
    assert time.monotonic() - began_s > 4.4  # QEMU does not wait after the last 16 MiB of a disk
    for path, new in disks.items():
        subprocess.run(["qemu-img", "compare", "-U", path, new.path], check=True)  # noqa: ASYNC221


@pytest.mark.host
async def test_vm_cannot_start_while_its_disk_is_copied(qemu: QemuDriver) -> None:
    size_mib = 150  # at 1 MiB/s the copy lasts longer than a start may
    spec = qemu.spec(disks=(create_disk(qemu, "old.raw", size_mib),))
    Path(spec.disks[0].path).write_bytes(b"x" * size_mib * MIB)
    await qemu.domains.define(spec)
    new = create_disk(qemu, "copy.raw", size_mib)
    copying = asyncio.create_task(qemu.migrations.copy_disks(copy_of(spec, new, bandwidth_mib_s=1)))

    async def progress() -> int | None:
        return await qemu.migrations.progress(spec.id)

    await wait_until(progress, "the copy to begin")
    with pytest.raises(HostError, match="lock"):
        await qemu.domains.start(spec.id, generation=1)
    await qemu.migrations.cancel(spec.id)
    with pytest.raises(HostError, match="was cancelled"):  # and not ended by the attempt to start
        await copying
    await qemu.migrations.copy_disks(copy_of(spec, new))
    assert filecmp.cmp(spec.disks[0].path, new.path, shallow=False)


def run_copy(host: Any, request: DiskCopySpec, *options: str) -> str:
    """Copy disks in another process, inside the host. Returns its output; "killed" if it was killed."""
    command = [sys.executable, "-m", "tests.drivers.copy_disks_process"]
    arguments = ["qemu:///system", msgspec.json.encode(request).decode(), *options]
    result = host.run("env", "-C", str(REPO), *command, *arguments, check=False)
    return "killed" if result.returncode in (-9, 137) else str(result.stdout + result.stderr)


@pytest.mark.host
async def test_full_target_leaves_vm_running_on_old_disk(qemu: QemuDriver, host: Any) -> None:
    host.run("mkdir", "-p", "/run/full")
    host.run("mount", "-t", "tmpfs", "-o", "size=2m,mode=755", "none", "/run/full")
    host.run("truncate", "-s", f"{DISK_MIB}M", "/run/full/copy.raw")
    spec = await start_vm(qemu, create_writing_vm(qemu))
    output = await asyncio.to_thread(run_copy, host, copy_of(spec, DiskSpec("/run/full/copy.raw", "raw", "vda")))
    assert "to /run/full/copy.raw failed; 0 B are free there" in output
    assert await state_of(qemu, spec) == (PowerState.RUNNING, [spec.disks[0].path])


@pytest.mark.host
@pytest.mark.parametrize("moment", ["copying", "paused", "switched"])
async def test_next_process_completes_copy_of_killed_one(qemu: QemuDriver, host: Any, moment: str) -> None:
    spec = await start_vm(qemu, create_writing_vm(qemu))
    new = create_disk(qemu, "copy.raw", DISK_MIB)
    assert await asyncio.to_thread(run_copy, host, copy_of(spec, new), moment) == "killed"
    assert (await state_of(qemu, spec))[0] is (PowerState.RUNNING if moment == "copying" else PowerState.PAUSED)
    await qemu.migrations.copy_disks(copy_of(spec, new))
    assert await state_of(qemu, spec) == (PowerState.PAUSED, [new.path])
    assert numbers_on(new) == numbers_on(spec.disks[0])
    await start_vm(qemu, msgspec.structs.replace(spec, generation=2, disks=(new,)))
    assert await state_of(qemu, spec) == (PowerState.RUNNING, [new.path])


@pytest.mark.host
@pytest.mark.parametrize("moment", ["copying", "paused"])
async def test_copy_of_killed_process_can_be_cancelled(qemu: QemuDriver, host: Any, moment: str) -> None:
    spec = await start_vm(qemu, create_writing_vm(qemu))
    request = copy_of(spec, create_disk(qemu, "copy.raw", DISK_MIB))
    assert await asyncio.to_thread(run_copy, host, request, moment) == "killed"
    assert await qemu.migrations.progress(spec.id) is not None
    await qemu.migrations.cancel(spec.id)
    assert await qemu.migrations.progress(spec.id) is None
    assert await state_of(qemu, spec) == (PowerState.RUNNING, [spec.disks[0].path])


@pytest.mark.host
async def test_writing_guest_survives_many_cancelled_copies(qemu: QemuDriver) -> None:
    """QEMU can crash if a copy with synchronous writes ends during a write."""
    spec = await start_vm(qemu, create_writing_vm(qemu))
    request = copy_of(spec, create_disk(qemu, "copy.raw", DISK_MIB), bandwidth_mib_s=1)
    for _ in range(40):
        copying = asyncio.create_task(qemu.migrations.copy_disks(request))
        await wait_until(lambda: qemu.migrations.progress(spec.id), "the copy to begin")
        await qemu.migrations.cancel(spec.id)
        with pytest.raises(HostError, match="was cancelled"):
            await copying
    assert await state_of(qemu, spec) == (PowerState.RUNNING, [spec.disks[0].path])


@pytest.mark.host
async def test_host_failure_after_killed_switch_starts_vm_with_defined_disk(qemu: QemuDriver, host: Any) -> None:
    spec = await start_vm(qemu, create_writing_vm(qemu))
    request = copy_of(spec, create_disk(qemu, "copy.raw", DISK_MIB))
    assert await asyncio.to_thread(run_copy, host, request, "switched") == "killed"
    await qemu.kill(spec)

    async def is_off() -> bool:
        return (await state_of(qemu, spec))[0] in (PowerState.STOPPED, PowerState.CRASHED)

    await wait_until(is_off, "libvirt to notice")
    domain = await qemu.observe(spec.id)
    assert domain is not None
    assert domain.generation < spec.generation  # so the VM reconciler defines it from the log
    await start_vm(qemu, spec)
    assert await state_of(qemu, spec) == (PowerState.RUNNING, [spec.disks[0].path])
