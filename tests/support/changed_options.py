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
)
