"""A tenant takes a VM from its creation to its deletion, through the portal's process, on a fake host."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.support.node_processes import create_qcow2
from tests.support.portal import PortalAnswer, PortalNode, run_portal, unverified_tls
from tests.support.self_service import SSH_KEY
from tests.support.vm_pair import host_of, power_of

NODE_NAME = "secret-host"
ORDER = {"name": "shop", "plan": "small", "image": "tiny"}
VM = "/v1/vms/shop"


class TenantProgram:
    """Uses the portal with an API token of acme, and checks that no answer names the node or a path on it."""

    def __init__(self, node: PortalNode) -> None:
        self.node, self.headers = node, {"X-Requested-With": "portal"}
        link = node.call("POST", "/v1/customers/acme/sign-in-links", {})["url"]
        signed_in = self.send("POST", "/v1/auth/link", secret=link.rpartition("/")[2])
        self.headers["Cookie"] = signed_in.headers["Set-Cookie"].partition(";")[0]
        token = self.call("POST", "/v1/tokens", name="script", role="member")["token"]
        self.headers = {"Authorization": f"Bearer {token}"}

    def send(self, method: str, path: str, **body: Any) -> PortalAnswer:
        """Send a request, again as long as it is above a rate limit."""
        answers: list[PortalAnswer] = []

        def is_admitted() -> bool:
            answers.append(self.node.send(method, path, None if method == "GET" else body, self.headers))
            return b'"too-many"' not in answers[-1].body

        self.node.wait_until(is_admitted, f"{method} {path}")
        for secret in (NODE_NAME, "/var/lib", str(self.node.root.parent), "girginosvm "):
            assert secret.encode() not in answers[-1].body, answers[-1].body
        return answers[-1]

    def call(self, method: str, path: str, **body: Any) -> Any:
        answer = self.send(method, path, **body)
        assert answer.status < 300, answer.json
        return answer.json if answer.body else None

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def refusal(self, method: str, path: str, **body: Any) -> str:
        return str(self.send(method, path, **body).json["code"])

    def run(self, method: str, path: str, **body: Any) -> str:
        """Send a change, wait until its operation has succeeded, and return the ID of the VM."""
        accepted = self.call(method, path, **body)
        operation = f"/v1/operations/{accepted['operation']}"
        self.node.wait_until(lambda: self.get(operation)["state"] != "running", f"{method} {path}")
        assert self.get(operation)["state"] == "done", self.node.call("GET", operation)
        return str(accepted["vm"])

    def use_of(self, resource: str) -> int:
        return int(next(line["used"] for line in self.get("/v1/quota")["items"] if line["resource"] == resource))


class Disk:
    """The contents of a VM's first disk, which a tenant would read and write in the guest."""

    def __init__(self, node: PortalNode, vm: str) -> None:
        self._node, self._vm = node, vm

    def _path(self) -> str:
        return str(self._node.root / self._node.call("GET", f"/v1/vms/{self._vm}")["disks"][0]["path"].lstrip("/"))

    def read(self) -> str:
        return str(self._node.host_state()["contents"].get(self._path(), ""))

    def write(self, content: str) -> None:
        path = self._path()
        with host_of(self._node).edit("contents") as contents:
            contents[path] = content


@pytest.fixture
def node(tmp_path: Path) -> Iterator[PortalNode]:
    for name in ("node", "share"):
        (tmp_path / name).mkdir()
    with run_portal(tmp_path / "node", GIRGINOSVM_NODE_NAME=NODE_NAME) as node:
        for name in ("tiny", "other"):
            node.upload_image(name, create_qcow2(tmp_path / f"{name}.qcow2", 64 + len(name)))
        offers = {"plans": ["small", "large"], "images": ["tiny", "other"], "networks": ["default"]}
        for method, path, body in [
            ("POST", "/v1/plans", {"name": "small", "vcpu": 1, "memory_mb": 64, "disk_gb": 1}),
            ("POST", "/v1/plans", {"name": "large", "vcpu": 1, "memory_mb": 128, "disk_gb": 2}),
            ("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(tmp_path / "share")}),
            ("POST", "/v1/offers", offers | {"destinations": ["nas"]}),
            ("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example", "self_service": True}),
            ("PATCH", "/v1/customers/acme/quota", {"vms": 1}),
        ]:
            node.call_ok(method, path, body)
        yield node


def create(tenant: TenantProgram) -> str:
    assert [plan["name"] for plan in tenant.get("/v1/offers")["plans"]] == ["small", "large"]
    vm = tenant.run("POST", "/v1/vms", **ORDER, ssh_keys=f"{SSH_KEY}\r\n")
    assert tenant.refusal("POST", "/v1/vms", **ORDER | {"name": "second"}) == "quota-exceeded"
    assert [(each["name"], each["state"]) for each in tenant.get("/v1/vms")["items"]] == [("shop", "running")]
    assert tenant.node.call("GET", VM)["node"] == NODE_NAME
    return vm


def switch_off_and_on(tenant: TenantProgram, vm: str) -> None:
    for action, state in (("stop", "stopped"), ("start", "running"), ("reboot", "running")):
        tenant.run("POST", f"{VM}/{action}")
        assert (tenant.get(VM)["state"], power_of(tenant.node, vm)) == (state, state)


async def type_at_console(tenant: TenantProgram) -> None:
    url = f"{tenant.node.url}{VM}/console?kind=serial"
    async with (
        asyncio.timeout(60),
        aiohttp.ClientSession() as http,
        http.ws_connect(url, headers=tenant.headers, ssl=unverified_tls()) as socket,
    ):
        await socket.send_bytes(b"uptime")
        output = b""
        while b"uptime" not in output:  # the fake guest repeats its input
            output += await socket.receive_bytes()


