"""Gives a real node two projects with an object of each kind, and sends requests with roles in them."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from tests.integration.test_vm_backups import BackupNode
from tests.support.node_processes import Node, UnixConnection, create_qcow2
from tests.support.portal import PortalAnswer


def succeed(node: Node, method: str, path: str, body: Any = None) -> Any:
    return node.call_ok(method, path, body)


def offer_all(node: Node, project: str) -> None:
    """Offer to a project all that exists by now and that it can be offered, except the images of VMs."""

    def items(path: str) -> list[Any]:
        return list(node.call("GET", path)["items"])

    customers = ("", None, node.call("GET", f"/v1/projects/{project}").get("customer"))
    images = [each for each in items("/v1/images") if each.get("customer") in customers]
    objects = {
        "images": [each for each in images if not each["source"].startswith("vm:")],
        "networks": [each for each in items("/v1/networks") if not each["project"]],
        "pools": items("/v1/pools"),
        "plans": items("/v1/plans"),
        "devices": items("/v1/device-mappings"),
        "destinations": items("/v1/backup-destinations"),
    }
    names = {kind: [each["name"] for each in found] for kind, found in objects.items()}
    succeed(node, "POST", "/v1/offers", {"projects": [project], **names})


def grant(node: Node, who: str, **roles: str) -> None:
    """Give roles by project, and offer to these projects what exists."""
    for project, role in roles.items():
        offer_all(node, project)
        succeed(node, "POST", "/v1/access", {"who": who, "project": project, "role": role})


def revoke(node: Node, who: str, project: str) -> Any:
    return succeed(node, "POST", "/v1/access/revoke", {"who": who, "project": project})


class Client:
    """Sends requests with a token. It counts on the local socket, too, which saves a TLS handshake for each."""

    def __init__(self, node: Node, token: str) -> None:
        self.node, self.headers = node, {"Authorization": f"Bearer {token}"}

    def send(self, method: str, path: str, body: Any = None) -> PortalAnswer:
        with contextlib.closing(UnixConnection(self.node.root / "run/girginosvm/agent.sock")) as connection:
            data = None if body is None else json.dumps(body)
            connection.request(method, path, data, self.headers | {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return PortalAnswer(answer.status, answer.headers, answer.read())

    def names(self, path: str, field: str = "name") -> list[str]:
        return sorted(item[field] for item in self.send("GET", path).json["items"])


def new_token(node: Node, name: str, role: str = "none", **roles: str) -> Client:
    """Create an API token with a role in the cluster, and roles by project."""
    token = succeed(node, "POST", "/v1/tokens", {"name": name, "role": role})["token"]
    grant(node, f"token:{name}", **roles)
    return Client(node, token)


def furnish_project(node: BackupNode, name: str, number: int, *, is_sold: bool = False) -> dict[str, str]:
    """Create a project whose objects all have its name in theirs. Returns their IDs by resource."""

    def add(path: str, **body: Any) -> Any:
        return succeed(node, "POST", path, body)

    def newest(path: str) -> str:
        return str(node.call("GET", path)["items"][-1]["id"])

    ids = {"image": node.upload_image(f"{name}-image", create_qcow2(node.root / f"{name}.qcow2"))["image"]}
    if is_sold:
        ids["customer"] = add("/v1/customers", name=name, email=f"{name}@example.org")["id"]
        succeed(node, "PATCH", f"/v1/images/{name}-image", {"customer": name})
    else:
        add("/v1/projects", name=name)
    ids["project"] = node.call("GET", f"/v1/projects/{name}")["id"]
    succeed(node, "PATCH", "/v1/quotas", {"project": name, "vms": 20})
    add("/v1/vpcs", name=f"{name}-net", cidr=f"10.{number}.0.0/24", project=name)
    ids["network"] = ids["vpc"] = newest("/v1/vpcs")
    if not node.call("GET", "/v1/device-mappings")["items"]:
        node.wait_for("/v1/devices", lambda reply: reply["items"])
        add("/v1/device-mappings", name="gpu", hardware_id="10de:2235")
    ids["vm"] = vm = node.create_vm(f"{name}-web", project=name, tags=[name])
    node.finish("POST", f"/v1/vms/{vm}/stop", force=True)
    add(f"/v1/vms/{vm}/devices", mapping="gpu")
    node.finish("POST", f"/v1/vms/{vm}/start")
    ids["vm-backup"] = node.back_up(vm)["id"]
    node.finish("POST", f"/v1/vms/{vm}/exports")
    ids["export"] = newest(f"/v1/exports?filter=vm={vm}")
    ids["operation"] = node.finish("POST", f"/v1/vms/{vm}/snapshots", name="first", note=name)["operation"]
    ids["schedule"] = add(f"/v1/vms/{vm}/schedules", action="start", cron="0 3 29 2 *")["schedule"]
    add("/v1/port-forwards", vm=vm, port=12000 + number, vm_port=22)
    ids["forward"] = newest("/v1/port-forwards")
    node.create_vm(f"{name}-db", project=name, network=f"{name}-net")
    succeed(node, "PUT", f"/v1/vms/{name}-db/start-order/{vm}", {"ready": "running"})
    node.finish("POST", "/v1/batches/start", vms=[vm])
    node.finish("DELETE", f"/v1/vms/{node.create_vm(f'{name}-old', project=name)}", force=True)
    new_token(node, f"{name}-ci", **{name: "viewer"})
    return ids


def raise_alerts(node: Node, *projects: dict[str, str]) -> None:
    """Let each VM have the alert that no backup policy selects it, and add the IDs to those of the projects."""
    succeed(node, "POST", "/v1/backup-policies", {"name": "nightly", "destination": "nas", "tags": ["nightly"]})
    succeed(node, "PATCH", "/v1/alert-rules/backup-no-policy", {"delay": "0s"})
    for ids in projects:
        found = node.wait_for(f"/v1/alerts?filter=object={ids['vm']}", lambda answer: answer["items"])
        ids["alert"] = found["items"][0]["id"]
