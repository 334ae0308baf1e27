"""What only the fake host's machines do; the rest is the contract."""

from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DomainSpec, Firmware, PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState


def _spec(tmp_path: Path) -> DomainSpec:
    return DomainSpec(
        id="0192f0c1-1111-7222-8333-444455556666",
        name="web",
        generation=1,
        vcpu=1,
        memory_bytes=1 << 26,
        firmware=Firmware.BIOS,
        acceleration=Acceleration.TCG,
        disks=(),
        nics=(),
        serial_log=str(tmp_path / "log" / "web.log"),
        serial_socket="",
        vnc_socket="",
    )


async def test_fake_boot_writes_serial_log_once(tmp_path: Path) -> None:
    port, spec = FakeDomains(FakeHostState(tmp_path / "host.json")), _spec(tmp_path)
    await port.define(spec)
    await port.start(spec.id, generation=1)
    once = (tmp_path / "log" / "web.log").read_text(encoding="utf-8")
    assert "web-0192f0c1 login:" in once
    await port.start(spec.id, generation=1)
    assert (tmp_path / "log" / "web.log").read_text(encoding="utf-8") == once


async def test_fake_domain_reports_changes_by_other_processes(tmp_path: Path) -> None:
    port, spec = FakeDomains(FakeHostState(tmp_path / "host.json")), _spec(tmp_path)
    await port.define(spec)
    await port.start(spec.id, generation=1)
    events = port.events()
    assert (await anext(events)).id == ""
    FakeDomains(FakeHostState(tmp_path / "host.json")).kill(spec.id, power=PowerState.CRASHED, reason="crashed")
    happened = await anext(events)
    assert (happened.id, happened.detail) == (spec.id, "stopped")
    assert (await port.observe())[0].power is PowerState.CRASHED


async def test_injected_error_has_no_effect_on_domains(tmp_path: Path) -> None:
    state = FakeHostState(tmp_path / "host.json")
    port, spec = FakeDomains(state), _spec(tmp_path)
    state.fail("domains.define", "libvirt-refused", "no room")
    with pytest.raises(HostError, match="no room"):
        await port.define(spec)
    assert await port.observe() == ()