def read_graphs(tenant: TenantProgram) -> None:
    history = tenant.get(f"{VM}/metrics?range=day")
    assert history.keys() == tenant.node.call("GET", f"{VM}/metrics?range=day").keys()
    assert len(history["times"]) == len(history["cpu_percent"]) == 144
    assert tenant.get(f"{VM}/traffic")["throttled_mbit_s"] == 0


def get_access(tenant: TenantProgram, vm: str) -> None:
    tenant.run("POST", f"{VM}/password", password="çok gizli")
    tenant.run("POST", f"{VM}/ssh-keys", ssh_keys=SSH_KEY)
    host = tenant.node.host_state()
    assert (host["passwords"], host["ssh_keys"]) == (
        {f"{vm} root": zlib.crc32("çok gizli".encode())},
        {f"{vm} root": [SSH_KEY]},
    )


def return_to_snapshot(tenant: TenantProgram, disk: Disk) -> None:
    disk.write("before the snapshot")
    tenant.run("POST", f"{VM}/snapshots", name="safe")
    disk.write("after the snapshot")
    assert tenant.refusal("POST", f"{VM}/snapshots/safe/revert") == "confirm-missing"
    tenant.run("POST", f"{VM}/snapshots/safe/revert", confirm=True)
    assert disk.read() == "before the snapshot"
    tenant.run("DELETE", f"{VM}/snapshots/safe")
    assert tenant.get(f"{VM}/snapshots")["items"] == []


def rebuild_and_restore(tenant: TenantProgram, disk: Disk) -> str:
    disk.write("the orders")
    tenant.run("POST", f"{VM}/backups")
    (backup,) = tenant.get("/v1/backups")["items"]
    tenant.run("POST", f"{VM}/rebuild", image="other", confirm=True)
    assert tenant.get(VM)["image"] == "other"
    assert disk.read() != "the orders"
    tenant.run("POST", f"/v1/backups/{backup['id']}/restore", confirm=True)
    assert disk.read() == "the orders"
    return f"/v1/backups/{backup['id']}"


def set_firewall(tenant: TenantProgram) -> None:
    tenant.run("POST", f"{VM}/firewall", rules=[{"protocol": "tcp", "ports": "443"}], revision=0)
    shown = tenant.get(f"{VM}/firewall")
    assert ([rule["ports"] for rule in shown["rules"]], shown["default_in"], shown["state"]) == (
        ["443"],
        "drop",
        "active",
    )
    assert tenant.refusal("POST", f"{VM}/firewall", rules=[], revision=0) == "etag-mismatch"


def use_vpc(tenant: TenantProgram) -> None:
    tenant.call("POST", "/v1/vpcs", name="backend", cidr="10.7.0.0/24", isolated=True)
    tenant.run("POST", f"{VM}/vpcs", vpc="backend")
    interface = tenant.get(VM)["interfaces"][1]
    assert (interface["network"], interface["address"].rpartition(".")[0]) == ("backend", "10.7.0")
    assert tenant.refusal("DELETE", "/v1/vpcs/backend") == "network-in-use"
    tenant.run("DELETE", f"{VM}/vpcs/backend")
    tenant.call("DELETE", "/v1/vpcs/backend")
    assert tenant.get("/v1/vpcs")["items"] == []


def enlarge(tenant: TenantProgram) -> None:
    tenant.run("POST", f"{VM}/resize", plan="large")
    tenant.run("POST", f"{VM}/grow-disk")
    assert [tenant.get(VM)[name] for name in ("plan", "memory_mb", "disk_gb")] == ["large", 128, 2]
    assert tenant.refusal("POST", f"{VM}/resize", plan="small") == "body-invalid"


def delete_and_bring_back(tenant: TenantProgram, backup: str) -> None:
    assert tenant.refusal("POST", f"{backup}/restore", name="copy") == "quota-exceeded"
    tenant.run("DELETE", VM)
    assert (tenant.get("/v1/vms")["items"], tenant.use_of("vms")) == ([], 0)
    tenant.node.wait_until(lambda: tenant.use_of("disk") == 0, "the deletion of all disks")
    assert Disk(tenant.node, tenant.run("POST", f"{backup}/restore", name="shop")).read() == "the orders"
    tenant.run("DELETE", backup)
    assert tenant.get("/v1/backups")["items"] == []


def read_history(tenant: TenantProgram) -> None:
    events = tenant.get("/v1/events?limit=200")["items"]
    assert {"vm.created", "vm.disk-enlarged", "vm.rebuilt", "vm.destroyed"} <= {event["kind"] for event in events}
    assert [event["text"] for event in events if "{" in event["text"]] == []
    operations = tenant.get("/v1/operations?limit=200")["items"]
    assert {operation["actor"] for operation in operations} == {"ops@acme.example (script)"}


def test_vm_from_its_creation_to_its_deletion(node: PortalNode) -> None:
    """Fails if a tenant's request in the portal has another result than its step asserts, if one of its operations
    fails, or if an answer names the node or a path on it."""
    tenant = TenantProgram(node)
    vm = create(tenant)
    switch_off_and_on(tenant, vm)
    asyncio.run(type_at_console(tenant))
    read_graphs(tenant)
    get_access(tenant, vm)
    return_to_snapshot(tenant, Disk(node, vm))
    backup = rebuild_and_restore(tenant, Disk(node, vm))
    set_firewall(tenant)
    use_vpc(tenant)
    enlarge(tenant)
    delete_and_bring_back(tenant, backup)
    read_history(tenant)
