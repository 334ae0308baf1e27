"""CPU models and machine types: the same tests on the fake host and on real QEMU."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DomainSpec
from girginosvm.core.host.processor_types import FeatureDifference, GuestProcessor, HostProcessor, x86_level
from girginosvm.hypervisor.fake.facts import FakeFacts
from girginosvm.hypervisor.libvirt.processors import ProcessorReader, machine_types, record_origin, with_libvirt_names
from tests.drivers.domain_drivers import Driver, FakeDriver, QemuDriver

both_drivers = pytest.mark.parametrize("driver", ["fake", pytest.param("qemu", marks=pytest.mark.host)], indirect=True)
only_qemu = pytest.mark.parametrize("driver", [pytest.param("qemu", marks=pytest.mark.host)], indirect=True)


@pytest.fixture
async def driver(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Driver]:
    driver = QemuDriver(request.getfixturevalue("host")) if request.param == "qemu" else FakeDriver(tmp_path)
    yield driver
    await driver.close()


async def offer(driver: Any) -> HostProcessor:
    if isinstance(driver, FakeDriver):
        return await FakeFacts(driver.state).processor()
    return await driver.connection.call(
        "reading", lambda connection: ProcessorReader().read(connection, Acceleration.TCG)
    )


async def start(driver: Driver, spec: DomainSpec) -> None:
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=spec.generation)


async def processor_of(driver: Driver, spec: DomainSpec) -> GuestProcessor:
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.processor is not None
    return domain.processor


@both_drivers
async def test_host_offers_features_models_and_machine_types(driver: Driver) -> None:
    host = await offer(driver)
    levels = {model.name: model.level for model in host.models}
    assert (host.vendor in ("Intel", "AMD"), x86_level(set(host.features))) == (True, 3)
    assert (levels["qemu64"], levels["Westmere"]) == (1, 2)
    assert not {"Skylake-Server", "486"} & levels.keys()
    assert host.machine_types.index("pc-q35-7.2") < host.machine_types.index("pc-q35-7.1")
    assert len(msgspec.msgpack.encode(host)) < 4096


@both_drivers
async def test_guest_has_the_features_of_the_host_that_started_it(driver: Driver) -> None:
    spec, host = driver.spec(), await offer(driver)
    defined = GuestProcessor(model="host", machine_type=host.machine_types[0])
    await start(driver, spec)
    assert await processor_of(driver, spec) == defined.started_on(host, nested=False)
    await driver.domains.power_off(spec.id, generation=1)
    assert await processor_of(driver, spec) == defined


@both_drivers
async def test_guest_keeps_its_processor_until_its_next_start(driver: Driver) -> None:
    spec, host = driver.spec(), await offer(driver)
    await start(driver, spec)
    first = await processor_of(driver, spec)
    changed = replace(spec, generation=2, cpu_model="Westmere", machine_type="pc-q35-7.1")
    await driver.domains.define(changed)
    assert await processor_of(driver, spec) == first
    await driver.domains.power_off(spec.id, generation=2)
    await start(driver, changed)
    assert await processor_of(driver, spec) == GuestProcessor(
        model="Westmere", machine_type="pc-q35-7.1", acceleration="tcg", vendor=host.vendor
    )


@both_drivers
async def test_definition_keeps_what_its_specification_leaves_open(driver: Driver) -> None:
    spec = driver.spec(cpu_model="Westmere", machine_type="pc-q35-7.1")
    await driver.domains.define(spec)
    await driver.domains.define(replace(spec, generation=2, cpu_model="", machine_type=""))
    assert await processor_of(driver, spec) == GuestProcessor(model="Westmere", machine_type="pc-q35-7.1")
    await driver.domains.define(replace(spec, generation=3, cpu_model="host", machine_type=""))
    assert await processor_of(driver, spec) == GuestProcessor(model="host", machine_type="pc-q35-7.1")


@both_drivers
@pytest.mark.parametrize(
    ("setting", "error"),
    [({"cpu_model": "Skylake-Server"}, "incompatible with host CPU"), ({"machine_type": "pc-q35-99.0"}, "pc-q35-99.0")],
)
async def test_host_refuses_what_it_does_not_offer(driver: Driver, setting: dict[str, str], error: str) -> None:
    with pytest.raises(HostError, match=error):
        await start(driver, driver.spec(**setting))


@only_qemu
async def test_qemu_runs_the_named_model_and_libvirt_checks_it_in_full(driver: Any) -> None:
    names = [model.name for model in (await offer(driver)).models if model.name.startswith("Westmere")]
    spec = driver.spec(cpu_model=names[-1], machine_type="pc-q35-7.1")  # newer releases of libvirt have Westmere-v1
    await start(driver, spec)
    (arguments,) = (line for line in driver.host.command_lines().values() if spec.id in line)
    assert arguments[arguments.index("-cpu") + 1].split(",")[0] == names[-1]
    assert arguments[arguments.index("-machine") + 1].startswith("pc-q35-7.1,")
    assert (await processor_of(driver, spec)).model == names[-1]
    text = await driver.connection.call("reading", lambda connection: connection.lookupByUUIDString(spec.id).XMLDesc(0))
    assert "<cpu mode='custom' match='exact' check='full'>" in text


@both_drivers
@pytest.mark.parametrize("nested", [False, True, None])
async def test_guest_keeps_its_nested_virtualization_until_its_next_start(driver: Driver, nested: bool | None) -> None:
    if isinstance(driver, FakeDriver):
        with driver.state.edit("processor") as processor:
            processor["features"] = ["lm", "npt", "svm"]  # as QEMU emulates them
    spec = driver.spec(nested=nested)
    await start(driver, spec)
    await driver.domains.define(replace(spec, generation=2, nested=not nested))
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.nested is nested
    features = {"svm", "npt"}.intersection((await processor_of(driver, spec)).features.split())
    assert features == (set() if nested is False else {"svm", "npt"})


@only_qemu
@pytest.mark.parametrize(("model", "nested"), [("host", False), ("Westmere", True), ("qemu64", False)])
async def test_qemu_gets_the_choice_about_nested_virtualization(driver: Any, model: str, nested: bool) -> None:
    spec = driver.spec(cpu_model=model, nested=nested)
    await start(driver, spec)
    (arguments,) = (line for line in driver.host.command_lines().values() if spec.id in line)
    assert {f"svm={'on' if nested else 'off'}", "vmx=off"} <= set(arguments[arguments.index("-cpu") + 1].split(","))


@only_qemu
async def test_differences_get_the_names_of_libvirt(driver: Any) -> None:
    difference = FeatureDifference(machine_types=("old",), added=("gds-maybe", "pdcm"), removed=("tsc-adjust",))
    unknown = FeatureDifference(machine_types=("older",), added=("gds-maybe",))
    host = replace(await offer(driver), differences=(difference, unknown))
    named = await driver.connection.call("naming", lambda connection: with_libvirt_names(connection, host))
    assert named.differences == (replace(difference, added=("pdcm",), removed=("tsc_adjust",)),)


@only_qemu
async def test_guest_of_an_earlier_release_gets_its_origin_later(driver: Any) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await driver.connection.call("starting", lambda connection: connection.lookupByUUIDString(spec.id).create())
    assert (await processor_of(driver, spec)).features == ""
    await driver.connection.call(
        "recording", lambda connection: record_origin(connection, connection.lookupByUUIDString(spec.id))
    )
    assert "avx2" in (await processor_of(driver, spec)).features.split()


def test_machine_types_of_enterprise_linux_are_ordered_by_version() -> None:
    names = ("pc-q35-rhel9.6.0", "pc-i440fx-rhel10.0.0", "pc-q35-rhel10.0.0", "q35", "pc-q35-rhel9.4.0")
    machines = "".join(f"<machine>{name}</machine>" for name in names)
    capabilities = f"<capabilities><guest><arch name='x86_64'>{machines}</arch></guest></capabilities>"
    assert machine_types(capabilities) == ("pc-q35-rhel10.0.0", "pc-q35-rhel9.6.0", "pc-q35-rhel9.4.0")
