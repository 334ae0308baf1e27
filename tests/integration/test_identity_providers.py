"""Operators sign in to a real node through slapd and an OpenID Connect provider, and with a second factor."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import ssl
import subprocess
import sys
import tarfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.integration.test_center import promote_center
from tests.support.identity_servers import (
    OLD_AUTHLIB,
    SEARCH_PASSWORD,
    USER_PASSWORD,
    Directory,
    OidcProvider,
    oathtool,
    run_directory,
    run_oidc_provider,
)
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import REPO, Node
from tests.support.ports import free_port

pytestmark = OLD_AUTHLIB
ORIGIN = "https://center.example.net:1997"
PROVIDERS = "/v1/identity-providers"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    root = tmp_path_factory.mktemp("sign-in")
    with Node(root, GIRGINOSVM_ADDRESS="127.0.0.1", GIRGINOSVM_RAFT_PORT=str(free_port())) as node:
        promote_center(node.ready(), {"bind": f"127.0.0.1:{free_port()}", "public_url": ORIGIN})
        yield node


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Directory]:
    with run_directory(tmp_path_factory.mktemp("slapd")) as directory:
        yield directory


@pytest.fixture(scope="module")
def provider(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OidcProvider]:
    with run_oidc_provider(tmp_path_factory.mktemp("oidc")) as provider:
        yield provider


@pytest.fixture
def corp(node: Node, directory: Directory) -> Iterator[None]:
    assert node.request("POST", PROVIDERS, directory.provider("corp"))[0] == 201
    yield
    node.request("DELETE", f"{PROVIDERS}/corp")


@pytest.fixture
def sso(node: Node, provider: OidcProvider) -> Iterator[dict[str, Any]]:
    body = provider.provider("sso", f"{ORIGIN}/sign-in-sso")
    assert node.request("POST", PROVIDERS, body)[0] == 201
    yield body
    node.request("DELETE", f"{PROVIDERS}/sso")


def send(node: Node, path: str, body: Any = None, token: str = "") -> Any:
    """Return the answer of the node's port to a POST, or to a GET if there is no body."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", node.port, context=context)) as client:
        client.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        return json.load(client.getresponse())


def log_in(node: Node, name: str, password: str = USER_PASSWORD, **more: str) -> Any:
    return send(node, "/v1/auth/login", {"email": name, "password": password, **more})


def return_from(node: Node, provider: OidcProvider, subject: str) -> dict[str, str]:
    """Begin a sign-in, and return what the panel sends when the browser is back."""
    place = {"provider": "sso", "origin": ORIGIN}
    begun = send(node, "/v1/auth/oidc/start", place)
    return place | {"verifier": begun["verifier"]} | provider.authorize(begun["url"], subject)


def finish(node: Node, body: dict[str, str]) -> Any:
    return send(node, "/v1/auth/oidc/finish", body)


def change(node: Node, name: str, **settings: Any) -> Any:
    return node.request("POST", f"{PROVIDERS}/{name}/settings", settings)[1]


def check(node: Node, name: str, **body: str) -> Any:
    return node.request("POST", f"{PROVIDERS}/{name}/test", body)[1]


def cli(node: Node, *arguments: str) -> str:
    command = [sys.executable, "-m", "girginosvm", *arguments, "--root", str(node.root)]
    result = subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.mark.usefixtures("corp")
def test_users_of_a_directory_get_the_highest_role_of_their_groups(node: Node) -> None:
    sessions = [log_in(node, name) for name in ("ada", " ADA@corp", "Ayşe")]
    assert [(session["email"], session["role"]) for session in sessions] == [
        ("ada@corp", "admin"),
        ("ada@corp", "admin"),
        ("ayşe@corp", "viewer"),
    ]
    assert send(node, "/v1/users", token=sessions[2]["token"])["code"] == "permission-missing"
    admin_sees, viewer_sees = (
        send(node, "/v1/events?filter=kind=provider.added", token=s["token"]) for s in sessions[1:]
    )
    assert (len(admin_sees["items"]) > 0, viewer_sees["items"]) == (True, [])
    assert log_in(node, "guest")["code"] == "role-missing"
    assert check(node, "corp", user="ada")["role"] == "admin"
    cli(node, "auth", "provider", "set", "corp", "--domains", "EXAMPLE,example.com", "--primary-group")
    assert log_in(node, "Example\\Ada")["email"] == "ada@corp"


