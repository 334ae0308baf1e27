"""Says after a result which parts of it are only stored, and may not be the present state."""

from __future__ import annotations

from typing import Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.errors import CliError

_MAX_NAMES: Final = 10
# These ask the node's processes and its host, and say themselves what is not known.
_SELF_EXPLAINING: Final = frozenset({"doctor", "incident", "quorum", "health"})
# These show what nodes have reported, and have no mark for the rows of an unreachable one.
_OF_REPORTS: Final = frozenset(
    {
        *("storage pool list", "storage pool show", "storage disk list", "storage disk list --physical"),
        *("vm disk list", "vm disk list --all", "image show", "net show", "arpguard status"),
        *("center status", "portal status", "backup list", "export list", "operation list", "operation show"),
        *("node show", "node cpu", "node numa", "node evacuation", "ha status", "ha explain", "ha reserve list"),
    }
)


def outdated_notes(invocation: Invocation, client: Client) -> list[str]:
    """Return the paragraphs that follow a result on stderr. Those of a node that is cut off come in every format."""
    name = invocation.command["name"]
    if name in _SELF_EXPLAINING:
        return []
    if client.is_outdated:
        return [*([] if name == "alert list" else [_cut_off_warning()]), *_own_vms(client)]
    return _unreachable_nodes(client) if name in _OF_REPORTS and invocation.is_table else []


def _cut_off_warning() -> str:
    return (
        "Warning: this node is cut off from the cluster's changes, so what it shows may be outdated. Only the states "
        "of its own VMs and disk copies come from its host. To see why: girginosvm status --quorum"
    )


def _own_vms(client: Client) -> list[str]:
    try:
        return [f"{text[:1].upper()}{text[1:]}" for text in client.get("/v1/host/vms").value["says"]]
    except CliError:  # the user's role may not allow it
        return []


def _unreachable_nodes(client: Client) -> list[str]:
    try:
        nodes = client.get("/v1/nodes", {"filter": "state=silent", "fields": "name", "limit": _MAX_NAMES}).value
    except CliError:
        return []
    names = ", ".join(node["name"] for node in nodes["items"]) + (" and more" if nodes.get("next") else "")
    return [f"Unreachable: {names}. For an unreachable node, its last known state is shown."] if names else []
