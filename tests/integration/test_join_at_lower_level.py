"""A host with VMs joins a cluster of an earlier release only after its safeguard is off, and says what the VMs lose."""

from __future__ import annotations

from pathlib import Path

from tests.integration.test_center_certificate import run_cli
from tests.support.crash_cases import create_running_vm
from tests.support.node_cluster import StartNode, create_join_token, join, request_join
from tests.support.node_processes import create_qcow2
from tests.support.old_release import RELEASES, unpack_old_release


def test_host_with_vms_is_refused_until_it_accepts_the_loss(start_node: StartNode, tmp_path: Path) -> None:
    old = start_node("old", prefix=unpack_old_release(RELEASES["0.3.0"], tmp_path / "release"), needs_guard=False)
    host = start_node("new").ready()
    token = create_join_token(old.ready())
    assert request_join(host, old, token, rehearse=True)[1]["conflicts"] == []
    host.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vm = create_running_vm(host)
    name = host.call("GET", f"/v1/vms/{vm}")["name"]
    assert run_cli(host, "vm", "set", name, "--smbios-uuid", "5e1f0c52-7a3b-4c1d-9e2f-0123456789ab").returncode == 0
    status, refusal = request_join(host, old, token, confirm=True)
    assert (status, refusal["code"]) == (409, "join-conflicts")
    assert "that cluster has level 3, where VMs can lose settings; update that cluster first" in refusal["detail"]
    assert run_cli(host, "safeguard", "set", "join-level", "--no-enabled").returncode == 0
    loss = f"VM {name} loses at feature level 3: SMBIOS UUID"
    assert request_join(host, old, token)[1]["detail"] == f"joining needs confirmation: {loss}"
    assert join(host, old, "new", confirm=True)["warnings"] == [loss]
    old.wait_for(f"/v1/vms/{vm}", lambda shown: shown.get("state") == "running")
