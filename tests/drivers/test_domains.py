"""The contract of ``Domains``: the same tests on the fake host, on libvirt's test driver and on real QEMU."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import Firmware, ObservedNic, PowerState
from girginosvm.features.vm.vm.on_host import serial_log
from tests.drivers.domain_drivers import MIB, Driver, FakeDriver, LibvirtTestDriver, QemuDriver, wait_until

DRIVERS = (FakeDriver, LibvirtTestDriver, QemuDriver)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run each test on each driver that does not list it as unsupported."""
    if "driver" in metafunc.fixturenames:
        drivers = [kind for kind in DRIVERS if metafunc.function.__name__ not in kind.unsupported_tests]
        if "host" in metafunc.fixturenames:
            drivers = [QemuDriver]
        marks = {QemuDriver: (pytest.mark.host,)}
        params = [pytest.param(kind, id=kind.name, marks=marks.get(kind, ())) for kind in drivers]
        metafunc.parametrize("driver", params, indirect=True)


@pytest.fixture
async def driver(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Driver]:
    """One implementation, without domains of other tests."""
    if request.param is QemuDriver:
        driver: Driver = QemuDriver(request.getfixturevalue("host"))
    else:
        driver = request.param(tmp_path)
    yield driver
    await driver.close()


def test_driver_limitations_name_existing_tests() -> None:
    for kind in DRIVERS:
        assert set(kind.unsupported_tests) <= set(globals())


async def test_defined_domain_is_observed_as_specified(driver: Driver) -> None:
    spec = driver.spec(epoch=4)
    await driver.domains.define(spec)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.name, domain.managed, domain.generation, domain.epoch) == (spec.domain_name, True, 1, 4)
    assert (domain.power, domain.vcpu, domain.memory_bytes) == (PowerState.STOPPED, 1, spec.memory_bytes)
    assert (domain.firmware, domain.persistent) == (Firmware.BIOS, True)
    assert domain.disks == spec.disks
    assert domain.nics == tuple(ObservedNic(nic.mac, nic.bridge, nic.tap, nic.addresses) for nic in spec.nics)


async def test_single_domains_are_observed_like_all(driver: Driver) -> None:
    spec, unknown = driver.spec(), "00000000-0000-4000-8000-000000000001"
    await driver.domains.define(spec)
    assert await driver.domains.observe({spec.id, unknown}) == (await driver.observe(spec.id),)
    assert await driver.domains.observe({unknown}) == ()


async def test_start_that_may_not_boot_leaves_a_stopped_vm_off(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    with pytest.raises(HostError) as refused:
        await driver.domains.start(spec.id, generation=1, may_boot=False)
    assert (refused.value.code, (await driver.observe(spec.id)).power) == ("domain-off", PowerState.STOPPED)


async def test_define_updates_only_for_newer_generation(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    before = await driver.domains.observe()
    await driver.domains.define(spec)
    assert await driver.domains.observe() == before
    await driver.domains.define(msgspec.structs.replace(spec, generation=2, vcpu=2))
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.generation, domain.vcpu) == (2, 2)


async def test_older_generation_is_refused(driver: Driver) -> None:
    spec = driver.spec(generation=5)
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=5)
    before = await driver.observe(spec.id)
    domains = driver.domains
    for action in (
        lambda: domains.define(msgspec.structs.replace(spec, generation=4, vcpu=2)),
        lambda: domains.start(spec.id, generation=4),
        lambda: domains.start(spec.id, generation=6),
        lambda: domains.shutdown(spec.id, generation=4),
        lambda: domains.power_off(spec.id, generation=4),
        lambda: domains.reboot(spec.id, generation=4, count=1, force=True),
        lambda: domains.undefine(spec.id, generation=4),
        lambda: domains.adopt(spec.id, generation=4),
    ):
        with pytest.raises(PreconditionFailed) as raised:
            await action()
        assert raised.value.code == "generation-stale"
    assert await driver.observe(spec.id) == before


async def test_start_is_idempotent(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await asyncio.gather(*(driver.domains.start(spec.id, generation=1) for _ in range(3)))
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.power, domain.reason) == (PowerState.RUNNING, "booted")


async def test_power_off_is_idempotent(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.power_off(spec.id, generation=1)
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    await driver.domains.power_off(spec.id, generation=1)
    await driver.domains.power_off(spec.id, generation=1)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.power, domain.reason) == (PowerState.STOPPED, "destroyed")


