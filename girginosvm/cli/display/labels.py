"""The labels and units that people read on a terminal, in place of the names and numbers of the REST API."""

from __future__ import annotations

import re
from typing import Any, Final

from girginosvm.cli.display.cells import OFF_AT_ZERO, escape_control_characters, format_cell

# The value shows the unit, so the label does not. Longer endings come first.
_UNIT_ENDING: Final = re.compile(r"_(bytes_s|mib_s|mbit_s|bytes|mb|gb|ms|s|percent|days|at)$")
_RATE_UNITS: Final = {"_mib_s": " MiB/s", "_mbit_s": " Mbit/s", "_percent": " %"}
_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(\.\d+)?Z")
_SPELLINGS: Final = {
    word.lower(): word
    for word in (
        *(
            "API",
            "CA",
            "Ceph",
            "CPU",
            "CPUs",
            "DHCP",
            "DN",
            "DNS",
            "GID",
            "ID",
            "IOPS",
            "IO",
            "IP",
            "IPv6",
            "ISO",
            "LUN",
            "MAC",
            "MTU",
        ),
        *(
            "NUMA",
            "OS",
            "QEMU",
            "SLAAC",
            "SSH",
            "TLS",
            "TPM",
            "UID",
            "URI",
            "URIs",
            "URL",
            "vCPU",
            "vCPUs",
            "VLAN",
            "VM",
        ),
        *("VMs", "VPCs"),
    )
}
# Fields whose names do not say what they are. The label of any other field is made from its name.
LABELS: Final = {
    "a": "From",
    "actor": "By",
    "actor_kind": "Kind of user",
    "address6": "IPv6 address",
    "advice": "Next step",
    "agent": "Guest agent",
    "anti_affinity": "Anti-affinity group",
    "anti_affinity_soft": "May share a node",
    "api": "API address",
    "armed": "Automatic failover",
    "at": "Time",
    "b": "To",
    "backup_at": "Time of backup",
    "best_common": "Best on all nodes",
    "boot": "Boots from",
    "brings": "Brings along",
    "by_hand": "To check by hand",
    "cidr": "Subnet",
    "cidr6": "IPv6 subnet",
    "confirm_by": "Undone unless confirmed by",
    "cordons": "Closed for new VMs",
    "cron": "Schedule",
    "dead_after_ms": "Fast failover after",
    "desired": "Should be",
    "device_list": "Devices",
    "disk_gb_hours": "Disk GiB hours",
    "disk_iops": "Disk IOPS limit",
    "disk_mib_s": "Disk rate limit",
    "dns": "Name servers",
    "domain": "Failure domain",
    "event_days": "Events are kept for",
    "expected_s": "Expected outage",
    "fence_at": "Fence tried",
    "fence_ms": "Fence took",
    "fit": "Suitable nodes",
    "flap_cooldown_s": "Hold lasts",
    "flap_threshold": "Failovers before a hold",
    "frozen_ms": "Guest was frozen for",
    "gateway6": "IPv6 gateway",
    "generation": "Revision",
    "gone": "Lost nodes",
    "guest_s": "Stopped by the guest",
    "has_ca_cert": "Own CA certificate",
    "head": "Last hash",
    "heard": "Up to date",
    "vms_say": "VMs",
    "heard_ms": "Last contact",
    "here": "This node",
    "holder": "Cause",
    "is_last_pass": "Last pass",
    "lag": "Changes behind",
    "failover_ms": "VMs start after",
    "lease_wait_ms": "Wait for the lease",
    "network_after_ms": "VMs are back after",
    "io_wait_percent": "I/O wait",
    "leased": "Assigned",
    "level_reason": "Why this level",
    "libvirt": "libvirt",
    "machines": "VMs",
    "may_run_twice": "May run twice",
    "machines_there": "VMs on lost nodes",
    "macs": "MAC addresses",
    "max_nodes_per_min": "Node failovers a minute, at most",
    "may_fail": "Nodes that may fail",
    "memory_failover_mb": "Memory for failovers",
    "memory_gb_hours": "Memory GiB hours",
    "memory_overcommit_mb": "Memory by overcommit",
    "memory_reserve_mb": "Memory for the host",
    "memory_used_mb": "Memory provisioned",
    "min_disk_gb": "Smallest disk",
    "min_severity": "Lowest severity",
    "network_mbit_s": "Network rate limit",
    "nic": "Interface",
    "nic_model": "Interface model",
    "smbios_uuid": "SMBIOS UUID",
    "vlans": "VLANs",
    "nics": "Network interfaces",
    "operation_days": "Operations are kept for",
    "order": "Preference as leader",
    "ours": "Managed",
    "rack_list": "Racks",
    "rejoin": "Have to join again",
    "replace_after_s": "New standby node after",
    "require_totp": "Second factor required of",
    "restart_changes": "Waits for a reboot",
    "says": "Status",
    "nested": "Nested virtualization",
    "secure_boot": "Secure Boot",
    "seen_at": "Last seen",
    "sentence": "Sentence to type",
    "sha256": "SHA-256",
    "stale_after_s": "Failover at the latest after",
    "state_reason": "Reason",
    "subject_name": "Object",
    "text": "Description",
    "throttled_mbit_s": "Throttled to",
    "timeout_s": "Limit",
    "up_s": "Running",
    "user_s": "Stopped by the user",
    "valid_s": "Valid for",
    "vcpu": "vCPUs",
    "verdict": "Result",
    "virtual_gb": "Disk size",
    "vm_name": "VM",
    "voters": "Voting nodes",
    "voters_reached": "Voting nodes reached",
    "why": "Reason",
    "window_s": "Counted over the last",
}
# What only programs need. It is shown if `--fields` asks for it.
_INTERNAL: Final = frozenset(
    {"applied_index", "last_index", "last_term", "term", "leader_age_ms", "generation", "heard", "noun", "revision"}
    | {"tap", "subject_id", "site_id", "rack_id", "node_id", "customer_id", "a_device_id", "b_device_id", "messages"}
    | {"said", "qr_code"}
)
# Fields whose "no" or 0 is an answer that the reader has asked for.
_ALWAYS_SHOWN: Final = frozenset(
    {"available_percent"}
    | {"armed", "complete", "confirmed", "enabled", "possible", "passes", "quorum", "reported", "signed", "spare_vote"}
    | {"would_fail_over", "vm_exists", "ours", "may_fail", "free", "free_units", "free_bytes", "protected_vms"}
    | {"vms_down", "failovers", "event_days", "operation_days", "received_bytes", "sent_bytes", *OFF_AT_ZERO}
)
# Limits and sizes whose 0 means that there is none.
_LIMITS: Final = frozenset({"disk_gb", "disk_iops", "disk_mib_s", "network_mbit_s", "speed_mbit_s", "throttled_mbit_s"})


