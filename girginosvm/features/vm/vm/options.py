"""Settings that few VMs have. A VM without a row in ``vm_option`` has the defaults."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.core.host.host_types import DiskBus, GuestOs, Limits, NicModel
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# The settings that depend on the system on the disk and on its drivers. So they go wherever that disk goes.
PLATFORM: Final = ("os", "disk_bus", "nic_model")


class VmOptions(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings that few VMs have.

    ``iso`` is the ID of the image in the VM's drive. ``instance`` counts how often cloud-init was told to run again;
    ``network_only`` says that the last time was for the network only. ``plan`` names the plan that gave the VM its
    size. ``is_clone`` says that its user-data was written for another VM. ``has_reset_hook`` says that the
    last reset of the network keeps the user-data. ``throttled_mbit_s`` is the speed of a VM that has used up its
    traffic, or 0. ``was_adopted`` says that cloud-init has never set the guest up for us, and must not.
    ``has_seed_last`` puts the cloud-init seed behind all disks, so that an imported guest finds them in their order.
    Only feature level 3 and later store these five, ``watchdog``, ``second_iso`` and the ``PLATFORM``.
    """

    limits: Limits = Limits()
    iso: str = ""
    boots_iso: bool = False
    instance: int = 0
    network_only: bool = False
    plan: str = ""
    secure_boot: bool = False
    tpm: bool = False
    is_clone: bool = False
    has_reset_hook: bool = False
    was_adopted: bool = False
    has_seed_last: bool = False
    watchdog: bool = False
    interface_changes: int = 0  # counts `vm nic set`, after which saved memory no longer fits; from level 3 on
    throttled_mbit_s: int = 0
    os: GuestOs = "linux"
    disk_bus: DiskBus = "virtio"
    nic_model: NicModel = "virtio"
    second_iso: str = ""

    @property
    def isos(self) -> tuple[str, ...]:
        """The IDs of the images in its drives."""
        return tuple(filter(None, (self.iso, self.second_iso)))

    def without_isos(self) -> VmOptions:
        """Return these options with empty drives."""
        return msgspec.structs.replace(self, iso="", boots_iso=False, second_iso="")

    @property
    def effective_limits(self) -> Limits:
        """The limits that the guest gets: its own, with the lower speed if it has used up its traffic."""
        speeds = filter(None, (self.limits.network_mbit_s, self.throttled_mbit_s))
        return msgspec.structs.replace(self.limits, network_mbit_s=min(speeds, default=0))


def platform_of(source: object) -> dict[str, Any]:
    """Return the ``PLATFORM`` settings of options, an image or a request, without those that it leaves open."""
    return {name: value for name in PLATFORM if (value := getattr(source, name)) not in (None, "auto")}


def decode_options(text: str | None) -> VmOptions:
    """Return the options that are stored as ``text``, or the defaults if there is none."""
    return msgspec.json.decode(text, type=VmOptions) if text else VmOptions()


def get_options(db: Reader | Tx, vm: str) -> VmOptions:
    """Return the options of a VM."""
    return decode_options(db.value("SELECT options FROM vm_option WHERE vm = ?", (vm,)))


def store_options(tx: Tx, vm: str, options: VmOptions) -> None:
    """Replace the options of a VM."""
    options = _as_stored(tx, options)
    tx.execute("INSERT OR REPLACE INTO vm_option VALUES (?, ?)", (vm, msgspec.json.encode(options).decode()))


def _without_level_3(tx: Tx, options: VmOptions) -> VmOptions:
    """Leave out what feature level 2 does not store, also for a VM that comes from a cluster with a higher level."""
    options = msgspec.structs.replace(
        options, interface_changes=0, has_seed_last=False, second_iso="", **platform_of(VmOptions())
    )
    return msgspec.structs.replace(
        options, is_clone=False, has_reset_hook=False, was_adopted=False, watchdog=False, throttled_mbit_s=0
    )


@since(level=3, before=_without_level_3)
def _as_stored(tx: Tx, options: VmOptions) -> VmOptions:
    return options
