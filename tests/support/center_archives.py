"""Back up and restore the center of nodes on fake hosts, as an operator does."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.support.node_processes import Node


def local_archives(node: Node) -> list[str]:
    """Return the names of all files in the node's directory of backups."""
    return sorted(path.name for path in node.root.glob("var/backups/*"))


def wait_for_operation(node: Node, answer: dict[str, Any]) -> Any:
    assert "operation" in answer, answer
    return node.wait_for(f"/v1/operations/{answer['operation']}", lambda found: found["state"] != "running")


def back_up(node: Node) -> Path:
    """Back up the center into the node's own directory, and return the file."""
    answer = node.call("POST", "/v1/backups", {})
    operation = wait_for_operation(node, answer)
    assert operation["state"] == "done", operation
    return Path(node.root, "var/backups", answer["name"])


def recovery_key(node: Node) -> str:
    return str(node.call("POST", "/v1/backup-keys/show", {})["key"])


def member_id(node: Node) -> str:
    return str(json.loads((node.root / "var/lib/girginosvm/raft/member.json").read_text())["member"])


def restore(node: Node, archive: Path, **options: Any) -> Any:
    """Restore an archive, and wait until the node has its new identity."""
    status, answer = node.request("POST", "/v1/backups/restore", {"file": str(archive), "confirm": True, **options})
    assert status == 202, answer
    wait_for_member(node, answer["member"])
    return answer


def wait_for_member(node: Node, member: str) -> None:
    node.wait_for("/v1/membership", lambda status: [row["id"] for row in status["members"]] == [member])
    node.ready()