async def test_running_domain_keeps_definition_until_restart(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    await driver.domains.define(msgspec.structs.replace(spec, generation=2, memory_bytes=96 << 20))
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.generation, domain.power, domain.memory_bytes) == (2, PowerState.RUNNING, 64 << 20)
    await driver.domains.power_off(spec.id, generation=2)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.memory_bytes == 96 << 20


async def test_undefine_requires_stopped_domain(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    with pytest.raises(HostError, match="it is running"):
        await driver.domains.undefine(spec.id, generation=1)
    await driver.domains.power_off(spec.id, generation=1)
    await driver.domains.undefine(spec.id, generation=1)
    await driver.domains.undefine(spec.id, generation=1)
    assert await driver.observe(spec.id) is None


async def test_unmanaged_domain_is_observed_and_not_changed(driver: Driver) -> None:
    unmanaged = await driver.create_unmanaged()
    before = await driver.observe(unmanaged)
    assert before is not None
    assert (before.managed, before.power) == (False, PowerState.RUNNING)
    domains = driver.domains
    for action in (
        lambda: domains.define(driver.spec(id=unmanaged)),
        lambda: domains.start(unmanaged, generation=9),
        lambda: domains.shutdown(unmanaged, generation=9),
        lambda: domains.power_off(unmanaged, generation=9),
        lambda: domains.reboot(unmanaged, generation=9, count=1, force=True),
        lambda: domains.undefine(unmanaged, generation=9),
    ):
        with pytest.raises(HostError) as raised:
            await action()
        assert raised.value.code == "domain-foreign"
    assert await driver.observe(unmanaged) == before


async def test_adopted_domain_only_gains_metadata(driver: Driver) -> None:
    adopted = await driver.create_unmanaged()
    before = await driver.observe(adopted)
    await driver.domains.adopt(adopted, generation=3)
    await driver.domains.adopt(adopted, generation=3)
    assert before is not None
    assert await driver.observe(adopted) == msgspec.structs.replace(before, managed=True, generation=3)
    await driver.domains.power_off(adopted, generation=3)
    domain = await driver.observe(adopted)
    assert domain is not None
    assert (domain.managed, domain.generation, domain.power) == (True, 3, PowerState.STOPPED)


async def test_unknown_domain_is_an_error(driver: Driver) -> None:
    unknown = driver.spec().id
    domains = driver.domains
    for action in (
        lambda: domains.start(unknown, generation=1),
        lambda: domains.reboot(unknown, generation=1, count=1),
        lambda: domains.adopt(unknown, generation=1),
    ):
        with pytest.raises(HostError) as raised:
            await action()
        assert raised.value.code == "domain-missing"


async def test_duplicate_domain_name_is_refused(driver: Driver) -> None:
    first = driver.spec()
    second = msgspec.structs.replace(driver.spec(), id=first.id[:9] + "0000-4000-8000-000000000000")
    await driver.domains.define(first)
    with pytest.raises(HostError, match=f"domain '{first.domain_name}' already exists"):
        await driver.domains.define(second)


async def test_domain_events_are_reported(driver: Driver) -> None:
    spec = driver.spec()
    async with driver.collect_events() as events:

        def has_event(detail: str) -> Callable[[], Any]:
            async def check() -> bool:
                return (spec.id, detail) in [(event.id, event.detail) for event in events]

            return check

        await driver.domains.define(spec)
        await wait_until(has_event("defined"), "defined")
        await driver.domains.start(spec.id, generation=1)
        await wait_until(has_event("started"), "started")
        await driver.domains.power_off(spec.id, generation=1)
        await wait_until(has_event("stopped"), "stopped")
        await driver.domains.undefine(spec.id, generation=1)
        await wait_until(has_event("undefined"), "undefined")
    details = [event.detail for event in events if event.id == spec.id]
    expected = ("defined", "started", "stopped", "undefined")
    assert sorted(expected, key=details.index) == list(expected)


async def test_killed_domain_is_reported_and_can_restart(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    async with driver.collect_events() as events:
        await driver.kill(spec)

        async def has_stopped_event() -> bool:
            return (spec.id, "stopped") in [(event.id, event.detail) for event in events]

        await wait_until(has_stopped_event, "the event")
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.power in (PowerState.STOPPED, PowerState.CRASHED)
    await driver.domains.start(spec.id, generation=1)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.power is PowerState.RUNNING


async def test_shutdown_uses_agent_or_acpi(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    assert await driver.domains.shutdown(spec.id, generation=1) == ""
    await driver.domains.start(spec.id, generation=1)
    assert await driver.domains.shutdown(spec.id, generation=1) in ("agent", "acpi")


async def test_forced_reboot_resets_domain(driver: Driver) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    with pytest.raises(HostError, match="it is not running"):
        await driver.domains.reboot(spec.id, generation=1, count=1, force=True)
    await driver.domains.start(spec.id, generation=1)
    assert await driver.domains.reboot(spec.id, generation=1, count=1, force=True) == "reset"
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.power is PowerState.RUNNING


async def test_reboot_request_is_carried_out_once(driver: Driver) -> None:
    spec, domains = driver.spec(), driver.domains
    await domains.define(spec)
    await domains.start(spec.id, generation=1, reboots=2)
    assert await domains.reboot(spec.id, generation=1, count=2) == ""
    assert await domains.reboot(spec.id, generation=1, count=3) in ("agent", "acpi")
    assert await domains.reboot(spec.id, generation=1, count=3) == ""
    await domains.define(msgspec.structs.replace(spec, generation=2, vcpu=2))
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.reboot_count, domain.generation) == (3, 2)
    await domains.power_off(spec.id, generation=2)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.reboot_count == 3


async def test_domain_with_a_lowered_count_is_rebooted_again(driver: Driver) -> None:
    spec, domains = driver.spec(), driver.domains
    await domains.define(spec)
    await domains.start(spec.id, generation=1, reboots=2)
    await domains.adopt(spec.id, generation=1, reboots=0)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.reboot_count, domain.generation, domain.power) == (0, 1, PowerState.RUNNING)
    assert await domains.reboot(spec.id, generation=1, count=1) in ("agent", "acpi")


async def test_adopted_domain_is_rebooted_once_per_request(driver: Driver) -> None:
    adopted, domains = await driver.create_unmanaged(), driver.domains
    await domains.adopt(adopted, generation=1)
    assert await domains.reboot(adopted, generation=2, count=1) in ("agent", "acpi")
    await domains.adopt(adopted, generation=2)
    assert await domains.reboot(adopted, generation=2, count=1) == ""
    domain = await driver.observe(adopted)
    assert domain is not None
    assert (domain.reboot_count, domain.generation) == (1, 2)


async def test_libvirtd_restart_is_one_event_and_keeps_vms(driver: QemuDriver, host: Any) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    async with driver.collect_events() as events:
        events.clear()
        host.kill_libvirtd()
        with pytest.raises(HostError) as raised:
            await driver.domains.observe()
        assert raised.value.code == "libvirt-unreachable"
        host.start_libvirtd()

        async def has_reconnect_event() -> bool:
            return "" in [event.id for event in events]

        await wait_until(has_reconnect_event, "the connection to be back")
        domain = await driver.observe(spec.id)
        assert domain is not None
        assert domain.power is PowerState.RUNNING
        # This waits until libvirtd has reconnected to the QEMU. One that ends before that gets no event "stopped".
        host.run("virsh", "dommemstat", spec.id)
        events.clear()
        await driver.domains.power_off(spec.id, generation=1)

        async def has_news() -> bool:
            """Of the VM, or of yet another connection: libvirtd may close the first one while it starts."""
            return any(event.id == "" or (event.id, event.detail) == (spec.id, "stopped") for event in events)

        await wait_until(has_news, "events over the new connection")


async def test_running_domain_has_sockets_log_and_tap(driver: QemuDriver, host: Any) -> None:
    from tests.support.lab.lab_host import qemu_user

    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    for test, path in (("-S", spec.serial_socket), ("-S", spec.vnc_socket), ("-f", spec.serial_log)):
        host.run("test", test, path)
    assert f"{spec.nics[0].tap}:" in host.run("ip", "-o", "link", "show", "master", "br-vsw").stdout
    assert host.run("stat", "-c", "%a %U", str(driver.folder / "vm")).stdout.split() == ["750", qemu_user()]


async def test_uefi_domain_starts_and_nvram_is_deleted(driver: QemuDriver, host: Any) -> None:
    spec = driver.spec("efi", firmware=Firmware.UEFI, memory_bytes=128 << 20)
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.firmware, domain.power) == (Firmware.UEFI, PowerState.RUNNING)
    nvram_files = host.run("sh", "-c", "ls /var/lib/libvirt/qemu/nvram").stdout
    assert spec.domain_name in nvram_files
    await driver.domains.power_off(spec.id, generation=1)
    await driver.domains.undefine(spec.id, generation=1)
    assert spec.domain_name not in host.run("sh", "-c", "ls /var/lib/libvirt/qemu/nvram").stdout


