"""Turns the answer of `incident` into what a person reads: what is lost, each VM with its step, and the commands."""

from __future__ import annotations

from typing import Any

from girginosvm.cli.display import labels
from girginosvm.core.texts.plurals import fill


def readable_incident(incident: dict[str, Any]) -> dict[str, Any]:
    """Return the fields and lists to print, with the commands last, where a long output ends."""
    more = {
        "causes": incident["more_causes"],
        "customers": incident["more_customers"],
        "VMs (see --limit)": incident["more_vms"],
    }
    return {
        "incident": incident["state"],
        "says": incident["says"],
        "since": incident["since"],
        "ended_at": incident["ended_at"],
        "seen_by": incident["node"],
        "not_listed": ", ".join(f"{count} {name}" for name, count in more.items() if count),
        "lost": [_cause(cause) for cause in incident["causes"]],
        "hosts_that_answer": [
            {name: host[name] for name in ("node", "running", "frozen", "quorum", "problem")}
            for host in incident["hosts"]
        ],
        "customers": [{name: row[name] for name in ("name", "vms", "waiting")} for row in incident["customers"]],
        "affected_vms": [_vm(vm) for vm in incident["vms"]],
        "still_to_do": [_task(task) for task in incident["remaining"]],
        "next_commands": incident["commands"],
    }


def _since(row: dict[str, Any]) -> str:
    return f"since {labels.readable('since', row['since'])}" if row["since"] else ""


def _cause(cause: dict[str, Any]) -> dict[str, str]:
    parts = (
        cause["says"],
        _since(cause),
        fill("{n|1 VM is|{n} VMs are} on it", n=cause["vms"]) if cause["vms"] else "",
    )
    return {"says": "; ".join(filter(None, parts))}


def _vm(vm: dict[str, Any]) -> dict[str, str]:
    parts = (
        f"last known: {vm['last_known']}" if vm["last_known"] else "",
        f"{vm['former_node']} -> {vm['node']}" if vm["former_node"] else f"on {vm['node']}",
        _since(vm),
        f"customer {vm['customer']}" if vm["customer"] else f"project {vm['project']}" if vm["project"] else "",
        f"backup: {labels.readable('backup_at', vm['backup_at'])}" if vm["backup_at"] else "",
    )
    return {"name": vm["name"], "state": vm["state"], "says": "; ".join(filter(None, parts)), "next": vm["next"]}


def _task(task: dict[str, Any]) -> dict[str, str]:
    more = task["count"] - len(task["names"])
    return {"says": f"{task['says']}: {', '.join(task['names'])}" + (f" and {more} more" if more else "")}
