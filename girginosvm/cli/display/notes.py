"""What a user has to know after a command, beyond the fields of its result."""

from __future__ import annotations

from typing import Any


def result_notes(command: str, result: Any) -> list[str]:
    """Return the paragraphs that follow the result of a command on stderr."""
    if command != "ha arm" or not isinstance(result, dict) or "dead_after_ms" not in result:
        return []
    if not result["dead_after_ms"]:
        return [
            f"Fast failover is off: the VMs of a failed host start after {result['stale_after_s']} s, and their guests "
            "then have to boot. Switch it on with --dead-after 800ms."
        ]
    silence = f"{result['dead_after_ms'] / 1000:g} s"
    return [
        f"A host counts as failed after {silence} of silence. Its VMs then start on their standby nodes, get their "
        f"network {result['lease_wait_ms'] / 1000:g} s after the failure or later, and their guests have to boot.",
        f"A gap in the network looks the same: a host that is cut off for {silence} has its VMs restarted. A bond with "
        "LACP can take 3 s to change its link; use --dead-after 5s there, or --dead-after off.",
    ]
