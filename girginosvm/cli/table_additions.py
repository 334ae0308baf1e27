"""Adds to some tables what their rows do not say. Other formats have the answer of the API unchanged."""

from __future__ import annotations

import contextlib
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.errors import CliError

_MAX_NAMES: Final = 10
_BACKUP_STATES: Final = {
    "ok": "up to date",
    "no-policy": "no policy",
    "not-wanted": "none wanted (tag no-backup)",
    "unsupported": "not possible for an adopted VM",
    "unreachable": "at risk",
    "waiting": "waiting for the first one",
    "own-disk": "only on its own node",
}


def add_memory_in_use(nodes: list[dict[str, Any]], client: Client) -> None:
    """Add the measured load to the rows of `node list`. An agent that does not know it leaves them as they are."""
    try:
        loads = client.get("/v1/load/nodes").value["items"]
    except CliError:
        return
    by_node = {load["id"]: load for load in loads}
    for node in nodes:
        load = by_node.get(node.get("id"), {})
        node["memory_in_use_bytes"] = load.get("memory_bytes")
        node |= {name: load.get(name) for name in ("cpu_percent", "io_wait_percent", "steal_percent")}


def safety_of(vm: dict[str, Any], client: Client) -> dict[str, str]:
    """Return the lines of `vm show` about failover, backups and firewall. One that cannot be read is left out."""
    lines: dict[str, str] = {}
    if vm.get("ours") is False or "id" not in vm:
        return lines
    with contextlib.suppress(CliError):
        explanation = client.get(f"/v1/vms/{vm['id']}/ha/explanation").value
        lines["failover"] = "; ".join([explanation["state"], *explanation["obstacles"]])
    with contextlib.suppress(CliError):
        for row in _backup_status(vm, client):
            lines["backups"] = _BACKUP_STATES.get(row["state"], row["state"])
            if problem := row.get("destination_problem"):
                lines["backups"] += f"; {problem}"
                lines["destination_problem"] = problem
            lines["last_backup_at"] = row["last_backup_at"] or "never"
    if vm.get("heard") is not False:  # the answer would wait for the VM's node
        with contextlib.suppress(CliError):
            firewall = client.get(f"/v1/vms/{vm['id']}/firewall").value
            lines["firewall"] = f"{firewall['preset'] or 'own rules'} ({firewall['state']})"
    return lines


def _backup_status(vm: dict[str, Any], client: Client) -> list[dict[str, Any]]:
    return list(client.get("/v1/backup-status", {"with_ok": True, "filter": f"id={vm['id']}"}).value["items"])


def restart_note(vms: list[dict[str, Any]]) -> str:
    """Name the VMs of `vm list` whose guests lack a change. The text is empty if there are none."""
    names = [vm["name"] for vm in vms if vm.get("restart_needed") and "name" in vm]
    if not names:
        return ""
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return f"Changes wait for `vm reboot`: {', '.join(names[:_MAX_NAMES])}{more} (--filter restart_needed=true)."


def unprotected_note(client: Client) -> str:
    """Name the running VMs without a standby node, which a piped `ha status` does not list."""
    try:
        page = client.get("/v1/ha/vms", {"all": True, "filter": "prepared=0", "limit": _MAX_NAMES + 1}).value
    except CliError:
        return ""
    names = [row["vm"] for row in page["items"] if row["state"] != "stopped"]
    more = " and more" if len(names) > _MAX_NAMES else ""
    text = f"Not protected, and not in this list: {', '.join(names[:_MAX_NAMES])}{more}. Add --all to list every VM."
    return text if names else ""


def worst_outage_notes(client: Client) -> list[str]:
    """Return the lines below `ha status`: the worst failure of a node and of a failure domain, and missing reserves."""
    try:
        outages = client.get("/v1/ha/outages").value
    except CliError:
        return []
    worst = (next((item for item in outages["items"] if item["kind"] == kind), None) for kind in ("node", "domain"))
    notes = [
        f"Worst {item['kind']} to lose: {item['name']}. The quorum would {'hold' if item['quorum'] else 'be lost'}; "
        f"VMs down: {item['vms_down']}, restarting: {item['vms_restarting']} "
        f"(girginosvm ha what-if --{item['kind']} {item['name']})."
        for item in worst
        if item
    ]
    return [*notes, *(f"Warning: {text}." for text in outages["warning_texts"][:_MAX_NAMES])]


def downtime_notes(node: str, client: Client) -> list[str]:
    """Return the answer of `node maintenance status --downtime`, for the end of `node maintenance status`."""
    try:
        return downtime_lines(client.get(f"/v1/nodes/{node}/downtime").value)
    except CliError:
        return [f"It is unknown whether {node} may be switched off: see girginosvm status --quorum."]


def downtime_lines(answer: dict[str, Any]) -> list[str]:
    """Return whether a host may go down, and a line for each reason against that."""
    if answer["may_go_down"]:
        return [f"The host of {answer['node']} may be rebooted or switched off."]
    waived = " (upgrades, reboots and network changes do not wait for this: the safeguard ceph-redundancy is off)"
    reasons = (f"  - {each['detail']}{waived if each['waived'] else ''}" for each in answer["obstacles"])
    return [f"Do not reboot {answer['node']} or switch it off now:", *reasons]