@pytest.mark.usefixtures("corp")
def test_wrong_or_empty_passwords_and_patterns_do_not_sign_in(node: Node) -> None:
    attempts = [("ada", "wrong"), ("ada", ""), ("nobody", USER_PASSWORD), ("ad*", USER_PASSWORD), ("a)(", "wrong")]
    assert [log_in(node, *attempt)["code"] for attempt in attempts] == ["sign-in-failed"] * len(attempts)


@pytest.mark.usefixtures("corp")
def test_tls_is_verified_and_local_users_need_no_directory(node: Node, directory: Directory) -> None:
    assert change(node, "corp", server=directory.start_tls_url)["code"] == "provider-invalid"  # needs the secret again
    change(node, "corp", server=directory.start_tls_url, bind_password=SEARCH_PASSWORD)
    assert log_in(node, "ada")["role"] == "admin"
    change(node, "corp", ca_cert="")
    assert log_in(node, "ada")["code"] == "provider-unavailable"
    assert "no verified TLS connection" in check(node, "corp")["detail"]
    node.request("POST", "/v1/users", {"email": "ada@example.org", "password": USER_PASSWORD})
    assert log_in(node, "ada@example.org")["role"] == "operator"


@pytest.mark.usefixtures("corp")
def test_sessions_end_with_another_map_a_lock_or_the_provider(node: Node) -> None:
    def is_ended(session: Any) -> bool:
        return send(node, "/v1/auth/whoami", token=session["token"]).get("code") == "token-invalid"

    first = log_in(node, "ada")
    change(node, "corp", label="Staff")
    assert not is_ended(first)
    assert send(node, "/v1/tokens", {"name": "mine"}, first["token"])["code"] == "user-external"
    change(node, "corp", map=["vm-admins=operator"])
    assert is_ended(first)
    second, other = log_in(node, "ada"), log_in(node, "lin")
    assert second["role"] == "operator"
    node.request("POST", "/v1/users/ada@corp/disable", {})
    assert is_ended(second)
    assert log_in(node, "ada")["code"] == "sign-in-failed"
    cli(node, "auth", "provider", "rm", "corp", "--yes")
    assert is_ended(other)
    assert not any(user["provider"] for user in node.call("GET", "/v1/users")["items"])


def test_oidc_user_gets_the_role_of_the_groups_at_each_sign_in(node: Node, provider: OidcProvider, sso: Any) -> None:
    assert check(node, "sso")["redirect_uris"] == [f"{ORIGIN}/sign-in-sso"]
    provider.set_user("u1", email="admin@local", groups=["support", "vm-admins"])
    first = finish(node, return_from(node, provider, "u1"))
    assert (first["email"], first["role"]) == ("admin@sso", "admin")
    provider.set_user("u2", email="admin@local", groups=["support"])
    namesake = finish(node, return_from(node, provider, "u2"))
    assert (namesake["email"].startswith("admin-"), namesake["role"]) == (True, "viewer")
    assert log_in(node, "admin@sso", "")["code"] == "sign-in-failed"
    provider.set_user("u1", email="admin@local", groups=["others"])
    assert finish(node, return_from(node, provider, "u1"))["code"] == "role-missing"
    assert send(node, "/v1/auth/whoami", token=first["token"])["code"] == "token-invalid"


