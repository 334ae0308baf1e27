"""What a tenant of another customer, a reader, and someone who guesses passwords get from a node and its portal."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.node_processes import create_qcow2
from tests.support.portal import PortalAnswer, PortalNode, run_portal, send
from tests.support.vm_pair import power_of, wait_for_end

PASSWORD = "correct horse battery"
ALLOWED_GUESSES = 10


def set_up(node: PortalNode, path: str, **body: Any) -> Any:
    """Send a change as root, which has to succeed."""
    return node.call_ok("POST", path, body)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PortalNode]:
    with run_portal(tmp_path_factory.mktemp("credentials"), GIRGINOSVM_BIND="127.0.0.1") as node:
        node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        for customer in ("acme", "beta"):
            set_up(node, "/v1/customers", name=customer, email=f"billing@{customer}.example", self_service=True)
        yield node


class Tenant:
    """A new user of a customer, who has signed in to the portal."""

    def __init__(self, node: PortalNode, customer: str, name: str, role: str) -> None:
        self._node, self._email = node, f"{name}@{customer}.example"
        self._headers = {"X-Requested-With": "portal"}
        set_up(node, f"/v1/customers/{customer}/users", email=self._email, role=role, password=PASSWORD)
        self._headers["Cookie"] = self.sign_in(PASSWORD).headers["Set-Cookie"].partition(";")[0]

    def sign_in(self, password: str) -> PortalAnswer:
        return self.send("POST", "/v1/auth/login", email=self._email, password=password)

    def send(self, method: str, path: str, **body: Any) -> PortalAnswer:
        """Send a request, again as long as it is above a rate limit."""
        answers: list[PortalAnswer] = []

        def is_admitted() -> bool:
            answers.append(self._node.send(method, path, None if method == "GET" else body, self._headers))
            return b'"too-many"' not in answers[-1].body

        self._node.wait_until(is_admitted, f"{method} {path}")
        return answers[-1]


def run_vm(node: PortalNode, customer: str, name: str) -> str:
    answer = set_up(node, "/v1/vms", name=name, image="tiny", memory_mb=64, project=customer)
    assert wait_for_end(node, answer)["state"] == "done"
    return str(answer["vm"])


def outcome(answer: PortalAnswer) -> tuple[int, str | None]:
    return answer.status, answer.json.get("code")


def assert_runs_until_stopped_by(node: PortalNode, vm: str, tenant: Tenant) -> None:
    """The VM still runs, and this tenant can stop it."""
    assert power_of(node, vm) == "running"
    assert wait_for_end(node, tenant.send("POST", f"/v1/vms/{vm}/stop").json)["state"] == "done"
    assert power_of(node, vm) == "stopped"


def test_tenant_neither_sees_nor_changes_the_vm_of_another_customer(node: PortalNode) -> None:
    vm, own_vm = run_vm(node, "acme", "shop"), run_vm(node, "beta", "blog")
    owner, stranger = Tenant(node, "acme", "ada", "owner"), Tenant(node, "beta", "bob", "owner")
    assert [each["id"] for each in stranger.send("GET", "/v1/vms").json["items"]] == [own_vm]
    for path in (f"/v1/vms/{vm}", "/v1/vms/shop"):
        answers = {
            "show": stranger.send("GET", path),
            "stop": stranger.send("POST", f"{path}/stop"),
            "password": stranger.send("POST", f"{path}/password", password=PASSWORD),
            "delete": stranger.send("DELETE", path),
        }
        assert {name: outcome(each) for name, each in answers.items()} == dict.fromkeys(answers, (404, "vm-missing"))
        assert owner.send("GET", path).json["id"] == vm
    assert_runs_until_stopped_by(node, vm, owner)


def test_tenant_with_the_role_reader_changes_nothing(node: PortalNode) -> None:
    vm = run_vm(node, "acme", "mail")
    reader, member = Tenant(node, "acme", "rita", "reader"), Tenant(node, "acme", "max", "member")
    assert reader.send("GET", "/v1/vms/mail").json["id"] == vm
    answers = {
        "stop": reader.send("POST", "/v1/vms/mail/stop"),
        "password": reader.send("POST", "/v1/vms/mail/password", password=PASSWORD),
        "delete": reader.send("DELETE", "/v1/vms/mail"),
        "invite": reader.send("POST", "/v1/users", email="friend@example.org", role="owner"),
    }
    assert {name: outcome(each) for name, each in answers.items()} == dict.fromkeys(answers, (403, "tenant-role-low"))
    assert_runs_until_stopped_by(node, vm, member)


def test_right_password_of_a_tenant_is_refused_after_ten_wrong_ones(node: PortalNode) -> None:
    tenant, colleague = Tenant(node, "acme", "tom", "member"), Tenant(node, "acme", "cem", "member")
    guesses = [outcome(tenant.sign_in(f"wrong password {number}")) for number in range(ALLOWED_GUESSES)]
    assert guesses == [(401, "sign-in-failed")] * ALLOWED_GUESSES
    assert outcome(tenant.sign_in(PASSWORD)) == (429, "locked-out")
    assert outcome(colleague.sign_in(PASSWORD)) == (200, None)


def test_right_password_of_an_operator_is_refused_after_ten_wrong_ones_until_an_unlock(node: PortalNode) -> None:
    email = "olga@example.org"
    set_up(node, "/v1/users", email=email, password=PASSWORD, role="operator")

    def sign_in(password: str) -> tuple[int, str | None]:
        return outcome(send(node.port, "POST", "/v1/auth/login", {"email": email, "password": password}))

    guesses = [sign_in(f"wrong password {number}") for number in range(ALLOWED_GUESSES)]
    assert guesses == [(401, "sign-in-failed")] * ALLOWED_GUESSES
    assert sign_in(PASSWORD) == (429, "locked-out")
    set_up(node, f"/v1/users/{email}/unlock")
    assert sign_in(PASSWORD) == (200, None)
