"""The default columns of tables."""

from typing import Any, Final

_RATES: Final = ("read", "written", "received", "sent")
_WAITS: Final = ("io_wait_percent", "steal_percent")
_LIMITS: Final = ("disk_iops", "disk_mib_s", "network_mbit_s")
_OF_SHARED_POOLS: Final = ("health", "reached_by", "failover_ms", "waiting_vms")
# Columns that were added to a released list. A pipe does not get them, since scripts count its columns.
TERMINAL_ONLY: Final = {
    "storage pool list": _OF_SHARED_POOLS,
    "vm top": _WAITS,
    "vm import list": ("expected_pause_s",),
    "node list": ("cpu_percent", *_WAITS),
    "alert rule list": ("threshold_percent", "tag"),
    "plan list": ("nested", "defaults"),
}
_HOURS: Final = ("", "running_", "vcpu_", "memory_gb_", "disk_gb_")

# The columns of each list, unless `--fields` selects others. Other lists show every column without nested values.
COLUMNS: Final[dict[str, tuple[str, ...]]] = {
    "vm list": ("name", "state", "node", "vcpu", "memory_mb", "disk_gb", "addresses", "image", "id"),
    "cluster encryption status": ("node", "state", "tunnels", "working_tunnels", "unfragmented_mtu", "problem"),
    "vm local": ("name", "state", "waits_for_quorum", "frozen_since", "writes_wait", "network_waits", "id"),
    "vm top": ("name", "node", "cpu_percent", *_WAITS, "memory_bytes", *(f"{name}_bytes_s" for name in _RATES)),
    "vm address list": ("address", "primary", "interface", "network", "mac"),
    "vm snapshot list": ("name", "created_at", "consistency", "reserved_bytes", "nodes", "note"),
    "vm snapshot list --all": ("vm", "name", "created_at", "consistency", "reserved_bytes", "scheduled", "note"),
    "vm disk list": ("number", "kind", "node", "pool", "size_bytes", "used_bytes", "path"),
    "vm disk list --all": ("vm", "number", "kind", "node", "pool", "size_bytes", "used_bytes"),
    "vm start-order list": ("vm", "after", "ready", "delay_s", "timeout_s", "missing"),
    "schedule list --all": ("vm", "action", "cron", "keep", "next_at", "last_result", "id"),
    "vm backup list": ("id", "vm_name", "taken_at", "destination", "state", "consistency", "sent_bytes", "protected"),
    "schedule list": ("id", "action", "depth", "cron", "keep", "next_at", "last_at", "last_result", "created_by"),
    "alert list": ("severity", "state", "rule", "since", "text", "id"),
    "alert rule list": ("name", "enabled", "severity", "delay", "threshold_percent", "tag", "alerts", "text"),
    "alert silence list": ("rule", "object_name", "until", "created_by", "reason", "id"),
    "backup list": ("name", "taken_at", "state", "size_bytes", "destination", "node", "cluster", "line", "overlaps"),
    "backup site list": ("destination", "vms", "scanned_at", "max_age", "restore_test", "networks", "pools"),
    "backup site status": ("name", "project", "state", "age", "restore_test", "destination", "problem"),
    "backup deleted list": ("id", "name", "taken_at", "destination", "deleted_at", "deleted_by", "purge_at"),
    "backup key list": ("id", "current", "waiting", "origin", "created_at", "confirmed_at"),
    "backup destination list": (
        *("name", "state", "answered_at", "kind", "location", "mode", "deletion"),
        *("used_bytes", "free_bytes", "measured_at", "id"),
    ),
    "alert channel list": ("name", "kind", "target", "state", "last_delivery_at", "last_error_at", "last_error"),
    "alert channel deliveries": ("created_at", "state", "attempts", "title", "error", "id"),
    "plan list": ("name", "dedicated", "vcpu", "memory_mb", "disk_gb", *_LIMITS, "nested", "defaults"),
    "vm order list": ("name", "project", "extra_addresses", "extra_disk_gb", "extra_traffic_gb", "extra_backups"),
    "quota default show": ("resource", "limit"),
    "quota default set": ("resource", "limit"),
    "plan traffic list": ("plan", "volume_bytes", "counts", "throttled_mbit_s", "period"),
    "customer list": ("name", "email", "state", "projects", "vms", "self_service", "external_id", "id"),
    "customer user list": ("email", "role", "state", "second_factor", "last_sign_in_at", "id"),
    "portal mail list": ("created_at", "customer", "kind", "recipient", "state", "attempts", "error"),
    "portal maintenance list": ("state", "starts_at", "ends_at", "nodes", "vms", "customers", "notified", "id"),
    "project list": ("name", "customer", "vms", "networks", "retained_disks", "backups", "id"),
    "quota show": ("resource", "limit", "used", "free"),
    "quota set": ("resource", "limit", "used", "free"),
    "customer quota": ("resource", "limit", "used", "free"),
    "quota list": ("customer", "project", "resource", "limit", "used", "free", "used_percent"),
    "usage list": ("name", "kind", "customer", "plan", *(f"{name}hours" for name in _HOURS), "sent_bytes"),
    "usage intervals": ("name", "kind", "since", "until", "running", "plan", "vcpu", "memory_bytes", "disk_bytes"),
    "node numa": ("node", "numa_node", "cpus", "free_cpus", "free_memory_mb", "free_huge_pages", "disk_io"),
    "device list": ("node", "address", "hardware_id", "name", "iommu_group", "state", "vm", "reason"),
    "device mapping list": ("name", "hardware_id", "network", "devices", "free", "only"),
    "vm device list": ("number", "mapping", "address", "standby_address", "network", "mac", "problem"),
    "cpu-model list": ("name", "level", "on_all_nodes", "missing_on", "default"),
    "operation results": ("name", "node", "state", "problem"),
    "image list": ("name", "version", "state", "size_bytes", "virtual_gb", "format", "signed", "id"),
    "image mirror list": ("name", "version", "size_bytes"),
    "image distribution list": ("name", "title", "login", "firmware", "cpu_level", "boots"),
    "ssh-key list": ("name", "fingerprint", "created_at", "id"),
    "vm import list": ("name", "state", "node", "source", "size_bytes", "expected_pause_s", "created_at"),
    "export list": ("file", "vm_name", "node", "size_bytes", "consistency", "expires_at", "id"),
    "node network": ("node", "name", "kind", "has_link", "speed_mbit_s", "ports", "addresses", "mtu"),
    "net test": ("network", "node", "target", "result", "largest_bytes", "needed_bytes"),
    "net list": ("name", "kind", "bridge", "cidr", "gateway", "leased", "free", "id"),
    "vpc list": ("name", "project", "cidr", "gateway", "leased", "free", "id"),
    "fw api list": ("name", "project", "id"),
    "fw group list": ("name", "vms", "enforced", "id"),
    "module list": ("name", "state", "expires", "nodes", "problem", "description"),
    "module audit": ("at", "text", "actor", "why"),
    "safeguard list": ("name", "state", "rule"),
    "offer list": ("kind", "name", "customer", "project"),
    "offer ports list": ("first_port", "last_port", "per_vm", "address", "customer"),
    "net forward list": ("name", "vm", "project", "network", "address", "vm_port", "state", "made_by"),
    "rdns list": ("address", "name", "vm", "project"),
    "arpguard status": ("bridge", "ip", "macs", "blocked"),
    "auth provider list": ("name", "kind", "server", "users", "map"),
    "ipam history": ("address", "vm", "project", "since", "until", "network", "mac", "external_id", "vm_id"),
    "ipam reservations": ("address", "network", "mac", "note", "since"),
    "storage pool list": (
        "name",
        "kind",
        "path",
        "capacity_bytes",
        "free_bytes",
        "reserved_bytes",
        "overcommit_percent",
        *_OF_SHARED_POOLS,
        "problem",
        "id",
    ),
    "node list": (
        "name",
        "state",
        "domain",
        "cpus",
        "memory_mb",
        "memory_used_mb",
        "memory_in_use_bytes",
        "cpu_percent",
        *_WAITS,
        "vms",
        "acceleration",
        "os",
        "release",
        "seen_at",
    ),
    "dcim site list": ("name", "racks", "devices", "nodes", "address", "description"),
    "dcim rack list": ("name", "site", "room", "row", "units", "free_units", "devices", "nodes"),
    "dcim device list": ("name", "kind", "site", "rack", "unit", "height", "face", "node", "state", "model"),
    "dcim cable list": ("a", "b", "kind", "label"),
    "node evacuation": ("name", "state", "detail", "retry_at", "id"),
    "placement rule list": ("name", "kind", "nodes", "soft", "selected_vms", "state", "detail"),
    "backup policy list": ("name", "state", "destination", "selected_vms", "center", "cron", "next_at", "last_result"),
    "backup status": ("name", "project", "state", "last_backup_at", "policies", "problem"),
    "operation list": ("id", "kind", "subject_name", "node", "state", "step", "created_at", "problem"),
    "event list": ("at", "kind", "text", "actor", "actor_kind", "node", "why"),
    "ipam leases": ("address", "mac", "network", "vm", "since", "vm_id"),
    "node disks": ("node", "name", "state", "size_bytes", "model", "id", "reason"),
    "storage disk list": ("path", "vm", "node", "pool", "size_gb", "image", "since", "state", "problem", "id"),
    "storage disk list --physical": (
        "node",
        "name",
        "state",
        "media",
        "size_bytes",
        "model",
        "serial",
        "pools",
        "problem",
    ),
    "access list": ("who", "role", "scope", "project", "granted_by", "granted_at"),
    "token list": ("name", "role", "state", "created_by", "created_at", "expires_at", "id"),
    "installation list": ("address", "state", "node", "actor", "started_at", "id"),
    "membership token list": ("id", "state", "created_by", "created_at", "expires_at", "used_by"),
    "ha status": ("vm", "node", "standby", "state", "priority", "drills", "detail"),
    "ha outages": ("kind", "name", "quorum", "vms_down", "vms_restarting", "vms_losing_standby"),
    "ha reserve list": ("node", "scope", "reserved_bytes", "reserved_for", "free_bytes", "missing_bytes"),
    "ha history": ("at", "vm", "action", "text"),
    "ha flaps": ("vm", "node", "failovers", "held_until", "resets", "resets_held_until"),
    "ha probes": ("vm", "node", "probe", "state", "watchdog", "resets", "reset_at", "held_until"),
    "drbd status": ("vm", "node", "role", "disk", "connection", "synced_percent", "changed_bytes", "problem"),
    "user passkey list": (
        "name",
        "host",
        "usable",
        "needs_password",
        "last_used_at",
        "counter_failed_at",
        "created_at",
        "id",
    ),
    "user list": ("email", "role", "disabled", "must_change_password", "second_factor", "sessions", "created_at", "id"),
}
# Nested lists of texts that do not fit into a table: the columns before the text, the text, and the line below it.
TEXT_LISTS: Final[dict[str, tuple[tuple[str, ...], str, str]]] = {
    "checks": (("state", "name"), "says", "next"),
    "checklist": (("state", "name"), "says", "next"),
    "parts": (("state", "node"), "says", "next"),
    "by_hand": ((), "command", "what"),
    "next_commands": ((), "command", "what"),
    "affected_vms": (("name", "state"), "says", "next"),
    "moves": (("name",), "says", "expected"),
    **dict.fromkeys(("lost", "still_to_do", "not_solved"), ((), "says", "")),
    "report": (("state",), "says", "next"),
}
# The columns of nested lists.
NESTED_COLUMNS: Final = {
    "cables": COLUMNS["dcim cable list"],
    "device_list": ("unit", "height", "face", "name", "kind", "node", "state", "model"),
    "lost_devices": ("name", "rack", "node", "loss"),
    "rack_list": ("name", "room", "row", "units", "free_units", "devices", "nodes"),
    "outcomes": ("vm", "node", "outcome", "detail"),
    "trial_interfaces": ("number", "mac", "result", "expected", "answered", "has_ssh"),
    "operations": ("kind", "state", "step", "created_at", "finished_at", "problem", "id"),
}


def add_vm_columns(columns: list[str], vms: list[dict[str, Any]]) -> list[str]:
    """Return the columns of `vm list`, with the project if two VMs have one name, and `suspended` if a VM is."""
    columns = list(columns)
    if len({vm["name"] for vm in vms}) < len(vms):
        columns.insert(columns.index("name") + 1, "project")
    if any(vm.get("suspended") for vm in vms):
        columns.insert(columns.index("state") + 1, "suspended")
    return columns


def without_unused_pool_columns(columns: list[str], pools: list[dict[str, Any]]) -> list[str]:
    """Leave out the columns about shared pools in which no pool has a value."""
    return [name for name in columns if name not in _OF_SHARED_POOLS or any(pool.get(name) for pool in pools)]
