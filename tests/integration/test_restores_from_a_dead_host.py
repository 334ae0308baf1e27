"""The three VMs of a dead host run again on other nodes. Real processes on fake hosts, with real backups."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.hypervisor.fake.probes import silence_path
from tests.integration.test_center_certificate import run_cli
from tests.support.backup_servers import Server, run_server
from tests.support.node_cluster import StartNode, join, wait_for_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import host_of, power_of, request_until_accepted, wait_for_end

pytestmark = pytest.mark.host


@pytest.fixture
def storage() -> Iterator[Server]:
    with run_server("s3-tls") as server:
        yield server


def disk_file(node: Node, vm: Any) -> str:
    return str(node.root / vm["disks"][0]["path"].lstrip("/"))


def identity(vm: Any) -> Any:
    return vm["id"], vm["name"], [(nic["mac"], nic["address"]) for nic in vm["nics"]]


def test_vms_of_a_dead_host_run_again_with_their_addresses(start_node: StartNode, storage: Server) -> None:
    nodes = {name: start_node(name) for name in ("n1", "n2", "n3")}
    first, _, dead = (node.ready() for node in nodes.values())
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    for name in ("n2", "n3"):
        join(nodes[name], first, name)
    wait_for_voters(first, 3)
    first.call_ok("POST", "/v1/backup-destinations", storage.request("s3"))
    vms = []
    for name in ("db", "mail", "web"):
        request_until_accepted(first, "/v1/vms", name=name, image="tiny", node="n3", memory_mb=256)
        vms.append(first.wait_for(f"/v1/vms/{name}", lambda vm: vm["state"] == "running"))
    for vm in vms:
        with host_of(dead).edit("contents") as contents:
            contents[disk_file(dead, vm)] = f"saved by {vm['name']}"
        assert wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm['id']}/backups"))["state"] == "done"
    silence = silence_path(first.call("GET", "/v1/nodes/n3")["id"])
    dead.stop()
    first.wait_for("/v1/nodes/n3/recover", lambda preview: "is on, and may run" in preview["refused"])
    assert first.request("POST", "/v1/nodes/n3/recover", {})[1]["code"] == "node-answers"
    assert first.request("POST", f"/v1/vms/{vms[0]['id']}/recover", {})[1]["code"] == "node-answers"
    try:
        silence.touch()
        preview = run_cli(first, "node", "recover", "n3", "--dry-run", "-f", "table")
        assert preview.stdout.count("old, and would start at once") == 3, preview
        assert "needs confirmation" in run_cli(first, "node", "recover", "n3").stderr
        single = run_cli(first, "vm", "recover", vms[0]["name"], "--node", "n2", "--no-live", "--yes")
        assert single.returncode == 0, single
        others = run_cli(first, "node", "recover", "n3", "--yes", "-f", "table")
        assert (others.returncode, others.stdout.count(": recovered on n")) == (0, 2), others
    finally:
        silence.unlink()
    for before in vms:
        after = first.wait_for(f"/v1/vms/{before['id']}", lambda vm: vm["state"] == "running")
        node = nodes[after["node"]]
        assert (identity(after), power_of(node, after["id"])) == (identity(before), "running")
        assert node.host_state()["contents"][disk_file(node, after)] == f"saved by {before['name']}"
    retained = {(disk["node"], disk["path"]) for disk in first.call("GET", "/v1/disks")["items"]}
    assert retained == {("n3", vm["disks"][0]["path"]) for vm in vms}