def label(name: str) -> str:
    """Return the label of a field, such as "Memory" for ``memory_mb``."""
    if name in LABELS:
        return LABELS[name]
    first, *others = _UNIT_ENDING.sub("", name).split("_")
    words = [_SPELLINGS.get(first, first.capitalize()), *(_SPELLINGS.get(word, word) for word in others)]
    return escape_control_characters(" ".join(words))


def is_internal(name: str) -> bool:
    """Return whether a field means nothing to a reader."""
    return name in _INTERNAL or name.endswith("_said")


def is_worth_showing(name: str, value: Any) -> bool:
    """Return whether a field of a single object says something. Empty values, and most zeros and noes, do not."""
    if is_internal(name) or value in (None, "", [], {}):
        return False
    return bool(value) or name in _ALWAYS_SHOWN


def readable(name: str, value: Any) -> str:
    """Format a value with the unit that the name of its field ends in."""
    if isinstance(value, str) and (time := _TIME.fullmatch(value)):
        return f"{time[1]} {time[2]}Z"
    if isinstance(value, dict) and not {"code", "detail"} <= value.keys():
        return ", ".join(readable_parts(value))
    if isinstance(value, dict):
        return escape_control_characters("; ".join(filter(None, (value["detail"], value.get("hint")))))
    if name == "armed":
        return "on" if value else "off"
    if isinstance(value, bool) or not isinstance(value, (int, float)) or (not value and name in OFF_AT_ZERO):
        return format_cell(name, value)
    return "" if not value and name in _LIMITS else _with_unit(name, value)


def readable_parts(value: dict[str, Any]) -> list[str]:
    """Return a text for each field of a nested object. A "no" stays, since such objects list conditions."""
    shown = {name: item for name, item in value.items() if item is False or is_worth_showing(name, item)}
    return [f"{label(name)}: {readable(name, item)}" for name, item in shown.items()]


def _with_unit(name: str, value: float) -> str:
    for ending, unit in _RATE_UNITS.items():
        if f"_{name}".endswith(ending):
            return f"{value}{unit}"
    if name.endswith("_days"):
        return "1 day" if value == 1 else f"{value} days"
    if name.endswith("_ms"):
        return f"{value} ms" if value < 1000 else _duration(value / 1000)
    if name.endswith("_s") and not name.endswith("_bytes_s"):
        return _duration(value)
    return f"{value} %" if name == "progress" else format_cell(name, value)


def _duration(seconds: float) -> str:
    """Format a duration with its two largest units, such as "1 h 30 min"."""
    if seconds < 60:
        return f"{round(seconds, 1):g} s"
    whole = round(seconds)
    parts = [(whole // 86_400, "d"), (whole // 3600 % 24, "h"), (whole // 60 % 60, "min"), (whole % 60, "s")]
    first = next(n for n, (count, _) in enumerate(parts) if count)
    return " ".join(f"{count} {unit}" for count, unit in parts[first : first + 2] if count)
