"""Start clusters of nodes on fake hosts, as real processes, and read their members."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.node_processes import Node
from tests.support.ports import free_port

StartNode = Callable[..., Node]


@contextmanager
def run_nodes(directory: Path) -> Iterator[StartNode]:
    """Return a function that starts a node by name; nodes are stopped at the end of the block.

    ``again`` starts a stopped node with its data."""
    nodes: list[Node] = []
    ports: dict[str, str] = {}

    def start(name: str, *, again: bool = False, module: str = "girginosvm", **environment: str) -> Node:
        root = directory / name
        root.mkdir(exist_ok=again)
        (root / "fuse").unlink(missing_ok=True)
        node = Node(
            root,
            module=module,
            GIRGINOSVM_ADDRESS="127.0.0.1",
            GIRGINOSVM_RAFT_PORT=ports.setdefault(name, str(free_port())),
            GIRGINOSVM_NODE_NAME=name,
            GIRGINOSVM_POINTS_FUSE=str(root / "fuse"),
            **environment,
        )
        nodes.append(node)
        return node

    try:
        yield start
    finally:
        for node in nodes:
            node.stop()
        for node in nodes:
            node.remove()


@pytest.fixture
def start_node(tmp_path: Path) -> Iterator[StartNode]:
    """``run_nodes`` for one test."""
    with run_nodes(tmp_path) as start:
        yield start


def membership(node: Node) -> Any:
    return node.call("GET", "/v1/membership")


def create_join_token(node: Node) -> str:
    return str(node.call("POST", "/v1/membership/tokens", {})["token"])


def request_join(node: Node, center: Node, token: str, **options: Any) -> tuple[int, Any]:
    body = {"center": f"https://127.0.0.1:{center.port}", "token": token, **options}
    return node.request("POST", "/v1/membership/join", body)


def is_member(center: Node, name: str) -> bool:
    members = membership(center)["members"]
    return any(member["name"] == name and member["state"] == "member" and member["reached"] for member in members)


def join(node: Node, center: Node, name: str, **options: Any) -> Any:
    for _ in range(3):  # after a removal, the CA may be replaced between the token and its use
        status, answer = request_join(node, center, create_join_token(center), **options)
        if answer.get("code") != "cluster-other":
            break
    assert status == 202, answer
    center.wait_until(lambda: is_member(center, name), f"{name} to join")
    node.wait_for("/v1/membership", lambda status: status["cluster"] == answer["cluster"])
    return answer


def start_voters(start_node: StartNode, count: int) -> dict[str, Node]:
    """Start a cluster of voting nodes: n1, n2, ..."""
    nodes = {name: start_node(name) for name in (f"n{number}" for number in range(1, count + 1))}
    for name, node in nodes.items():
        node.ready()
        if name != "n1":
            join(node, nodes["n1"], name)
    for node in nodes.values():
        wait_for_voters(node, count)
    return nodes


def wait_for_voters(node: Node, count: int) -> Any:
    """Wait until the cluster has this number of voters, a leader and a quorum."""
    return node.wait_for(
        "/v1/membership", lambda answer: answer["voters"] == count and answer["leader"] and answer["quorum"]
    )


def write_token(node: Node, name: str) -> str:
    """Create a token and return its id, as an example of an acknowledged write."""
    return str(node.call("POST", "/v1/tokens", {"name": name, "role": "viewer"}, key=name)["id"])


def token_ids(node: Node) -> set[str]:
    return {token["id"] for token in node.call("GET", "/v1/tokens")["items"]}


def member_role(node: Node, name: str) -> str:
    return str(next(member["role"] for member in membership(node)["members"] if member["name"] == name))


def reachable_members(node: Node) -> dict[str, bool | None]:
    return {member["name"]: member["reached"] for member in membership(node)["members"]}


def drain_to_one_voter(nodes: dict[str, Node]) -> None:
    """Drain n2 and n3, so that only n1 votes."""
    for name in ("n2", "n3"):
        nodes["n1"].call("POST", "/v1/membership/drain", {"node": name})
    for node in nodes.values():
        wait_for_voters(node, 1)
