"""The driver ``HostNetworking`` with NetworkManager. ADR 0105 says what undoes a change after which failure."""

from __future__ import annotations

import contextlib
import uuid
from collections.abc import Awaitable, Collection, Iterator, Mapping
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import NetworkDevice
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.host_network import network_manager as manager
from girginosvm.hypervisor.host_network import probes
from girginosvm.hypervisor.host_network.interface import FrameExchange, HostChange, PingResult, Recovery
from girginosvm.hypervisor.host_network.journal import FormerDevice, Journal, Unfinished, read_journal, write_journal
from girginosvm.hypervisor.host_network.profiles import (
    Profile,
    essentials,
    has_autoconnect,
    profiles_for,
    static_addresses,
    uuid_of,
    without_autoconnect,
)
from girginosvm.hypervisor.host_network.route_metrics import metrics_to_keep
from girginosvm.hypervisor.net import firewalld
from girginosvm.hypervisor.net.host_devices import list_devices
from girginosvm.hypervisor.net.iproute import show
from girginosvm.hypervisor.process import run

_UNDO_S: Final = 90  # if the driver has not undone a change in this time, NetworkManager does


class NetworkManagerHost:
    """The interface ``HostNetworking``. ``journal`` is a file that outlasts a boot."""

    def __init__(self, journal: Path) -> None:
        self._journal = journal

    async def check(self, change: HostChange) -> None:
        """See ``HostNetworking``."""
        await _observe(change)

    async def begin(self, change: HostChange, rollback_s: int) -> None:
        """See ``HostNetworking``."""
        await self.settle()
        before, paths = await _observe(change)
        present = {name: former.profile for name, former in before.items() if former.profile}
        after = profiles_for(change, present, await metrics_to_keep(change), lambda: str(uuid.uuid4()))
        checkpoint = await manager.create_checkpoint(paths, rollback_s)
        unfinished = Unfinished(change=change, before=before, after=after, checkpoint=checkpoint)
        with _file_errors():
            await self._record(unfinished)
        for profile in (*after.values(), *(without_autoconnect(present[name]) for name in change.deleted)):
            await manager.write_profile(profile, to_disk=False)
        await _start_new_state(unfinished)

    async def save(self) -> None:
        """See ``HostNetworking``."""
        with _file_errors():
            unfinished = read_journal(self._journal).unfinished
            if unfinished is None:
                return
            if not unfinished.is_confirmed:
                await manager.destroy_checkpoint(unfinished.checkpoint)  # it fails after a rollback
                await self._record(replace(unfinished, is_confirmed=True))
            await _write_to_disk(unfinished)
            await self._record_saved(unfinished.change)

    async def settle(self) -> Recovery:
        """See ``HostNetworking``."""
        with _file_errors():
            unfinished = read_journal(self._journal).unfinished
            if unfinished is None:
                return ""
            if unfinished.is_confirmed:
                await _write_to_disk(unfinished)
                error = await _error_of(_start_new_state(unfinished))
                await self._record_saved(unfinished.change)
            else:
                error = await _error_of(_start_old_state(unfinished, await _restore_profiles(unfinished)))
                await self._record(None)
        if error:  # the profiles are right, and a further attempt would disturb a repair on the console
            raise error
        return "saved" if unfinished.is_confirmed else "undone"

    def replication_address(self) -> str:
        """See ``HostNetworking``."""
        with _file_errors():
            return read_journal(self._journal).replication_address

    async def ping(self, address: str) -> PingResult:
        """See ``HostNetworking``."""
        return await probes.ping(address)

    async def exchange_frames(self, exchange: FrameExchange) -> dict[int, int]:
        """See ``HostNetworking``."""
        return await probes.exchange_frames(exchange)

    async def _record(self, unfinished: Unfinished | None) -> None:
        await write_journal(self._journal, replace(read_journal(self._journal), unfinished=unfinished))

    async def _record_saved(self, change: HostChange) -> None:
        former = self.replication_address()
        address = former if change.replication_address is None else change.replication_address
        if change.replication_address is not None or any(spec.added_address for spec in change.devices):
            holder = next((each.name for each in await list_devices() if address in each.addresses), "")
            await firewalld.allow_replication(holder, address, former=former)
        await write_journal(self._journal, Journal(replication_address=address))


