"""Each change on each kind of VM, on fake hosts: it is carried out or refused, and never fails or waits for ever."""

from __future__ import annotations

import itertools
import uuid
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.node_processes import Node
from tests.support.vm_pair import host_of, request_until_accepted, run_pair, wait_for_end

pytestmark = pytest.mark.soak

POOLS = {
    "second": {"path": "/srv/second"},
    "third": {"path": "/srv/third"},
    "thick": {"volume_group": "vg0"},
    "thin": {"volume_group": "vg0", "thin_pool": "tp0"},
}
# The path below the VM, and the body.
CHANGES: dict[str, tuple[str, dict[str, Any]]] = {
    "migrate": ("migrate", {"target": "n2"}),
    "to-lvm": ("migrate", {"target": "n2", "pool": "thin"}),
    "move-pool": ("migrate", {"pool": "second"}),
    "replicate": ("replicas", {"target": "n2"}),
    "snapshot": ("snapshots", {"name": "new"}),
    "clone": ("clone", {"name": "copy"}),
    "rename": ("settings", {"name": "renamed"}),
    "resize": ("disks/resize", {"size_gb": 40}),
    "add-disk": ("disks", {"size_gb": 1}),
    "rebuild": ("rebuild", {"confirm": True, "purge": True, "image": "tiny"}),
}
_numbers = itertools.count()


class Kind(NamedTuple):
    """The options of its creation, the request that follows it, and the changes that such a VM refuses."""

    options: dict[str, Any] = {}
    request: tuple[str, dict[str, Any]] | None = None
    refused: str = ""


WITH_SNAPSHOT = "to-lvm move-pool replicate rebuild"
KINDS = {
    "linked-clone": Kind(),
    "full-clone": Kind({"full_copy": True}),
    "stopped": Kind({"start": False}),
    "guest-shut-down": Kind(),
    "two-pools": Kind(request=("disks", {"size_gb": 1, "pool": "third"})),
    "thick": Kind({"pool": "thick"}, refused="snapshot clone"),
    "thin": Kind({"pool": "thin"}, refused="snapshot clone"),
    "replicated": Kind(
        request=("replicas", {"target": "n2"}),
        refused="to-lvm move-pool replicate snapshot clone",
    ),
    "snapshot": Kind(request=("snapshots", {"name": "old"}), refused=WITH_SNAPSHOT),
    "memory-snapshot": Kind(request=("snapshots", {"name": "old", "memory": True}), refused=WITH_SNAPSHOT),
    "secure-boot": Kind({"secure_boot": True}),
    "tpm": Kind({"tpm": True}),
    "dedicated-cores": Kind({"plan": "vds-1", "memory_mb": 1024}),
    "adopted": Kind(refused="migrate to-lvm move-pool replicate snapshot clone resize add-disk rebuild"),
}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_pair(tmp_path_factory.mktemp("pair")) as pair:
        for name, place in POOLS.items():
            pair["n1"].call("POST", "/v1/pools", {"name": name, **place})
        pair["n1"].wait_for("/v1/pools", lambda reply: all(len(pool["nodes"]) == 2 for pool in reply["items"]))
        yield pair["n1"]


def finish(node: Node, answer: Any) -> None:
    assert "code" not in answer, answer
    if answer.get("operation"):
        operation = wait_for_end(node, answer)
        assert operation["state"] == "done", operation


def create(node: Node, kind: str) -> str:
    name = f"vm{next(_numbers)}"
    if kind == "adopted":
        vm, disk = str(uuid.uuid4()), DiskSpec(f"/srv/own/{name}.qcow2", "qcow2", "vda")
        domain = ObservedDomain(id=vm, name=name, managed=False, power=PowerState.RUNNING, vcpu=1, disks=(disk,))
        FakeDomains(host_of(node)).add_domain(domain)
        finish(node, request_until_accepted(node, f"/v1/vms/{vm}/adopt"))
        return vm
    body = {"name": name, "image": "tiny", "memory_mb": 64, "node": "n1"} | KINDS[kind].options
    finish(node, answer := node.call("POST", "/v1/vms", body))
    vm = str(answer["vm"])
    if request := KINDS[kind].request:
        finish(node, node.call("POST", f"/v1/vms/{vm}/{request[0]}", request[1]))
    if kind == "guest-shut-down":
        FakeDomains(host_of(node)).kill(vm, reason="shutdown")
        node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "stopped")
    return vm


def delete_all(node: Node, *, purge: bool) -> None:
    for vm in node.call("GET", "/v1/vms")["items"]:
        finish(node, node.call("DELETE", f"/v1/vms/{vm['id']}", {"force": True, "purge": purge}))


@pytest.mark.parametrize("kind", KINDS)
def test_changes_that_a_kind_of_vm_does_not_refuse_are_carried_out(node: Node, kind: str) -> None:
    refused, vm = [], ""
    try:
        for change, (path, body) in CHANGES.items():
            vm = vm or create(node, kind)
            answer = node.call("POST", f"/v1/vms/{vm}/{path}", body)
            if "code" in answer:
                refused.append(change)
            else:
                finish(node, answer)
                delete_all(node, purge=kind != "adopted")
                vm = ""
    finally:
        delete_all(node, purge=kind != "adopted")
    assert refused == KINDS[kind].refused.split()
