"""A pool on a LUN through the command line, with real agents on fake hosts, also when an agent is killed."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from girginosvm.hypervisor.fake.lun.link import SECOND_WWID, WWID, LunLink
from tests.integration.test_replica_crashes import killed_at
from tests.integration.test_replicas import failpoints
from tests.integration.test_shared_pool_crashes import add_pool
from tests.integration.test_shared_pools import cli
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node
from tests.support.vm_pair import host_of

_METHODS = """survey find abilities read_reservation wait_for_commands register try_paths preempt reset gate close_gate
open_gate create_group remove_gate read_notes write_note clear remove_group"""
LUN_POOL_FAILPOINTS = failpoints(*(f"luns.{method}" for method in _METHODS.split()))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_nodes(tmp_path_factory.mktemp("nodes")) as start:
        yield start("n1").ready()


def wait_until_released(node: Node) -> None:
    def is_free() -> bool:
        return any((lun["wwid"], lun["problem"]) == (WWID, "") for lun in node.call("GET", "/v1/luns").get("items", ()))

    node.wait_until(is_free, "the release of the LUN")
    lun = LunLink(host_of(node)).read()
    assert (lun.group, lun.notes, list(lun.reservations.all_keys())) == (None, {}, [])
    assert {host.gate for host in lun.hosts.values()} == {"missing"}


def test_lun_is_listed_wiped_checked_and_released(start_node):
    first, second = (node.ready() for node in [start_node("n1"), start_node("n2")])
    join(second, first, "n2")
    first.wait_for("/v1/pools/default", lambda pool: len(pool["nodes"]) == 2)
    LunLink(host_of(first)).change(data="xfs")
    listed = cli(second, "storage lun list")
    assert (SECOND_WWID in listed, "n1 2/2, n2 2/2" in listed, "has data (xfs)" in listed) == (True, True, True)

    create = f"storage pool create san --lun naa.{WWID[1:].upper()}"
    assert "add --wipe" in cli(first, create, exit_code=5)
    assert "use --yes" in cli(first, create, "--wipe", exit_code=10)
    assert "add --wipe" in cli(first, create, "--dry-run", exit_code=5)
    plan = json.loads(cli(second, create, "--wipe", "--dry-run", "--json"))
    assert (plan["wwid"], plan["nodes"], plan["erases"], plan["needs_claim"]) == (WWID, ["n1", "n2"], "xfs", False)
    lun = LunLink(host_of(first)).read()
    assert (lun.data, lun.group, list(lun.reservations.all_keys())) == ("xfs", None, [])
    assert json.loads(cli(second, create, "--wipe", "--yes", "--json"))["state"] == "done"

    report = json.loads(cli(first, "storage pool check san --json"))
    assert (report["fence"], report["lun"]["fenced_node"], len(report["lun"]["paths"])) == ("proved", "n2", 4)
    for option, is_trusted in (("--trust-abort", True), ("--no-trust-abort", False)):
        cli(first, "storage pool set san", option)
        assert first.call("GET", "/v1/pools/san")["shared"]["trust_abort"] is is_trusted
    assert first.request("GET", "/v1/host/lun-step?step=x")[0] == 403
    cli(first, "storage pool delete san")
    wait_until_released(first)


@pytest.mark.soak
@pytest.mark.parametrize("point", LUN_POOL_FAILPOINTS)
def test_pool_is_created_and_released_after_a_kill(node: Node, point: str) -> None:
    name = f"san{LUN_POOL_FAILPOINTS.index(point)}"
    with killed_at(node, point):
        add_pool(node, name, lun=WWID)
        assert node.call("GET", f"/v1/pools/{name}")["reached_by"] == ["n1"]
        node.call_ok("DELETE", f"/v1/pools/{name}")
    wait_until_released(node)
