"""UEFI variables and the TPM follow a VM on fake hosts, also when an agent is killed at any step."""

from __future__ import annotations

import base64
import hashlib
import zlib
from collections.abc import Iterator

import pytest

from tests.integration.test_replicas import failpoints, lose_power, wait_until_in_sync
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import Pair, create_vm, host_of, power_of, request_until_accepted, run_pair, wait_for_end

CLONE_FAILPOINTS = failpoints("firmware.copy")
REPORT_FAILPOINTS = failpoints("firmware.read_variables", "firmware.read_tpm")
RESTORE_FAILPOINTS = failpoints(
    "firmware.restore_variables", "firmware.set_variables_aside", "firmware.restore_tpm", "firmware.set_tpm_aside"
)
FIRMWARE_FAILPOINTS = (*CLONE_FAILPOINTS, *REPORT_FAILPOINTS, *RESTORE_FAILPOINTS)


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("nodes")) as nodes:
        yield nodes


def run(node: Node, path: str, **options: object) -> str:
    """Returns the id of the VM."""
    answer = request_until_accepted(node, path, **options)
    assert wait_for_end(node, answer)["state"] == "done"
    return str(answer["vm"])


def install(node: Node, name: str, **options: object) -> str:
    """Create a VM on n1 whose guest has written a boot entry."""
    answer: dict[str, str] = {}
    node.wait_until(
        lambda: answer.update(create_vm(node, name=name, firmware="uefi", **options)) or "vm" in answer, name
    )
    vm = answer["vm"]
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running")
    with host_of(node).edit("uefi_variables") as files:
        files[vm] = "entry"
    return vm


def name_of(point: str) -> str:
    return point.partition(".")[2].replace("_", "-").replace(":", "-")


def wait_for_report(node: Node, vm: str) -> None:
    path = f"/v1/admin/ha/vm/{vm}/drill"
    node.wait_until(lambda: node.call("POST", path, {})["warnings"] == [], "the report of the variables")


@pytest.mark.parametrize("point", CLONE_FAILPOINTS)
def test_clone_has_the_variables_and_the_tpm(pair: Pair, point: str) -> None:
    node = pair["n1"]
    vm = install(node, name_of(point), tpm=True)
    with host_of(node).edit("tpms") as files:
        files[vm] = "key"
    (node.root / "fuse").write_text(point)
    clone = run(node, f"/v1/vms/{vm}/clone", name=f"of-{name_of(point)}")
    assert not (node.root / "fuse").exists()
    assert [host_of(node).section(name)[clone] for name in ("uefi_variables", "tpms")] == ["entry", "key"]


@pytest.mark.parametrize("point", REPORT_FAILPOINTS)
def test_variables_are_reported(pair: Pair, point: str) -> None:
    """Fails if the agent never reaches the failpoint, or if a drill of the VM still has warnings 90 s after the copies
    are in sync, as it has while the UEFI variables are not reported."""
    node = pair["n1"]
    vm = install(node, name_of(point), tpm=True)
    run(node, f"/v1/vms/{vm}/replicas")
    (node.root / "fuse").write_text(point)
    node.wait_until(lambda: not (node.root / "fuse").exists(), "the kill")
    wait_until_in_sync(node, vm)
    wait_for_report(node, vm)


@pytest.mark.parametrize("point", RESTORE_FAILPOINTS)
def test_standby_node_starts_vm_with_its_variables(start_node: StartNode, point: str) -> None:
    nodes = start_voters(start_node, 3)
    first, second = nodes["n1"], nodes["n2"]
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = install(first, "web", tpm=True)
    with host_of(first).edit("tpms") as files:
        files[vm] = "secret key"
    run(first, f"/v1/vms/{vm}/replicas", target="n2")
    wait_until_in_sync(first, vm)
    wait_for_report(first, vm)
    lose_power(first, vm)
    (second.root / "fuse").write_text(point)
    run(second, f"/v1/vms/{vm}/replicas/promote")
    assert not (second.root / "fuse").exists()
    assert (power_of(second, vm), host_of(second).section("uefi_variables")) == ("running", {vm: "entry"})
    assert host_of(second).section("tpms") == {vm: "secret key"}
    stored = b"".join(path.read_bytes() for path in second.root.glob("var/lib/girginosvm/db/*"))
    assert hashlib.sha256(b"secret key").hexdigest().encode() in stored
    assert base64.b64encode(zlib.compress(b"secret key")) not in stored
