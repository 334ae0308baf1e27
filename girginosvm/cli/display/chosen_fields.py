"""The fields that a terminal shows of the objects that are looked at most, in their order.

Other objects show each field that has a value. `-f yaml` has all fields.
"""

from __future__ import annotations

from typing import Any, Final

_AVAILABILITY: Final = (
    *("month", "until", "available_percent", "up_s", "failure_s", "maintenance_s", "unknown_s", "user_s"),
    *("suspension_s", "guest_s", "left_out"),
)
FIELDS: Final[dict[str, tuple[str, ...]]] = {
    "vm show": (
        *("name", "project", "customer", "state", "frozen_since", "state_reason", "desired", "problem", "pending"),
        *("start_wait", "waits_for_storage", "start_after", "suspension"),
        *("restart_changes", "ours", "node", "addresses", "ssh", "ssh_note"),
        *("failover", "backups", "last_backup_at", "firewall"),
        *("plan", "vcpu", "memory_mb", "disk_gb", "encryption", "in_clear_text", "limits", "image"),
        *("os", "firmware", "secure_boot", "tpm", "iso", "second_iso", "boot", "cpu_model", "machine_type", "pinning"),
        *("nested", "boot_disks", "disk_serials", "smbios_uuid"),
        *("disk_bus", "nic_model", "acceleration", "agent", "snapshots", "ssh_keys", "anti_affinity"),
        *("anti_affinity_soft", "delete_protection", "adopted", "tags", "external_id", "notes", "created_at", "id"),
        *("disks", "nics", "placement", "operations"),
    ),
    "node show": (
        *("name", "state", "seen_at", "hostname", "addresses", "replication_address", "migration_network", "domain"),
        *("vms", "vcpus"),
        *("cpus", "cpu_model", "cpu_level", "memory_mb", "memory_used_mb", "memory_reserve_mb", "memory_failover_mb"),
        *("memory_overcommit_mb", "overcommit_percent", "acceleration", "acceleration_reason", "firmwares", "os"),
        *("kernel", "libvirt", "qemu", "release", "id", "tags", "cordons"),
    ),
    "storage pool show": (
        *("name", "kind", "encrypted", "path", "problem"),
        *("capacity_bytes", "free_bytes", "booked_bytes", "reserved_bytes"),
        *("largest_disk_bytes", "reserve_percent", "overcommit_percent", "health", "failover_ms", "waiting_vms"),
        *("ceph_monitors", "ceph_pool", "ceph_user", "nfs", "health_detail", "fence", "fence_problem", "tried_at"),
        "trust_abort",
        *("id", "nodes", "orphans", "unknown_clients"),
    ),
    "operation show": (
        *("kind", "subject_name", "state", "step", "progress", "transfer", "problem", "node", "actor", "why"),
        *("created_at", "finished_at", "id"),
    ),
    "vm availability": (*_AVAILABILITY, "interruptions"),
    "customer availability": (*_AVAILABILITY, "vms", "interruptions"),
    "quorum": (
        *("quorum", "says", "vms_say", "node", "leader", "voters", "voters_reached", "may_fail"),
        *("members", "by_hand"),
    ),
    "whoami": (
        *("name", "role", "projects", "kind", "provider", "second_factor", "recovery_codes_left"),
        *("must_change_password", "must_enable_second_factor"),
    ),
}
# The columns of the lists inside these objects.
NESTED_FIELDS: Final[dict[tuple[str, str], tuple[str, ...]]] = {
    ("vm show", "disks"): ("number", "size_gb", "pool", "image", "format", "backup", "path"),
    ("node packages", "hosts"): ("node", "state", "waiting", "security", "reboot_for", "old_qemu", "checked_at"),
    ("node packages", "packages"): ("name", "installed", "version", "security", "nodes"),
    ("node upgrade status", "hosts"): ("name", "step", "failed", "since", "packages", "restarts", "in_maintenance"),
    ("node upgrade status", "missing"): ("node", "why", "advice"),
    ("node upgrade status", "away"): ("name", "home", "node", "why"),
    ("vm show", "nics"): (
        *("number", "network", "address", "address6", "secondary_addresses", "mac", "bridge"),
        *("connected", "vlans"),
    ),
    ("vm availability", "interruptions"): ("since", "until", "duration_s", "cause", "reason", "node"),
    ("customer availability", "vms"): ("name", "available_percent", "maintenance_s", "failure_s", "unknown_s"),
    ("customer availability", "interruptions"): ("name", "since", "until", "duration_s", "cause"),
    ("vm show", "operations"): ("kind", "state", "created_at", "actor", "problem", "id"),
}
_MAX_OPERATIONS: Final = 5
# Values that nearly every object has, so that only another one is worth a line.
_USUAL: Final[dict[str, Any]] = {
    "ours": True,
    "encrypted": False,
    "boot": "disk",
    "disk_bus": "virtio",
    "nic_model": "virtio",
    "overcommit_percent": 100,
}
_KEY_PLACES: Final = {
    "tpm": "the key is sealed by the host's TPM",
    "file": "the key is a file on the host's system disk",
    "missing": "its host has no key that works",
}
_SOURCES: Final = {
    "project": "default of the project",
    "plan": "default of the plan",
    "cluster": "default of the cluster",
    "network": "preset of the network",
    "only-one": "the only one that can be used",
}


def choose_fields(command: str, value: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of an object that a terminal shows, with its ID behind the others."""
    if command == "vm defaults show":
        return _defaults_with_sources(value)
    if command == "storage pool show":
        shared = value.get("shared") or {}
        value = value | shared | ({"tried_at": shared["fence_at"]} if shared else {})
    if command == "vm show" and (encryption := value.get("encryption")):
        key = _KEY_PLACES.get(encryption["key"], "its host has not found the disks")
        value = value | {"encryption": f"encrypted pool; {key}", "in_clear_text": "; ".join(encryption["clear_text"])}
    names = FIELDS.get(command) or sorted(value, key=lambda name: name == "id")
    chosen = {name: value[name] for name in names if name in value and (name, value[name]) not in _USUAL.items()}
    if command == "vm show" and (value.get("state"), value.get("desired")) in (("running", "on"), ("stopped", "off")):
        chosen.pop("desired", None)
    if command == "vm show" and value.get("state") == "running":
        chosen.pop("state_reason", None)
    if command == "vm show" and "operations" in chosen:
        chosen["operations"] = chosen["operations"][:_MAX_OPERATIONS]
    if chosen.get("step") == chosen.get("state"):
        chosen.pop("step", None)
    return chosen


def _defaults_with_sources(defaults: dict[str, Any]) -> dict[str, str]:
    """Return all four defaults of a new VM, each with its source, even if none is set."""

    def line(name: str, text: str) -> str:
        source = defaults["sources"].get(name)
        return f"{text} ({_SOURCES.get(source, source)})" if source else text

    return {
        "pool": line("pool", defaults["pool"] or "no default; `vm create` needs --pool"),
        "network": line("network", defaults["network"] or "no default; `vm create` needs --network"),
        "firewall": line("firewall", defaults["firewall"] or "the preset of the VM's network"),
        "protection": line("protect", "on" if defaults["protect"] else "off"),
    }
