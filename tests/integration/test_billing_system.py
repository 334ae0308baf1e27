"""A billing system takes a customer from the order to the deletion, over TLS and with a token of the role billing."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.support.node_processes import create_qcow2
from tests.support.portal import PortalNode, run_portal, send

CUSTOMER, VM = "/v1/customers/external:client-7", "/v1/vms/external:service-42"
ORDER = {"name": "shop", "image": "tiny", "project": "acme", "plan": "small", "external_id": "service-42"}


class BillingSystem:
    def __init__(self, node: PortalNode) -> None:
        token = node.call("POST", "/v1/tokens", {"name": "invoices", "role": "billing"})["token"]
        self._node, self._headers = node, {"Authorization": f"Bearer {token}"}

    def call(self, method: str, path: str, body: Any = None) -> Any:
        answer = send(self._node.port, method, path, body, self._headers)
        assert answer.status < 300, answer.json
        return answer.json

    def refusal(self, method: str, path: str, body: Any = None) -> str:
        return str(send(self._node.port, method, path, body, self._headers).json["code"])

    def wait_for(self, path: str, condition: Callable[[Any], bool]) -> None:
        self._node.wait_until(lambda: condition(self.call("GET", path)), path)

    def run(self, method: str, path: str, body: Any = None) -> None:
        """Send a request, and wait until its operation has succeeded."""
        operation = f"/v1/operations/{self.call(method, path, body)['operation']}"
        self.wait_for(operation, lambda reply: reply["state"] != "running")
        assert self.call("GET", operation)["state"] == "done"


def order(billing: BillingSystem) -> None:
    billing.call("POST", "/v1/customers", {"name": "acme", "email": "ops@acme.example", "external_id": "client-7"})
    billing.call("PATCH", f"{CUSTOMER}/quota", {"vms": 1})
    billing.run("POST", "/v1/vms", ORDER)
    assert billing.refusal("POST", "/v1/vms", ORDER | {"name": "again"}) == "external-id-taken"
    assert billing.refusal("POST", "/v1/vms", ORDER | {"name": "more", "external_id": "43"}) == "quota-exceeded"
    assert [(vm["name"], vm["state"]) for vm in billing.call("GET", "/v1/vms")["items"]] == [("shop", "running")]
    assert billing.refusal("GET", "/v1/vms/dns") == "vm-missing"
    assert billing.refusal("GET", "/v1/nodes") == "permission-missing"


def sign_in(billing: BillingSystem, node: PortalNode) -> Callable[[], Any]:
    """Follow a sign-in link. Returns a function that asks the portal who is signed in."""
    link = billing.call("POST", f"{CUSTOMER}/sign-in-links", {"vm": "external:service-42"})
    assert link["url"].startswith(node.url)
    request = ("POST", "/v1/auth/link", {"secret": link["url"].rpartition("/")[2]}, {"X-Requested-With": "portal"})
    answer = node.send(*request)
    assert (answer.json["customer"], answer.json["vm"]) == ("acme", billing.call("GET", VM)["id"])
    assert node.send(*request).status == 401
    cookie = {"Cookie": answer.headers["Set-Cookie"].partition(";")[0]}
    return lambda: node.send("GET", "/v1/auth/whoami", headers=cookie).json


def suspend_until_paid(billing: BillingSystem, whoami: Callable[[], Any]) -> None:
    billing.call("POST", f"{CUSTOMER}/suspend", {})
    billing.wait_for(VM, lambda vm: vm["state"] == "stopped")
    assert whoami()["suspended"]
    assert billing.refusal("POST", f"{VM}/start", {}) == "vm-suspended"
    billing.call("POST", f"{CUSTOMER}/unsuspend", {})
    billing.wait_for(VM, lambda vm: vm["state"] == "running")
    assert not whoami()["suspended"]


def cancel(billing: BillingSystem) -> None:
    assert billing.refusal("DELETE", CUSTOMER) == "customer-in-use"
    billing.run("DELETE", VM, {"force": True, "purge": True})
    usage = billing.call("GET", "/v1/usage?from=2020-01-01")["items"]
    assert [(row["customer"], row["external_id"], row["plan"]) for row in usage] == [("acme", "service-42", "small")]
    intervals = billing.call("GET", "/v1/usage/intervals?from=2020-01-01")["items"]
    assert sum(interval["running"] for interval in intervals) >= 2
    billing.call("DELETE", CUSTOMER)
    assert billing.call("GET", "/v1/customers")["items"] == []


def test_customer_from_the_order_to_the_deletion(tmp_path: Path) -> None:
    with run_portal(tmp_path) as node:
        node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        node.call("POST", "/v1/plans", {"name": "small", "vcpu": 1, "memory_mb": 64, "disk_gb": 1})
        assert "vm" in node.call("POST", "/v1/vms", {"name": "dns", "image": "tiny", "memory_mb": 64})
        billing = BillingSystem(node)
        order(billing)
        whoami = sign_in(billing, node)
        suspend_until_paid(billing, whoami)
        cancel(billing)
        assert "email" not in whoami()