@contextlib.contextmanager
def _file_errors() -> Iterator[None]:
    try:
        yield
    except (OSError, ValueError) as error:
        detail = phrase("a file of the host's network cannot be used: {reason}", reason=error)
        raise HostError("interface-failed", detail) from error


async def _error_of(work: Awaitable[None]) -> HostError | None:
    try:
        await work
    except HostError as error:
        return error
    return None


async def _observe(change: HostChange) -> tuple[dict[str, FormerDevice], list[str]]:
    """Return the existing devices of a change, each controller before its ports, and the paths for a checkpoint."""
    await manager.require_running()
    links = {link.name: link for link in await list_devices()}
    controllers = {port: link.name for link in links.values() for port in link.ports}

    def depth(name: str) -> int:
        return 1 + depth(controllers[name]) if name in controllers else 0

    before, paths = {}, []
    names = (*change.deleted, *(spec.name for spec in change.devices))
    for name in sorted((name for name in names if name in links), key=depth):
        device = await manager.find_device(name)
        before[name] = await _describe(links[name], device, controllers.get(name, ""))
        paths += [] if links[name].managed else [device.path]
    return before, paths


async def _describe(link: NetworkDevice, device: manager.Device, controller: str) -> FormerDevice:
    """Raise HostError unless a profile has all that is needed to bring the device back, or it is unused."""
    is_activated = device.state == manager.ACTIVATED
    former = FormerDevice(mtu=link.mtu, controller=controller, is_ours=link.managed, is_activated=is_activated)
    is_unused = not (link.addresses or link.ports or controller) and (link.managed or link.kind in ("card", "other"))
    hint = phrase("change it on the host's console; nmcli device shows its state")
    if not (device.is_supported or link.managed) or not (device.uuid or is_unused):
        raise HostError(
            "interface-unmanaged", phrase("NetworkManager has not set up {name}", name=link.name), hint=hint
        )
    if not device.uuid:
        return former
    path = await manager.find_profile(device.uuid)
    profile = await manager.read_profile(path)
    if "802-1x" in profile or profile["connection"].get("multi-connect", {}).get("data", 0) > 1:
        detail = phrase("the profile of {name} uses 802.1X, or serves several cards", name=link.name)
        raise HostError("interface-unmanaged", detail, hint=hint)
    if not await _runs_as_in(profile, link.name, device):
        detail = phrase("{name} differs from its profile, so a change could not be undone", name=link.name)
        raise HostError("interface-unmanaged", detail, hint="girginosvm explain interface-unmanaged")
    return replace(former, profile=profile, is_saved=await manager.is_saved(path))


async def _runs_as_in(profile: Profile, name: str, device: manager.Device) -> bool:
    """Return False if the profile has edits that are not in force, or ip(8) has added an address or a route."""
    links = await show("address", "show", "dev", name, "scope", "global", "permanent")
    addresses = {each["local"] for link in links for each in link.get("addr_info", ()) if "local" in each}
    if addresses - static_addresses(profile) or await show(
        "route", "show", "table", "all", "dev", name, "proto", "boot"
    ):
        return False
    return essentials(await manager.applied_profile(device)) == essentials(profile)


async def _start_new_state(unfinished: Unfinished) -> None:
    change = unfinished.change
    await _mark_our_bridges(unfinished, "")
    for name in change.deleted:
        await manager.delete_device(name)
    controllers = {spec.name: spec.controller for spec in change.devices}
    await _start(
        unfinished.after,
        controllers,
        [each.name for each in change.devices if each.addresses_from or each.added_address],
    )


