"""Reads, writes and activates the profiles of NetworkManager. The numbers are those of its D-Bus interface."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.host_network.bus import MANAGER, NO_OBJECT, SETTINGS, call, properties
from girginosvm.hypervisor.host_network.profiles import Profile, uuid_of, without_deprecated

_PROFILE: Final = "a{sa{sv}}"
_TO_DISK, _IN_MEMORY, _BLOCK_AUTOCONNECT, _NO_REAPPLY = 0x1, 0x2, 0x20, 0x40
_DELETE_NEW_PROFILES: Final = 0x2  # of a checkpoint
_EXTERNAL: Final = 0x80  # of an active profile: it only describes what another program has set up
_UNMANAGED: Final = 10
_SUPPORTED_TYPES: Final = (1, 10, 11, 13, 20)  # Ethernet, bond, VLAN, bridge, veth
CONFIGURED: Final = 70  # the device can take ports, and waits for its addresses
ACTIVATED: Final = 100
_NOT_FOUND: Final = ("No device found", "No connection with the UUID")  # busctl does not print the name of an error
_WAIT_S: Final = 60.0  # DHCP gives up after 45 s
_POLL_S: Final = 0.2


class Device(NamedTuple):
    """A device as NetworkManager has it. ``uuid`` is that of its active profile, unless that ``is_external``."""

    path: str = ""
    state: int = 0
    is_supported: bool = False
    is_external: bool = False
    uuid: str = ""


async def require_running() -> None:
    """Raise HostError ``interface-unmanaged`` unless NetworkManager answers."""
    try:
        await properties(MANAGER)
    except HostError as error:
        raise HostError(
            "interface-unmanaged",
            phrase("a change of the host's network needs NetworkManager, which is not installed or does not answer"),
            hint=phrase(
                "use the host's own tools, or switch to the package {package}: girginosvm explain interface-unmanaged",
                package=host_names().network_manager,
            ),
        ) from error


async def _find(path: str, method: str, name: str) -> str:
    """Return the path of an object, or an empty text if NetworkManager has none of that name."""
    try:
        return str(await call(path, method, ("s", name)))
    except HostError as error:
        if any(text in error.detail for text in _NOT_FOUND):
            return ""
        raise


async def find_device(name: str) -> Device:
    """Return a device; one without a path if it does not exist."""
    if not (path := await _find(MANAGER, "GetDeviceByIpIface", name)):
        return Device()
    found = await properties(path, "Device")
    device = Device(path, found["State"], found["State"] > _UNMANAGED and found["DeviceType"] in _SUPPORTED_TYPES)
    if found["ActiveConnection"] != NO_OBJECT:
        with contextlib.suppress(HostError):  # it has just ended
            active = await properties(found["ActiveConnection"], "Connection.Active")
            is_external = bool(active["StateFlags"] & _EXTERNAL)
            return device._replace(is_external=is_external, uuid="" if is_external else active["Uuid"])
    return device


async def find_profile(uuid: str) -> str:
    """Return the path of a profile, or an empty text."""
    return await _find(SETTINGS, "Settings.GetConnectionByUuid", uuid)


async def read_profile(path: str) -> Profile:
    """Return a profile. It has no secrets."""
    return without_deprecated(await call(path, "Settings.Connection.GetSettings"))


async def applied_profile(device: Device) -> Profile:
    """Return the profile of a device as it was when the device was last started or reapplied."""
    return without_deprecated(await call(device.path, "Device.GetAppliedConnection", ("u", 0)))


async def is_saved(path: str) -> bool:
    """Return whether a profile is on the disk as it is in memory."""
    return not (await properties(path, "Settings.Connection"))["Unsaved"]


async def write_profile(profile: Profile, *, to_disk: bool) -> None:
    """Add or replace a profile, without an effect on its device. A new one must be activated afterwards."""
    place = _TO_DISK if to_disk else _IN_MEMORY
    if path := await find_profile(uuid_of(profile)):
        await call(path, "Settings.Connection.Update2", (_PROFILE, profile), ("u", place | _NO_REAPPLY), ("a{sv}", {}))
    else:
        flags = ("u", place | _BLOCK_AUTOCONNECT)
        path = await call(SETTINGS, "Settings.AddConnection2", (_PROFILE, profile), flags, ("a{sv}", {}))
    if to_disk:
        await _flush((await properties(path, "Settings.Connection"))["Filename"])


async def delete_profile(uuid: str) -> None:
    """Delete a profile from memory and disk, if it exists."""
    if path := await find_profile(uuid):
        file = (await properties(path, "Settings.Connection"))["Filename"]
        await call(path, "Settings.Connection.Delete")
        await _flush(file)


async def _flush(file: str) -> None:
    """Flush a profile and its directory. NetworkManager flushes neither a new file nor a directory."""
    for path in (Path(file), Path(file).parent) if file else ():
        with contextlib.suppress(FileNotFoundError):
            await asyncio.to_thread(fsync_path, path)


async def delete_device(name: str) -> None:
    """Remove a bond or a bridge from the kernel, if it exists."""
    if path := await _find(MANAGER, "GetDeviceByIpIface", name):
        with contextlib.suppress(HostError):  # it has gone with its profile
            await call(path, "Device.Delete")


async def reapply(name: str, uuid: str) -> bool:
    """Give a device the changes of its active profile while it stays up. Returns whether that was possible."""
    device = await find_device(name)
    if device.uuid == uuid:
        with contextlib.suppress(HostError):
            await call(device.path, "Device.Reapply", (_PROFILE, {}), ("t", 0), ("u", 0))
            return True
    return False


async def activate(name: str, uuid: str) -> None:
    """Start a profile on a device. A bond or bridge loses its ports by that."""
    device = await _find(MANAGER, "GetDeviceByIpIface", name) or NO_OBJECT
    await call(MANAGER, "ActivateConnection", ("o", await find_profile(uuid)), ("o", device), ("o", NO_OBJECT))


async def wait_for(name: str, uuid: str, state: int) -> None:
    """Wait until a device has reached a state with this profile. Raises HostError ``interface-failed``."""
    end_s = time.monotonic() + _WAIT_S
    while (device := await find_device(name)).uuid != uuid or not state <= device.state <= ACTIVATED:
        if time.monotonic() > end_s:
            raise HostError(
                "interface-failed",
                phrase("{name} did not come up; the host's journal of NetworkManager says why", name=name),
            )
        await asyncio.sleep(_POLL_S)


async def create_checkpoint(devices: Sequence[str], rollback_s: int) -> str:
    """Create a checkpoint of the devices with these paths, and return its path."""
    return str(await call(MANAGER, "CheckpointCreate", ("ao", devices), ("u", rollback_s), ("u", _DELETE_NEW_PROFILES)))


async def extend_checkpoint(path: str, rollback_s: int) -> None:
    """Let a checkpoint expire ``rollback_s`` from now. Raises HostError if it no longer exists."""
    await call(MANAGER, "CheckpointAdjustRollbackTimeout", ("o", path), ("u", rollback_s))


async def destroy_checkpoint(path: str) -> None:
    """End a checkpoint without a rollback. Raises HostError if it no longer exists."""
    await call(MANAGER, "CheckpointDestroy", ("o", path))
