"""The list of all features. A new one is added here; everything else is made from its manifest."""

from importlib import import_module
from typing import Final

from girginosvm.core.registry import Registry

# The packages below ``girginosvm.features``. Their tables are created in this order, so append a new one.
FEATURES: Final = (
    "auth",
    "cluster",
    "membership",
    "node",
    "center",
    "installation",
    "storage",
    "network",
    "image",
    "vm",
    "vm_plan",
    "console",
    "hardware",
    "snapshot",
    "guest",
    "schedule",
    "join",
    "metrics",
    "firewall",
    "ipam",
    "arpguard",
    "replica",
    "migration",
    "ha",
    "pinning",
    "processor",
    "operation",
    "batch",
    "event",
    "diagnostics",
    "selftest",
    "uefi",
    "reserve",
    "drill",
    "warm_standby",
    "failback",
    "ha_settings",
    "host_shutdown",
    "lost_devices",
    "liveness",
    "guest_probe",
    "reprotection",
    "replication_network",
    "disk_change",
    "backup_destination",
    "vm_backup",
    "expected_vm",
    "cluster_restore",
    "vm_restore",
    "center_backup",
    "backup_check",
    "backup_policy",
)

REGISTRY: Final = Registry((import_module(f"girginosvm.features.{name}").MANIFEST for name in FEATURES), is_tested=True)