async def _start(profiles: Mapping[str, Profile], controllers: Mapping[str, str], needed: Collection[str]) -> None:
    """Bring the devices to their profiles, controllers first, and wait for the ``needed`` ones.

    A device is restarted only if it must be, since a bridge would lose the taps of its VMs. A card may have no link,
    so the failure of a port is left to the caller, who compares the ports of each bond and bridge.
    """
    restarted = set()
    for name, profile in profiles.items():
        if controllers[name] not in restarted and await manager.reapply(name, uuid_of(profile)):
            continue
        restarted.add(name)
        try:
            await manager.activate(name, uuid_of(profile))
        except HostError:
            if name in needed:
                raise
        if name in controllers.values():
            await manager.wait_for(name, uuid_of(profile), manager.CONFIGURED)
    for name in needed:
        await manager.wait_for(name, uuid_of(profiles[name]), manager.ACTIVATED)


async def _write_to_disk(unfinished: Unfinished) -> None:
    """A device that gets addresses is written before the one that loses them, so that each boot finds them.

    Meanwhile, a bond or bridge that is new or deleted starts only with one of its ports. Without a port, it would take
    the routes from the card that has the same address."""
    formers = {name: former.profile for name, former in unfinished.before.items() if former.profile}
    new_controllers = {spec.controller for spec in unfinished.change.devices} - formers.keys()
    started_by_ports = {
        former.controller for former in unfinished.before.values() if former.profile and has_autoconnect(former.profile)
    }
    deleted = {name: formers[name] for name in unfinished.change.deleted if name in formers}
    deleted = {name: profile for name, profile in deleted.items() if await manager.find_profile(uuid_of(profile))}
    for name in deleted.keys() & started_by_ports:
        await manager.write_profile(without_autoconnect(deleted[name]), to_disk=True)
    for name, profile in unfinished.after.items():
        await manager.write_profile(without_autoconnect(profile) if name in new_controllers else profile, to_disk=True)
    for name, profile in unfinished.after.items():
        if name in new_controllers:
            await manager.write_profile(profile, to_disk=True)
    for profile in deleted.values():
        await manager.write_profile(without_autoconnect(profile), to_disk=True)
        await manager.delete_profile(uuid_of(profile))


async def _start_old_state(unfinished: Unfinished, profiles: Mapping[str, Profile]) -> None:
    """If this fails, the checkpoint stays, and NetworkManager tries it too."""
    before = unfinished.before
    needed = [name for name in profiles if before[name].is_activated and not before[name].controller]
    await _start(profiles, {name: before[name].controller for name in profiles}, needed)
    for name, former in reversed(before.items()):  # a profile without an MTU leaves the one that it finds
        await run("ip", "link", "set", "dev", name, "mtu", str(former.mtu))
    await _mark_our_bridges(unfinished, "girginosvm")
    with contextlib.suppress(HostError):
        await manager.destroy_checkpoint(unfinished.checkpoint)


async def _restore_profiles(unfinished: Unfinished) -> dict[str, Profile]:
    """Bring the former profiles back, also without a checkpoint, and return them. One that an administrator has saved
    since then stays as it is."""
    with contextlib.suppress(HostError):
        await manager.extend_checkpoint(unfinished.checkpoint, _UNDO_S)
    before, profiles = unfinished.before, {}
    for name, former in before.items():
        if former.profile and (path := await manager.find_profile(uuid_of(former.profile))):
            profiles[name] = former.profile
            if not await manager.is_saved(path):
                await manager.write_profile(former.profile, to_disk=former.is_saved)
    for name, profile in reversed(unfinished.after.items()):
        if name not in before or before[name].profile is None:
            await manager.delete_profile(uuid_of(profile))
    return profiles


async def _mark_our_bridges(unfinished: Unfinished, alias: str) -> None:
    """Set the alias by which girginosvm knows its own bridges. One that gets a card belongs to the host."""
    for name, former in unfinished.before.items():
        if former.is_ours:
            await run("ip", "link", "set", "dev", name, "alias", alias)
