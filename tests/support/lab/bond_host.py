"""What a host of ``bond_host.sh`` does between two power failures. It runs inside that host: the argument names the
function, and a failed assertion ends it."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from girginosvm.core.host.network_types import NetworkSpec
from girginosvm.features.administration.network_change.device_layout import ChangeOptions, plan_change
from girginosvm.hypervisor.host_network import network_manager
from girginosvm.hypervisor.host_network.driver import NetworkManagerHost
from girginosvm.hypervisor.net.host_devices import list_devices
from girginosvm.hypervisor.net.iproute import find_uplink, run_batch, show
from girginosvm.hypervisor.net.routing_links import link_commands

DRIVER = NetworkManagerHost(Path("/var/lib/host-network.json"))
ROUTER, VLAN_ROUTER = "198.51.100.1", "192.0.2.1"
CARDS = ("p1", "p2")
# As AlmaLinux's installation sets it up. The VLAN has no MTU of its own.
TAGGED_LAYOUT = """
nmcli connection delete uplink
nmcli connection add type bond con-name bond0 ifname bond0 bond.options mode=active-backup,miimon=100 \
    ipv4.method disabled ipv6.method disabled
for card in p1 p2; do nmcli connection add type ethernet con-name $card ifname $card master bond0; done
nmcli connection add type vlan con-name bond0.10 ifname bond0.10 dev bond0 id 10 \
    ipv4.method manual ipv4.addresses 198.51.100.11/24 ipv4.gateway 198.51.100.1 ipv6.method disabled
