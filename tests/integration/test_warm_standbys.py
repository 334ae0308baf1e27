"""A warm standby on fake hosts, with an agent that is killed at each of its steps."""

from __future__ import annotations

from functools import partial

import pytest

from tests.integration.test_replicas import count_reported_voters, failpoints, lose_power, resource_of
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import host_of, power_of, request_until_accepted, run_vm, wait_for_end

WARM_STANDBY_FAILPOINTS = failpoints(*(f"warm_standbys.{name}" for name in ("ensure", "observe", "remove", "activate")))


@pytest.mark.parametrize("side", ["after", pytest.param("before", marks=pytest.mark.soak)])
def test_vm_fails_over_after_kills_of_the_standby_agent(start_node: StartNode, side: str) -> None:
    nodes = start_voters(partial(start_node, GIRGINOSVM_HA_VM_LIVE="true", GIRGINOSVM_STALE_AFTER="10s"), 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm, fuse = run_vm(nodes), second.root / "fuse"

    def fingerprint() -> str:
        return str(host_of(second).section("warm_standbys").get(vm, {}).get("fingerprint", ""))

    fuse.write_text(f"agent/warm_standbys.ensure:{side}")
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    second.wait_until(lambda: not fuse.exists() and fingerprint(), "the first warm standby")
    for vcpu, step in enumerate(("observe", "remove"), 2):
        before = fingerprint()
        fuse.write_text(f"agent/warm_standbys.{step}:{side}")
        wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/settings", vcpu=vcpu))
        second.wait_until(lambda old=before: not fuse.exists() and fingerprint() not in ("", old), "its replacement")
    assert [row["node"] for row in third.call("GET", "/v1/vms?foreign=true")["items"]] == ["n1"]

    third.wait_for(f"/v1/vms/{vm}/ha/explanation?fresh=1", lambda reply: reply["facts"]["protected"])
    third.wait_until(lambda: count_reported_voters(third) == 3, "the leader's report of the voters")
    fuse.write_text(f"agent/warm_standbys.activate:{side}")
    lose_power(first, vm)
    third.wait_for("/v1/ha/history", lambda reply: any(row["running_at"] for row in reply["items"]))
    assert (fuse.exists(), power_of(second, vm), fingerprint()) == (False, "running", "")
    assert second.host_state()["domains"][vm]["live"]["vcpu"] == 3
    resource_of(vm).path.unlink()
