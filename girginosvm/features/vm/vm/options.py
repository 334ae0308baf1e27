"""Settings that few VMs have. A VM without a row in ``vm_option`` has the defaults.

Each of them has a line in ``OPTIONS``, from which clones, snapshots, restores and rebuilds take what becomes of it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, Literal

import msgspec

from girginosvm.core.host.host_types import DiskBus, GuestOs, Limits, Link, NicModel
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

Subject = Literal["vm", "state", "drive", "firmware", "platform", "setup", "user-data", "identity"]


class Option(msgspec.Struct, frozen=True):
    """Declares what becomes of the field ``name`` of ``VmOptions``, mainly by what it ``belongs_to``:

    * ``vm``: a setting of the VM. A clone gets it. Reverts and restores in place leave it as it is.
    * ``state``: what has happened to this VM. The same, but a clone does not get it.
    * ``drive``: a drive for ISO images. Neither clones nor backups have it.
    * ``firmware``: a clone gets it, and a restore in place takes it from the backup.
    * ``platform``: depends on the system on the disk and on its drivers. So it goes wherever that disk goes: with
      clones, reverts and restores, and from the image with a rebuild.
    * ``setup``: what cloud-init has done on the disk. Reverts and restores bring it back, except under a new ID.
    * ``user-data``: describes the user-data, and comes back with that.
    * ``identity``: belongs to this VM alone. Neither a clone nor a restored copy gets it.

    Old log entries must give the same rows, so the declaration of a released option never changes.
    """

    name: str
    belongs_to: Subject
    # The feature level from which it is stored.
    since: int
    # How a snapshot names a value other than the default, if saved memory fits only with the same value.
    in_memory: str = ""
    # What a running guest lacks until its next start, after a change. ``changes_at_restart`` has the comparison.
    guest_lacks: Literal["", "devices", "size"] = ""
    # A task gives a new value to the running guest, and stores it only then.
    is_live: bool = False
    is_reset_by_rebuild: bool = False


# Snapshots store options in this order, so a new one goes to the end.
OPTIONS: Final = (
    Option("limits", "vm", since=2, is_live=True),
    Option("plan", "vm", since=2),
    Option("has_seed_last", "vm", since=3),
    Option("throttled_mbit_s", "state", since=3),
    Option("iso", "drive", since=2, guest_lacks="devices", is_live=True),  # snapshots always name it
    Option("boots_iso", "drive", since=2, is_live=True),
    Option("instance", "setup", since=2, guest_lacks="devices"),  # snapshots always name it
    Option("is_clone", "user-data", since=3),
    Option("network_only", "setup", since=2, is_reset_by_rebuild=True),
    Option("has_reset_hook", "setup", since=3),
    Option("was_adopted", "setup", since=3, is_reset_by_rebuild=True),
    Option("secure_boot", "firmware", since=2, in_memory="secure-boot"),
    Option("tpm", "firmware", since=2, in_memory="tpm"),
    Option("interface_changes", "state", since=3, in_memory="interfaces-{}"),
    Option("watchdog", "vm", since=3, in_memory="watchdog", guest_lacks="size"),
    Option("second_iso", "drive", since=3, in_memory="{}", guest_lacks="devices", is_live=True),
    Option("os", "platform", since=3, in_memory="{}", guest_lacks="devices"),
    Option("disk_bus", "platform", since=3, in_memory="{}", guest_lacks="devices"),
    Option("nic_model", "platform", since=3, in_memory="{}", guest_lacks="devices"),
    Option("boot_disks", "firmware", since=4, guest_lacks="size", is_reset_by_rebuild=True),
    Option("disk_serials", "firmware", since=4, in_memory="serials-{}", guest_lacks="devices"),
    Option("smbios_uuid", "identity", since=4, in_memory="{}", guest_lacks="devices"),
    Option("disconnected", "vm", since=4, in_memory="disconnected-{}", guest_lacks="devices"),
    Option("trunks", "identity", since=4),
    Option("nested", "vm", since=5, guest_lacks="size"),
    Option("is_nesting_of_plan", "vm", since=5),
    Option("added_keys_user", "setup", since=5, is_reset_by_rebuild=True),
)


def options_of(*subjects: Subject) -> tuple[str, ...]:
    """Return the names of the options that belong to one of these subjects."""
    return tuple(option.name for option in OPTIONS if option.belongs_to in subjects)


def options_after(level: int) -> tuple[str, ...]:
    """Return the names of the options that a cluster at this feature level does not store."""
    return tuple(option.name for option in OPTIONS if option.since > level)


PLATFORM: Final = options_of("platform")


class VmOptions(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings that few VMs have.

    ``iso`` is the ID of the image in the VM's drive. ``instance`` counts how often cloud-init was told to run again;
    ``network_only`` says that the last time was for the network only. ``plan`` names the plan that gave the VM its
    size. ``is_clone`` says that its user-data was written for another VM. ``has_reset_hook`` says that the
    last reset of the network keeps the user-data. ``throttled_mbit_s`` is the speed of a VM that has used up its
    traffic, or 0. ``was_adopted`` says that cloud-init has never set the guest up for us, and must not.
    ``has_seed_last`` puts the cloud-init seed behind all disks, so that an imported guest finds them in their order.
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
    interface_changes: int = 0  # counts `vm nic set`, after which saved memory no longer fits
    throttled_mbit_s: int = 0
    os: GuestOs = "linux"
    disk_bus: DiskBus = "virtio"
    nic_model: NicModel = "virtio"
    second_iso: str = ""
    boot_disks: tuple[int, ...] = ()  # in the order in which the firmware tries them; empty: only the first
    disk_serials: tuple[tuple[int, str], ...] = ()
    smbios_uuid: str = ""
    disconnected: tuple[int, ...] = ()  # numbers of interfaces
    trunks: tuple[tuple[int, str], ...] = ()  # the number of an interface, and its VLANs
    nested: bool | None = None  # nested virtualization; None: the safeguard nested-vms decides
    is_nesting_of_plan: bool = False  # ``nested`` came from a plan, and was not chosen for this VM
    added_keys_user: str = ""  # the user in the guest who has last got keys through the guest agent

    def with_nesting(self, own: bool | None, of_plan: bool | None) -> VmOptions:
        """Return these options with the VM's own choice about nested virtualization, or else with that of its plan."""
        nested = of_plan if own is None else own
        return msgspec.structs.replace(self, nested=nested, is_nesting_of_plan=own is None and of_plan is not None)

    def link(self, nic: int) -> Link:
        """Return the link of the interface with this number."""
        return Link(nic not in self.disconnected, dict(self.trunks).get(nic, ""))

    def with_link(self, nic: int, link: Link) -> VmOptions:
        """Return these options with another link for one interface."""
        disconnected = set(self.disconnected) - {nic} if link.is_connected else {*self.disconnected, nic}
        trunks = (pair for pair in sorted((dict(self.trunks) | {nic: link.vlans}).items()) if pair[1])
        return msgspec.structs.replace(self, disconnected=tuple(sorted(disconnected)), trunks=tuple(trunks))

    def with_disk_numbers(self, numbers: Mapping[int, int]) -> VmOptions:
        """Return these options for disks that get new numbers. A disk without one loses its settings."""
        tried = tuple(numbers[disk] for disk in self.boot_disks if disk in numbers)
        serials = tuple((numbers[disk], serial) for disk, serial in self.disk_serials if disk in numbers)
        return msgspec.structs.replace(self, boot_disks=() if tried == (0,) else tried, disk_serials=serials)

    @property
    def isos(self) -> tuple[str, ...]:
        """The IDs of the images in its drives."""
        return tuple(filter(None, (self.iso, self.second_iso)))

    def taking(self, names: Iterable[str], source: VmOptions) -> VmOptions:
        """Return these options with the values that ``source`` has for ``names``."""
        return msgspec.structs.replace(self, **{name: getattr(source, name) for name in names})

    def without(self, names: Iterable[str]) -> VmOptions:
        """Return these options with the defaults for ``names``."""
        return self.taking(names, VmOptions())

    def without_isos(self) -> VmOptions:
        """Return these options with empty drives."""
        return self.without(options_of("drive"))

    def for_saved_memory(self) -> tuple[str, ...]:
        """Return a word for each option that saved memory depends on, unless it has its default."""
        defaults = VmOptions()
        return tuple(
            option.in_memory.format(value)
            for option in OPTIONS
            if option.in_memory and (value := getattr(self, option.name)) != getattr(defaults, option.name)
        )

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


