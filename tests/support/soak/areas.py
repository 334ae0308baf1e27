"""Tells from the words in a path which areas of the product a file of tests is about, for ``ONLY=``."""

from __future__ import annotations

import re

# The beginnings of words. A file can be in several areas.
AREAS = {
    "cluster": "cluster raft state write/ member voter quorum recover lost_database join two_nodes three_nodes "
    "three_processes removed_node replaced_node crash disk_full operation processor pending_request node start_errors "
    "branches new_seeds",
    "access": "auth identity directory_recipes sign_in session center acme customer quota portal audit console sandbox "
    "project passkey team apparmor credentials",
    "storage": "storage disk pool volume nfs ceph lun lvm image qemu_img qemu_user growth overlay secret_daemon",
    "network": "net dhcp bridge firewall packet connection conntrack isolation port_forward ports route traffic tap "
    "interface ipam address spoof links cards filter",
    "replication": "replica drbd lease uefi tpm firmware ovmf liveness kernel_host detached_copies "
    "differing_blocks combinations",
    "vm": "vm guest domain libvirt snapshot clone migration move hardware cloud_init schedule windows threads "
    "start_order long_tasks plans walk virtual_hosts host_devices test_devices passthrough kvm boot_settings pauses",
    "ha": "ha_ ha/ high_availability failover failback standby drill trial_boot host_shutdown planned protection probe "
    "host_routines host_turns power_failure",
    "backup": "backup kept_changes restore restic archive disaster destination worst_day returning_host recoveries "
    "way_back",
    "transfer": "import export conver remote_source",
    "administration": "update upgrade release install rpm deb packaging compiled air_gap selftest service module dcim "
    "inventory ansible opentofu openapi golden_log script manual document wrong_input terminal host_run new_debian "
    "package mirror",
    "monitoring": "alert metrics prometheus load diagnos doctor first_hour node_log support_bundle storage_health "
    "balanc",
    "tenants": "tenant self_service offer usage suspension billing whmcs portal customer hosting availability",
    "panel": "panel assets/web",
}
_PATTERNS = {area: re.compile(rf"[/_]({'|'.join(words.split())})") for area, words in AREAS.items()}


def areas_of(path: str) -> set[str]:
    """Return the areas of a file, whose path begins at the root of the checkout."""
    return {area for area, pattern in _PATTERNS.items() if pattern.search(f"/{path}")}
