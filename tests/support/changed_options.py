"""Options of a VM, none of which has its default."""

from girginosvm.core.host.host_types import Limits
from girginosvm.features.vm.vm.options import VmOptions

CHANGED_OPTIONS = VmOptions(
    limits=Limits(network_mbit_s=100),
    iso="installer",
    boots_iso=True,
    instance=2,
    network_only=True,
    plan="small",
    secure_boot=True,
    tpm=True,
    is_clone=True,
    has_reset_hook=True,
    was_adopted=True,
    has_seed_last=True,
    watchdog=True,
    interface_changes=3,
    throttled_mbit_s=10,
    os="windows",
    disk_bus="sata",
    nic_model="e1000e",
    second_iso="drivers",
    boot_disks=(1, 0),
    disk_serials=((0, "A1"),),
    smbios_uuid="5e1f0c52-7a3b-4c1d-9e2f-0123456789ab",
    disconnected=(0,),
    trunks=((0, "10,20-29"),),
    nested=True,
    is_nesting_of_plan=True,
    added_keys_user="ada",
)
