"""What a fake host loses when it goes off: everything that only its kernel, its processes or /run have.

The devices, pools and bridges that a fake host has from the start are set up at each boot, as by a profile of
NetworkManager or a line in /etc/fstab. ``keep_until_boot`` names those that somebody has set up by hand instead.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from girginosvm.core.host.host_shutdown import STOP_REASON
from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.pools import FakePlaces
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.pool_disks.fake_encryption import FakeLuks

_BY_HAND: Final = "until_boot"


def keep_until_boot(
    state: FakeHostState, *, devices: Iterable[str] = (), mounts: Iterable[str] = (), bridges: Iterable[str] = ()
) -> None:
    """For tests: let the next boot lose these devices (such as virtual functions), mounted pools and bridges."""
    with state.edit(_BY_HAND) as section:
        section.update(devices=list(devices), mounts=list(mounts), bridges=list(bridges))


def guests_of(state: FakeHostState) -> list[str]:
    """Return the VMs that are running or paused."""
    return sorted(vm for vm, record in state.section("domains").items() if record["live"])


def shut_guest_down(state: FakeHostState, vm: str) -> None:
    """Let a guest shut down because its host has asked for that."""
    FakeDomains(state).kill(vm, reason="shutdown")
    with state.edit("domains") as domains:
        domains[vm]["reason"] = STOP_REASON


def lose_power(state: FakeHostState) -> None:
    """End guests, mounts, DRBD, bridges, routes, filters and tunnels. Ceph's keys go with the connections to it."""
    domains = FakeDomains(state)
    domains.shared_pools.lose_power()
    for vm in guests_of(state):
        domains.kill(vm, reason="unknown")
    with state.edit("domains") as records:
        for record in records.values():  # libvirt forgets why a domain is off
            record.update(power=PowerState.STOPPED.value, reason="unknown")
    FakeReplicas(state).lose_power()
    FakeLuks(state).lose_power()
    forget_network(state)
    with state.edit("encryption") as encryption:
        encryption.update(drops_clear_text=False, spec=None)
    _lose_work_by_hand(state)


def forget_network(state: FakeHostState) -> None:
    """Remove what only the kernel had: routes, rules, leases, and the bridges that girginosvm has created."""
    for name in ("routing", "guards", "taps", "leases"):
        with state.edit(name) as section:
            section.clear()
    with state.edit("warm_standbys") as standbys:
        for standby in standbys.values():  # their taps end with their QEMU
            standby["power"] = PowerState.STOPPED.value
    with state.edit("bridges") as bridges:
        for name in [name for name, bridge in bridges.items() if bridge.get("ours")]:
            del bridges[name]


def _lose_work_by_hand(state: FakeHostState) -> None:
    by_hand = dict(state.section(_BY_HAND))
    with state.edit("hardware") as hardware:
        hardware.update(dict.fromkeys(by_hand.get("devices", ())))
    for place in by_hand.get("mounts", ()):
        FakePlaces(state).unmount(place)
    with state.edit("bridges") as bridges:
        for name in by_hand.get("bridges", ()):
            bridges.pop(name, None)
    keep_until_boot(state)