# A boot sector that powers the VM off as an operating system does: S5 into the power register (ICH9: PM1a_CNT, 0x604).
POWER_OFF_BOOT_SECTOR = bytes.fromhex("ba0406b80020eff4ebfd").ljust(510, b"\0") + b"\x55\xaa"


async def test_stop_reason_survives_libvirtd_restart(driver: QemuDriver, host: Any) -> None:
    self_stopped, killed = driver.spec("itself"), driver.spec("ended")
    Path(self_stopped.disks[0].path).write_bytes(POWER_OFF_BOOT_SECTOR.ljust(1 << 20, b"\0"))
    for spec in (self_stopped, killed):
        await driver.domains.define(spec)
        await driver.domains.start(spec.id, generation=1)

    async def stop_reasons() -> list[str] | None:
        domains = [await driver.observe(spec.id) for spec in (self_stopped, killed)]
        return (
            [domain.reason for domain in domains if domain]
            if all(domain and domain.power is PowerState.STOPPED for domain in domains)
            else None
        )

    host.run("sh", "-c", f"kill -TERM $(cat /run/libvirt/qemu/{killed.domain_name}.pid)")
    assert await wait_until(stop_reasons, "both to be stopped", seconds=60) == ["shutdown", "destroyed"]
    try:
        host.kill_libvirtd()
    finally:
        host.start_libvirtd()

    async def stop_reasons_after_restart() -> list[str] | None:
        try:
            return await stop_reasons()
        except HostError:
            return None

    assert await wait_until(stop_reasons_after_restart, "libvirt to answer") == ["shutdown", ""]
    await driver.domains.start(self_stopped.id, generation=1)
    assert await wait_until(stop_reasons, "the VM to shut itself down again", seconds=60) == ["shutdown", ""]


