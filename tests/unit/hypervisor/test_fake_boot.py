"""What a fake host loses at a boot, and what it keeps."""

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.network_types import ManagementEndpoints
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.host import FakeHost
from girginosvm.hypervisor.packages.fake import FakePackages
from girginosvm.hypervisor.packages.fake_boot import keep_until_boot

FUNCTION = "0000:01:10.0"


async def addresses_of(host):
    return {each.device.address for each in await host.passthrough.scan("")}


async def test_boot_loses_guests_rules_our_bridges_and_what_was_made_by_hand(tmp_path):
    host = FakeHost(tmp_path / "fake-host.json")
    for name, power, reason in (("on", PowerState.RUNNING, "booted"), ("off", PowerState.STOPPED, "shutdown")):
        fields = {"vcpu": 1, "memory_bytes": 1 << 20, "power": power, "reason": reason}
        FakeDomains(host.state).add_domain(ObservedDomain(id=name, name=name, managed=True, **fields))
    with host.state.edit("bridges") as bridges:
        bridges.update({name: {"name": name, "up": True, "ours": name == "ours"} for name in ("ours", "br0", "br1")})
    await host.filter.block_management_ports(ManagementEndpoints())
    await host.volumes.ensure_pool("/srv/big")
    keep_until_boot(host.state, devices=[FUNCTION], mounts=["/srv/big"], bridges=["br1"])
    before = await addresses_of(host)

    packages = FakePackages(host.state)
    await packages.reboot(packages.boot_id())
    assert {(each.power, each.reason) for each in await host.domains.observe()} == {(PowerState.STOPPED, "unknown")}
    assert [bridge.name for bridge in await host.bridges.observe()] == ["br0"]
    assert host.state.section("guards") == {}
    assert (await host.volumes.facts("/srv/big")).problem
    assert before - await addresses_of(host) == {FUNCTION}