def test_oidc_code_works_once_and_only_for_its_browser(node: Node, provider: OidcProvider, sso: Any) -> None:
    provider.set_user("u3", groups=["support"])
    mine, other, third = (return_from(node, provider, "u3") for _ in range(3))
    assert finish(node, mine | {"state": other["state"]})["code"] == "provider-rejected"
    assert "nonce" in finish(node, other | {"code": third["code"]})["detail"]
    assert finish(node, mine)["role"] == "viewer"
    assert finish(node, mine)["code"] == "provider-rejected"
    elsewhere = {"provider": "sso", "origin": "https://other.example.net"}
    assert send(node, "/v1/auth/oidc/start", elsewhere)["code"] == "provider-address"


def test_check_of_an_oidc_provider_names_the_cause(node: Node, sso: Any) -> None:
    change(node, "sso", client_secret="another secret")
    assert "does not accept the client ID and secret" in check(node, "sso")["detail"]
    change(node, "sso", ca_cert="")
    assert "--ca-cert" in check(node, "sso")["detail"]


@pytest.mark.usefixtures("corp")
def test_required_second_factor_is_reset_by_root_and_no_secret_is_kept(node: Node, sso: Any, tmp_path: Path) -> None:
    cli(node, "auth", "set", "--require-totp", "viewer")
    token = log_in(node, "max")["token"]
    assert send(node, "/v1/vms", token=token)["code"] == "second-factor-required"
    secret = send(node, "/v1/auth/totp", {"password": USER_PASSWORD}, token)["secret"]
    confirmed = send(node, "/v1/auth/totp/confirm", {"code": oathtool(secret, time.time() * 1000)}, token)
    listed = send(node, "/v1/vms", token=token)
    assert listed.get("items") == [], listed
    assert log_in(node, "max")["code"] == "code-required"
    assert log_in(node, "max", code=oathtool(secret, (time.time() + 30) * 1000))["role"] == "viewer"
    assert log_in(node, "max", code=confirmed["recovery_codes"][0])["role"] == "viewer"

    cli(node, "doctor", "bundle", str(tmp_path / "bundle.tar.gz"))
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        kept = [bundle.extractfile(member).read() for member in bundle if member.isfile()]
    kept += [path.read_bytes() for path in node.root.rglob("*") if path.is_file()]
    kept += [node.get_bytes(path)[1] for path in ("/v1/events?limit=1000", PROVIDERS)]
    secrets = (secret, *confirmed["recovery_codes"], USER_PASSWORD, SEARCH_PASSWORD, sso["client_secret"])
    assert [text for text in secrets if any(text.encode() in content for content in kept)] == []

    cli(node, "user", "totp", "reset", "max@corp", "--yes")
    assert log_in(node, "max")["must_enable_second_factor"]
    node.request("POST", "/v1/auth/settings", {"require_totp": ["none"]})


@pytest.mark.soak
def test_joined_node_asks_the_directory_and_a_code_works_on_one_node_only(directory: Directory, tmp_path: Path) -> None:
    with run_nodes(tmp_path) as start:
        first, second = start("n1"), start("n2")
        first.ready().call("POST", PROVIDERS, directory.provider("corp"))
        log_in(first, "ada")
        shown = cli(first, "user", "totp", "enable", "--user", "ada@corp")
        assert "data:image" not in shown
        secret = re.findall(r"secret=(\w+)", shown)[0]
        cli(first, "user", "totp", "confirm", "--user", "ada@corp", "--code", oathtool(secret, time.time() * 1000))
        join(second.ready(), first, "n2")
        second.wait_until(lambda: log_in(second, "ada").get("code") == "code-required", "the sign-in on n2")
        code = oathtool(secret, (time.time() + 30) * 1000)
        with ThreadPoolExecutor() as pool:
            answers = pool.map(lambda node: log_in(node, "ada", code=code), (first, second))
        assert sorted(answer.get("role") or answer["code"] for answer in answers) == ["admin", "code-wrong"]