# A boot sector that writes the numbers 1, 2, 3, ... to the serial port, as lines of eight hexadecimal digits.
COUNTING_BOOT_SECTOR = (
    bytes.fromhex("6631dbbaf803 6643b90800 66c1c30488d8240f3c0a720204270430eee2ed b00aeeebe3").ljust(510, b"\0")
    + b"\x55\xaa"
)


async def test_serial_log_is_complete_after_virtlogd_rotates_it(driver: QemuDriver, host: Any) -> None:
    spec = driver.spec()
    log, rotated = Path(spec.serial_log), Path(f"{spec.serial_log}.0")
    Path(spec.disks[0].path).write_bytes(COUNTING_BOOT_SECTOR.ljust(MIB, b"\0"))
    log.parent.mkdir(exist_ok=True)
    log.write_bytes(b"-" * (2 * MIB - 9000))  # virtlogd rotates at 2 MiB
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)

    async def is_rotated() -> bool:
        return rotated.exists() and log.exists() and log.stat().st_size > 9000

    await wait_until(is_rotated, "virtlogd to rotate the log", seconds=60)
    await driver.domains.power_off(spec.id, generation=1)
    reader = serial_log.SerialReader(log, tail=log.stat().st_size + 6000)
    lines = b"".join(iter(lambda: reader.read(MIB), b"")).split(b"\n")[1:-1]
    reader.close()
    numbers = [int(line, 16) for line in lines]
    assert len(numbers) > 1500
    assert numbers == list(range(numbers[0], numbers[0] + len(numbers)))
    serial_log.remove(log)
    assert list(log.parent.glob(f"{spec.id}*")) == []


async def test_redefined_domain_keeps_machine_type(driver: QemuDriver, host: Any) -> None:
    spec, older_type = driver.spec(), "pc-q35-7.1"

    def set_older_type(connection: Any) -> None:
        domain = connection.lookupByUUIDString(spec.id)
        connection.defineXML(re.sub(r"pc-q35-[\w.]+", older_type, domain.XMLDesc(2)))

    async def current_type() -> str:
        return (await driver.observe(spec.id)).processor.machine_type

    await driver.domains.define(spec)
    assert await current_type() not in ("q35", older_type)
    await driver.connection.call("an older QEMU", set_older_type)
    await driver.domains.define(msgspec.structs.replace(spec, generation=2))
    assert await current_type() == older_type


@pytest.mark.parametrize("may_boot", [True, False])
async def test_start_resumes_paused_domain(driver: QemuDriver, host: Any, may_boot: bool) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    await driver.connection.call("pausing", lambda connection: connection.lookupByUUIDString(spec.id).suspend())
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert (domain.power, domain.reason) == (PowerState.PAUSED, "user")
    await driver.domains.start(spec.id, generation=1, may_boot=may_boot)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.power is PowerState.RUNNING
