"""The default columns of tables."""

from typing import Final

_RATES: Final = ("read", "written", "received", "sent")

# The columns of each list, unless `--fields` selects others. Other lists show every column without nested values.
COLUMNS: Final[dict[str, tuple[str, ...]]] = {
    "vm list": ("name", "state", "node", "vcpu", "memory_mb", "disk_gb", "addresses", "image", "id"),
    "vm top": ("name", "node", "cpu_percent", "memory_bytes", *(f"{name}_bytes_s" for name in _RATES)),
    "vm snapshot list": ("name", "created_at", "consistency", "reserved_bytes", "note"),
    "schedule list": ("id", "action", "cron", "keep", "next_at", "last_at", "last_result", "created_by"),
    "plan list": ("name", "dedicated", "vcpu", "memory_mb", "disk_gb", "disk_iops", "disk_mib_s", "network_mbit_s"),
    "node numa": ("node", "numa_node", "cpus", "free_cpus", "free_memory_mb", "free_huge_pages", "disk_io"),
    "cpu-model list": ("name", "level", "on_all_nodes", "missing_on", "default"),
    "operation results": ("name", "node", "state", "problem"),
    "image list": ("name", "version", "state", "size_bytes", "virtual_gb", "format", "signed", "id"),
    "net list": ("name", "kind", "bridge", "cidr", "gateway", "leased", "free", "id"),
    "vpc list": ("name", "project", "cidr", "gateway", "leased", "free", "id"),
    "fw group list": ("name", "vms", "id"),
    "arpguard status": ("bridge", "ip", "macs", "blocked"),
    "ipam history": ("address", "vm", "project", "since", "until", "network", "mac", "external_id", "vm_id"),
    "ipam reservations": ("address", "network", "mac", "note", "since"),
    "storage pool list": ("name", "kind", "path", "capacity_bytes", "free_bytes", "reserved_bytes", "problem", "id"),
    "node list": (
        "name",
        "state",
        "domain",
        "cpus",
        "memory_mb",
        "memory_used_mb",
        "memory_in_use_bytes",
        "vms",
        "acceleration",
        "os",
        "release",
        "seen_at",
    ),
    "node evacuation": ("name", "state", "detail", "retry_at", "id"),
    "operation list": ("id", "kind", "subject_name", "node", "state", "step", "created_at", "problem"),
    "event list": ("at", "kind", "text", "actor", "actor_kind", "node", "why"),
    "ipam leases": ("address", "mac", "network", "vm", "since", "vm_id"),
    "storage disk list": ("path", "vm", "node", "pool", "size_gb", "image", "since", "problem", "id"),
    "token list": ("name", "role", "state", "created_by", "created_at", "expires_at", "id"),
    "installation list": ("address", "state", "node", "actor", "started_at", "id"),
    "membership token list": ("id", "state", "created_by", "created_at", "expires_at", "used_by"),
    "ha status": ("vm", "node", "standby", "state", "priority", "detail"),
    "ha outages": ("kind", "name", "quorum", "vms_down", "vms_restarting", "vms_losing_standby"),
    "ha reserve list": ("node", "scope", "reserved_bytes", "reserved_for", "free_bytes", "missing_bytes"),
    "ha history": ("at", "vm", "action", "text"),
    "ha flaps": ("vm", "node", "failovers", "held_until"),
    "drbd status": ("vm", "node", "role", "disk", "connection", "synced_percent", "changed_bytes", "problem"),
    "user list": ("email", "role", "disabled", "must_change_password", "sessions", "created_at", "id"),
}