ip -netns outside address flush dev switch
ip -netns outside link add link switch name management up type vlan id 10
ip -netns outside address add 198.51.100.1/24 dev management
nmcli connection up bond0.10
"""


async def ip(*commands, program="ip"):
    errors = await run_batch(commands, program)
    assert not errors, errors


async def begin(device, **options):
    print("begin", device, options, flush=True)
    await DRIVER.begin(plan_change(ChangeOptions(device=device, **options), "", await list_devices(), ""), 600)


async def expect(uplink, *, mtu=1500, mode="active-backup", **ports):
    """Wait until the host has exactly these bonds and bridges, and reaches its router through ``uplink``."""
    for _ in range(30):
        devices = [each for each in await list_devices() if not (each.managed or each.name.startswith("eth"))]
        found = (
            {each.name: each.ports for each in devices if each.kind in ("bond", "bridge")},
            [(each.name, each.mac, each.gateway) for each in devices if each.addresses],
            {each.bond_mode or mode for each in devices},
            (await DRIVER.ping(ROUTER)).largest_bytes,
        )
        if found == (ports, [(uplink, "02:00:00:00:01:01", ROUTER)], {mode}, mtu):
            return
        await asyncio.sleep(0.5)
    raise AssertionError(found)


async def connect_vlan():
    """Do for VLAN 100 what the node does after each change of a device, and ping through it."""
    links = {link["ifname"]: link for link in await show("-details", "address")}
    network = NetworkSpec(bridge="br-vlan", kind="bridge", number=1, mtu=1500, vlan=100)
    await ip(*link_commands(network, links, await find_uplink(""), ""))
    await expect_vlan()


async def expect_vlan():
    await ip("neighbour flush dev br-vlan")
    assert 1500 in [(await DRIVER.ping(VLAN_ROUTER)).largest_bytes for _ in range(3)]  # a new port needs a second
    assert {link["ifname"] for link in await show("link", "show", "master", "br-vlan")} == {"gv-vlan100", "gvmtap"}


async def create_vlan():
    await ip(
        "link add br-vlan up address 02:00:00:00:02:01 type bridge",
        "link set br-vlan alias girginosvm",
        "address add 192.0.2.11/24 dev br-vlan",
        "tuntap add gvmtap mode tap",
        "link set gvmtap master br-vlan up",
    )
    await connect_vlan()


async def let_checkpoint_expire():
    (path,) = (await network_manager.properties(network_manager.MANAGER))["Checkpoints"]
    await network_manager.extend_checkpoint(path, 1)


async def end_after_profiles(count, work):
    write_profile, written = network_manager.write_profile, []

    async def write_and_end(profile, *, to_disk):
        written.append(await write_profile(profile, to_disk=to_disk))
        if len(written) == count:
            os._exit(0)

    network_manager.write_profile = write_and_end
    await work()
    raise AssertionError(f"only {len(written)} profiles were written")


async def first_boot():
    """NetworkManager rolls a new bond back. The power fails during the second attempt."""
    await create_vlan()
    await begin("bond0", bond=CARDS)
    await expect("bond0", bond0=CARDS)
    await connect_vlan()
    await let_checkpoint_expire()
    await expect("p1")
    await connect_vlan()
    await begin("bond0", bond=CARDS)
    await expect("bond0", bond0=CARDS)
    os.sync()


async def second_boot():
    """The old network is back without the agent. The power fails when one of three profiles has been saved."""
    await expect("p1")
    assert await DRIVER.settle() == "undone"
    await begin("bond0", bond=CARDS)
    await end_after_profiles(1, DRIVER.save)


async def third_boot():
    """The bond does not start without a port. The power fails when the first port has been saved, too."""
    await expect("p1")
    await end_after_profiles(2, DRIVER.settle)


async def fourth_boot():
    """The saving is completed. A VLAN outlasts rollbacks of the bond without any repair. A bridge is saved."""
    await expect("bond0", bond0=("p1",))
    assert await DRIVER.settle() == "saved"
    await expect("bond0", bond0=CARDS)
    await create_vlan()
    for undo in (let_checkpoint_expire, DRIVER.settle):
        await begin("bond0", bond=("dead",), mode="802.3ad")
        assert (await DRIVER.ping(ROUTER)).largest_bytes == 0
        await undo()
        await expect("bond0", bond0=CARDS)
        await expect_vlan()
    await begin("br0", bridge="bond0", mtu=9000)
    await expect("br0", mtu=9000, bond0=CARDS, br0=("bond0",))
    await connect_vlan()
    await DRIVER.save()


async def fifth_boot():
    """The new network is there without the agent. The bond gets LACP, loses a cable, and is deleted."""
    await expect("br0", mtu=9000, bond0=CARDS, br0=("bond0",))
    await begin("bond0", mode="802.3ad")
    await ip(
        "link add trunk up mtu 9000 master switch type bond mode 802.3ad miimon 100 lacp_rate fast",
        *(f"link set {port} {change}" for port in ("s1", "s2") for change in ("down nomaster", "master trunk")),
        program="ip -netns outside",
    )
    await expect("br0", mtu=9000, mode="802.3ad", bond0=CARDS, br0=("bond0",))
    await DRIVER.save()
    await ip("link set s1 down", program="ip -netns outside")
    await expect("br0", mtu=9000, mode="802.3ad", bond0=CARDS, br0=("bond0",))
    await ip("link delete trunk", "link set s1 up master switch", program="ip -netns outside")
    await ip("link show p1")  # this makes the kernel notice the carrier now
    await begin("bond0", deletes=True)
    await expect("br0", mtu=9000, br0=("p1",))
    await DRIVER.save()
    await ip("link set s2 up master switch", program="ip -netns outside")
    await ip("link show p2")
    await begin("bond1", bond=CARDS)
    await expect("br0", mtu=9000, bond1=CARDS, br0=("bond1",))


async def expect_tagged(uplink, **mtus):
    """Wait until the router answers through ``uplink``, and the devices have these MTUs. ``vlan`` is bond0.10."""
    for _ in range(30):
        devices = {each.name.replace("bond0.10", "vlan"): each for each in await list_devices()}
        found = (await find_uplink(""), {name: devices[name].mtu for name in mtus})
        if found == (uplink, mtus) and (await DRIVER.ping(ROUTER)).largest_bytes == 1500:
            return
        await asyncio.sleep(0.5)
    raise AssertionError(found)


async def tagged_boot():
    """The host's address is in VLAN 10. The VLAN of VMs moves out of it, and outlasts a larger MTU and a bridge."""
    await asyncio.to_thread(subprocess.run, ["sh", "-ec", TAGGED_LAYOUT], check=True)
    await expect_tagged("bond0.10", bond0=1500, vlan=1500)
    await ip("link add name gv-vlan100 link bond0.10 up type vlan id 100")  # as 0.4.0 has made it
    await create_vlan()
    await begin("bond0", mtu=9000)
    await expect_tagged("bond0.10", bond0=9000, vlan=1500)
    await DRIVER.settle()
    await expect_tagged("bond0.10", bond0=1500, vlan=1500)
    await begin("br0", bridge="bond0.10")
    await DRIVER.save()
    await begin("bond0", mtu=9000)
    await expect_tagged("br0", bond0=9000, vlan=1500, br0=1500)
    await connect_vlan()
    await DRIVER.save()
    await begin("br0", deletes=True)
    await expect_tagged("bond0.10", bond0=9000, vlan=1500)
    await DRIVER.save()
    await begin("br1", bridge="bond0")
    await expect_tagged("bond0.10", br1=9000)
    await DRIVER.settle()
    await expect_tagged("bond0.10", bond0=9000, vlan=1500)


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
