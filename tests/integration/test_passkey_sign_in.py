"""Passkeys at real nodes: with identity providers, in the command line, after a join or a restore, without a quorum."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.integration import test_identity_providers as providers
from tests.integration.test_center import promote_center
from tests.integration.test_identity_providers import ORIGIN, cli, finish, log_in, return_from, send
from tests.support.center_archives import back_up, restore
from tests.support.identity_servers import OLD_AUTHLIB, USER_PASSWORD, OidcProvider
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node
from tests.support.passkeys import Device
from tests.support.ports import free_port

pytestmark = OLD_AUTHLIB
node, directory, provider = providers.node, providers.directory, providers.provider
corp, sso = providers.corp, providers.sso
PATH, EMAIL, PASSWORD = "/v1/auth/passkeys", "jo@example.org", "plum river engine lamp"


def enrol(node: Node, name: str, password: str) -> Device:
    device, token = Device(ORIGIN), log_in(node, name, password)["token"]
    options = send(node, f"{PATH}/options", {"origin": ORIGIN, "name": "laptop", "password": password}, token)
    assert send(node, PATH, {"name": "laptop", "attestation": device.create(options["public_key"])}, token)["id"]
    return device


def add_user(node: Node) -> Device:
    node.call("POST", "/v1/users", {"email": EMAIL, "password": PASSWORD, "must_change": False})
    return enrol(node, EMAIL, PASSWORD)


def sign(node: Node, device: Device) -> str:
    return device.get(send(node, f"{PATH}/challenge", {"origin": ORIGIN})["public_key"])


def alone(node: Node, assertion: str) -> Any:
    return send(node, f"{PATH}/login", {"assertion": assertion})


@pytest.mark.usefixtures("corp")
def test_user_of_a_directory_needs_both_password_and_passkey(node: Node) -> None:
    device = enrol(node, "ada", USER_PASSWORD)
    assert "give their password first" in alone(node, sign(node, device))["detail"]
    assert log_in(node, "ada")["code"] == "code-required"
    assert log_in(node, "ada", assertion=sign(node, device))["email"] == "ada@corp"


@pytest.mark.usefixtures("sso")
def test_user_of_openid_connect_adds_none(node: Node, provider: OidcProvider) -> None:
    provider.set_user("u1", email="eda@example.org", groups=["vm-admins"])
    token = finish(node, return_from(node, provider, "u1"))["token"]
    assert send(node, f"{PATH}/options", {"origin": ORIGIN, "name": "laptop"}, token)["code"] == "user-external"


def test_root_manages_passkeys_in_the_command_line(node: Node) -> None:
    def run(*arguments: str) -> str:
        return cli(node, "user", "passkey", *arguments, "--user", EMAIL)

    device = add_user(node)
    run("set", "LAPTOP", "--name", "İş / ev")
    assert "İş / ev" in run("list")
    codes = json.loads(run("recovery-codes", "-f", "json"))["recovery_codes"]
    assert log_in(node, EMAIL, PASSWORD, code=codes[0])["email"] == EMAIL
    run("delete", "iş / ev")
    assert alone(node, sign(node, device))["code"] == "passkey-refused"
    assert log_in(node, EMAIL, PASSWORD)["email"] == EMAIL


def test_passkey_works_at_a_node_that_joins_then_without_a_quorum_and_after_a_restore(tmp_path: Path) -> None:
    def publish(center: Node) -> None:
        promote_center(center, {"bind": f"127.0.0.1:{free_port()}", "public_url": ORIGIN})

    with run_nodes(tmp_path) as start:
        first, second = start("n1"), start("n2")
        publish(first.ready())
        device = add_user(first)
        join(second.ready(), first, "n2")
        publish(second)
        assertion = sign(first, device)
        assert [alone(second, assertion)["role"], alone(first, assertion)["code"]] == ["operator", "passkey-refused"]

        archive = back_up(second)
        first.remove()
        second.wait_for("/v1/membership", lambda status: not status["leader"])
        second.wait_until(lambda: alone(second, sign(second, device)).get("role") == "viewer", "a read-only session")
        restore(second, archive)
        publish(second)
        assert "or a restore" in alone(second, sign(second, device))["detail"]
        log_in(second, EMAIL, PASSWORD, assertion=sign(second, device))
        assert alone(second, sign(second, device))["role"] == "operator"
