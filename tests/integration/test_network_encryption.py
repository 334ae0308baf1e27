"""Encryption between real processes on fake hosts: a join, the status of other nodes, the keys, and crashes."""

from __future__ import annotations

import pytest

from girginosvm.core import settings
from girginosvm.core.system.own_secrets import own_secrets
from girginosvm.hypervisor.encryption.interface import Encryption
from tests.support.crash_cases import run_operation
from tests.support.driver_failpoints import failpoint_names
from tests.support.node_cluster import create_join_token, is_member, join, request_join, run_nodes
from tests.support.vm_pair import host_of

PATH = "/v1/cluster/encryption"
ENCRYPTION_FAILPOINTS = tuple(f"agent/{name}" for name in failpoint_names(Encryption, "encryption"))


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The first node has switched encryption on while it was alone."""
    with run_nodes(tmp_path_factory.mktemp("encryption")) as start_node:
        first, second = start_node("n1").ready(), start_node("n2").ready()
        run_operation(first, "POST", f"{PATH}/on", {})
        join(second, first, "n2")
        first.wait_for(PATH, lambda status: status["state"] == "encrypted" and len(status["items"]) == 2)
        yield first, second


def test_node_that_joins_gets_its_tunnel(nodes):
    items = nodes[1].call("GET", PATH)["items"]
    assert [(item["node"], item["working_tunnels"]) for item in items] == [("n1", 1), ("n2", 1)]
    (check,) = (check for check in nodes[1].call("GET", "/v1/doctor")["checks"] if check["name"] == "encryption")
    assert (check["state"], "technology preview" in check["says"]) == ("ok", True)


def test_host_without_wireguard_can_join_only_while_encryption_is_off(start_node):
    first, second = start_node("n1"), start_node("n2")
    run_operation(first.ready(), "POST", f"{PATH}/on", {})
    with host_of(second.ready()).edit("encryption") as section:
        section["problem"] = "the package wireguard-tools is not installed"
    status, answer = request_join(second, first, create_join_token(first))
    assert (status, answer.get("code"), is_member(first, "n2")) == (409, "join-conflicts", False)
    assert "wireguard-tools" in answer["detail"]
    run_operation(first, "POST", f"{PATH}/off", {})
    assert request_join(second, first, create_join_token(first))[0] == 202


def test_private_keys_are_in_no_other_file_and_are_redacted(nodes):
    files = list((nodes[1].root / "var/lib/girginosvm/wireguard").iterdir())
    assert [file.stat().st_mode & 0o777 for file in files] == [0o600] * 2
    keys = {file.read_text().strip() for file in files}
    assert keys <= set(own_secrets(settings.load(str(nodes[1].root), {})))
    others = [path for node in nodes for path in node.root.rglob("*") if path.is_file() and path not in files]
    assert [path for path in others if any(key.encode() in path.read_bytes() for key in keys)] == []


@pytest.mark.parametrize("point", ENCRYPTION_FAILPOINTS)
def test_switch_completes_after_kill(nodes, point):
    first, second = nodes
    killed = len(second.killed)
    (second.root / "fuse").write_text(point)
    for word, state in (("off", "off"), ("on", "encrypted")):
        run_operation(first, "POST", f"{PATH}/{word}", {})
        first.wait_for(PATH, lambda status, state=state: [item["state"] for item in status["items"]] == [state] * 2)
    assert len(second.killed) > killed