def get_options(db: Database, vm: str) -> VmOptions:
    """Return the options of a VM."""
    return decode_options(db.value("SELECT options FROM vm_option WHERE vm = ?", (vm,)))


def store_options(tx: Tx, vm: str, options: VmOptions) -> None:
    """Replace the options of a VM. Those of later feature levels are left out, which a joining node may bring."""
    options = options.without(options_after(tx.level))
    tx.execute("INSERT OR REPLACE INTO vm_option VALUES (?, ?)", (vm, msgspec.json.encode(options).decode()))


def change_options(tx: Tx, vm: str, change: Callable[[VmOptions], VmOptions]) -> None:
    """Store the result of ``change``, unless it is the same: a VM with the defaults then gets no row."""
    options = get_options(tx, vm)
    if (changed := change(options)) != options:
        store_options(tx, vm, changed)


def forget_removed_disks(tx: Tx, vm: str) -> None:
    """Keep a later disk from getting the serial number and the boot order of one that had its number."""
    numbers = tx.column("SELECT n FROM vm_disk WHERE vm = ? ORDER BY n", (vm,))
    change_options(tx, vm, lambda options: options.with_disk_numbers({number: number for number in numbers}))


def set_added_keys_user(tx: Tx, vm: str, user: str) -> None:
    """Record which user in the guest has got SSH keys. A feature level that cannot store that gets no row."""
    if "added_keys_user" not in options_after(tx.level):
        change_options(tx, vm, lambda options: msgspec.structs.replace(options, added_keys_user=user))


def end_trunks(tx: Tx, vm: str) -> None:
    """Take all VLANs from the interfaces of a VM."""
    change_options(tx, vm, lambda options: options.without(["trunks"]))
