"""The agent is killed while it fences a node at a LUN, and while it is admitted again. The hosts are fake."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.lun.link import WWID
from tests.integration.test_replica_crashes import killed_at
from tests.integration.test_replicas import failpoints
from tests.integration.test_shared_pool_crashes import add_pool
from tests.support.node_processes import Node
from tests.support.vm_pair import (
    Pair,
    host_of,
    power_of,
    request_until_accepted,
    run_pair,
    run_vm,
    wait_for_end,
)

pytestmark = pytest.mark.soak

FENCE = failpoints("luns.preempt", "luns.reset")
ADMISSION = failpoints("luns.close_gate", "luns.wait_for_commands", "luns.register", "luns.open_gate")


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("pair")) as nodes:
        add_pool(nodes["n1"], "san", lun=WWID)
        nodes["n1"].wait_for("/v1/pools/san", lambda pool: len(pool["reached_by"]) == 2)
        yield nodes


@pytest.fixture(scope="module")
def vm(pair: Pair) -> str:
    return run_vm(pair, pool="san", disk_gb=1)


def wait_for_write(node: Node, vm: str, text: str) -> None:
    """A write before the admission pauses the guest, which then has to be resumed."""
    domains, disk = FakeDomains(host_of(node)), node.call("GET", f"/v1/vms/{vm}")["disks"][0]["path"]

    def has_written() -> bool:
        return power_of(node, vm) == "running" and domains.write_as_guest(vm, disk, text)

    node.wait_until(has_written, "a write of the guest")


@pytest.mark.parametrize("point", [*FENCE, *ADMISSION])
def test_fenced_node_is_admitted_again_after_a_kill(pair: Pair, vm: str, point: str) -> None:
    """Fails if the fence does not end, or if the guest of the fenced node cannot write afterwards."""
    fenced, other = pair.values()
    with killed_at(other if point in FENCE else fenced, point):
        assert wait_for_end(other, request_until_accepted(other, "/v1/pools/san/fence/n1"))["state"] == "done"
        wait_for_write(fenced, vm, point)
    wait_for_write(fenced, vm, f"after {point}")
