"""Roles in projects on real nodes: the command line, streams and consoles, groups, a join, and a lost quorum."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.errors import Problem
from tests.integration.test_identity_providers import cli, log_in
from tests.integration.test_vm_backups import BackupNode
from tests.support import consoles
from tests.support.identity_servers import run_directory
from tests.support.node_cluster import StartNode, join, start_voters
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.portal import send, unverified_tls
from tests.support.project_teams import Client, grant, new_token, revoke, succeed

PASSWORD = "correct horse battery"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    root = tmp_path_factory.mktemp("rights")
    with BackupNode(root / "node", root / "share") as node:
        node.set_up()
        for project in ("shop", "vault", "spare"):
            node.create_vm("web", project=project)
        yield node


def add_user(node: Node, email: str, role: str = "none", **roles: str) -> None:
    succeed(node, "POST", "/v1/users", {"email": email, "password": PASSWORD, "role": role, "must_change": False})
    grant(node, email, **roles)


@contextlib.contextmanager
def open_stream(client: Client, path: str) -> Iterator[http.client.HTTPResponse]:
    connection = http.client.HTTPSConnection("127.0.0.1", client.node.port, timeout=60, context=unverified_tls())
    with contextlib.closing(connection):
        connection.request("GET", path, headers=client.headers)
        with connection.getresponse() as response:
            assert response.status == 200
            yield response


def test_team_runs_a_vm_from_its_creation_to_its_restore_on_the_command_line(node: BackupNode) -> None:
    token = succeed(node, "POST", "/v1/tokens", {"name": "deploy", "role": "none"})["token"]
    cli(node, "access", "grant", " Token:Deploy", "--role", "operator", "--project", "Shop")
    cli(
        node,
        *[
            "offer",
            "add",
            "--image",
            "tiny",
            "--network",
            "default",
            "--pool",
            "default",
            "--destination",
            "nas",
            "--project",
            "shop",
        ],
    )

    def run(line: str) -> str:
        command = [sys.executable, "-m", "girginosvm", *line.split(), "--root", str(node.root)]
        environment = os.environ | {"GIRGINOSVM_API_TOKEN": token, "GIRGINOSVM_API": f"https://127.0.0.1:{node.port}"}
        result = subprocess.run(command, cwd=REPO, env=environment, capture_output=True, text=True, check=False)
        assert result.returncode == 0, (line, result.stderr)
        return result.stdout

    assert "operator" in run("whoami")
    for line in ("vm create app --image tiny --memory 64M", "vm reboot app web --force", "vm backup run app"):
        run(line)
    (backup,) = node.listed("shop/app")
    for line in ("vm delete app --force --purge --yes", f"vm backup restore {backup}", f"vm backup rm {backup} --yes"):
        run(line)
    assert ("app" in run("vm list"), "vault" in run("vm list --json")) == (True, False)


def test_first_grant_and_the_refusal_of_a_creation_say_what_is_missing(node: BackupNode) -> None:
    succeed(node, "POST", "/v1/projects", {"name": "wiki"})
    succeed(node, "POST", "/v1/offers", {"images": ["tiny"], "projects": ["wiki"]})
    client = Client(node, succeed(node, "POST", "/v1/tokens", {"name": "wiki", "role": "none"})["token"])
    line = "access grant token:wiki --role operator --project wiki"
    command = [sys.executable, "-m", "girginosvm", *line.split(), "--root", str(node.root)]
    said = " ".join(subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=True).stderr.split())
    assert "can use images tiny." in said
    assert "offer create --network NAME --pool NAME --project wiki" in said
    succeed(node, "POST", "/v1/vpcs", {"name": "wiki-net", "cidr": "10.77.0.0/24", "project": "wiki"})
    refusal = client.send("POST", "/v1/vms", {"name": "app", "image": "tiny", "memory_mb": 64}).json
    assert (refusal["code"], refusal["detail"]) == ("not-offered", "no pool is offered to project wiki")
    assert client.send("GET", "/v1/vm-defaults").json["network"] == "wiki-net"
    assert client.names("/v1/networks") == ["wiki-net"]


def test_explanation_names_the_sources_and_agrees_with_the_requests(node: BackupNode) -> None:
    client = new_token(node, "mixed", "viewer", shop="operator")
    for project, role, sources, status in (("shop", "operator", 2, 202), ("vault", "viewer", 1, 403)):
        answer = node.call("GET", f"/v1/access/explanation?who=mixed&vm={project}/web")
        assert (answer["role"], len(answer["sources"]), "vm.power" in answer["allowed"]) == (
            role,
            sources,
            status == 202,
        )
        assert "vm.migrate" in answer["refused"]
        assert client.send("POST", f"/v1/vms/{project}%2Fweb/start", {}).status == status
    assert revoke(node, "mixed", "shop")["role"] == "viewer"


def test_restore_does_not_return_a_withdrawn_security_group(node: BackupNode) -> None:
    client, vm = new_token(node, "restorer", spare="operator"), node.create_vm("member", project="spare")
    succeed(node, "POST", "/v1/security-groups", {"name": "trusted"})
    node.finish("POST", f"/v1/vms/{vm}/firewall", groups=["trusted"])
    backup = node.back_up(vm)["id"]
    node.finish("POST", f"/v1/vms/{vm}/firewall", groups=[])
    assert client.send("POST", f"/v1/vm-backups/{backup}/restore", {"name": "again"}).status == 202
    assert node.call("GET", "/v1/security-groups/trusted")["vms"] == []


def test_grant_that_needs_a_second_factor_waits_and_leaves_the_role_in_the_cluster(node: BackupNode) -> None:
    add_user(node, "bob@example.org", "viewer", shop="admin")
    client = Client(node, log_in(node, "bob@example.org", PASSWORD)["token"])
    for required, status in (("admin", 403), ("none", 200)):
        succeed(node, "POST", "/v1/auth/settings", {"require_totp": [required]})
        assert [client.send("GET", path).status for path in ("/v1/nodes", "/v1/access")] == [200, status]


def test_plan_that_a_team_chooses_keeps_the_limit_of_an_operator(node: BackupNode) -> None:
    succeed(node, "POST", "/v1/plans", {"name": "little", "vcpu": 1, "memory_mb": 64})
    client, vm = new_token(node, "planner", spare="operator"), node.create_vm("slow", project="spare", start=False)
    node.finish("POST", f"/v1/vms/{vm}/settings", disk_iops=123)
    assert client.send("POST", f"/v1/vms/{vm}/settings", {"plan": "little"}).status in (200, 202)
    assert node.wait_for(f"/v1/vms/{vm}", lambda answer: answer["plan"])["limits"]["disk_iops"] == 123


def test_conditional_write_works_and_tells_nothing_about_another_project(node: BackupNode) -> None:
    client, vm = new_token(node, "careful", spare="operator"), node.create_vm("tagged", project="spare", start=False)
    headers = client.headers | {"If-Match": client.send("GET", f"/v1/vms/{vm}").headers["ETag"]}
    answers = [
        send(node.port, "POST", f"/v1/vms/{each}/settings", {"notes": "a"}, headers) for each in (vm, vm, "vault%2Fweb")
    ]
    assert [answer.json.get("code") for answer in answers] == [None, "etag-mismatch", "vm-missing"]


def test_stream_follows_the_grants_and_ends_with_the_last_one(node: BackupNode) -> None:
    client = new_token(node, "listener", shop="viewer", spare="viewer")
    with open_stream(client, "/v1/events/stream") as stream:
        revoke(node, "listener", "spare")
        for project in ("vault", "spare", "shop"):
            node.create_vm(f"in-{project}", project=project)
        received = b""
        while b"in-shop" not in received:
            line = stream.readline()
            assert line
            received += line
        revoke(node, "listener", "shop")
        node.create_vm("afterwards", project="shop")
        received += stream.read()
    assert [word for word in (b"vault", b"spare", b"afterwards", b"listener") if word in received] == []


@pytest.mark.parametrize("cause", ["revoked", "lowered", "moved"])
def test_console_and_its_tickets_end_with_the_right_to_the_vm(node: BackupNode, cause: str) -> None:
    """The token stays an operator of another project."""
    client, vm = new_token(node, cause, shop="operator", spare="operator"), node.create_vm(cause, project="shop")
    end_right = {
        "revoked": lambda: revoke(node, cause, "shop"),
        "lowered": lambda: grant(node, cause, shop="viewer"),
        "moved": lambda: succeed(node, "POST", f"/v1/vms/{vm}/settings", {"project": "vault"}),
    }[cause]

    def ticket() -> str:
        return str(client.send("POST", f"/v1/vms/{vm}/console", {"kind": "serial"}).json["path"])

    async def use_console() -> None:
        channel = await consoles.connect(node, ticket())
        try:
            await channel.send(b"hello")
            assert await consoles.read_until(channel, b"hello")
            unused = ticket()
            end_right()
            assert client.send("GET", unused).json["code"] == "permission-missing"
            with pytest.raises(Problem, match="permission has ended"):
                await asyncio.wait_for(consoles.read_until(channel, b"never"), 60)
        finally:
            await channel.close()

    asyncio.run(use_console())


def test_group_of_a_directory_gives_a_role_in_a_project(node: BackupNode, tmp_path: Path) -> None:
    with run_directory(tmp_path) as directory:
        succeed(node, "POST", "/v1/identity-providers", directory.provider("corp") | {"map": ["vm-admins=admin"]})
        assert log_in(node, "max")["code"] == "role-missing"
        grant(node, "group:corp/DESTEK Ekibi", shop="operator")
        session = log_in(node, "max")
        client = Client(node, session["token"])
        assert (session["role"], client.names("/v1/projects")) == ("none", ["shop"])
        assert (log_in(node, "ada")["role"], log_in(node, "guest")["code"]) == ("admin", "role-missing")
        (source,) = node.call("GET", "/v1/access/explanation?who=max@corp&vm=shop/web")["sources"]
        assert source["who"] == "group:corp/destek ekibi"
        groups = node.call("GET", "/v1/access?filter=kind=group")["items"]
        assert [(each["role"], each["scope"]) for each in groups] == [("operator", "project"), ("admin", "cluster")]
        revoke(node, "group:corp/Destek Ekibi", "shop")
        assert (client.send("GET", "/v1/vms").status, log_in(node, "max")["code"]) == (403, "role-missing")


def test_vms_of_a_joining_host_do_not_fall_to_a_team(start_node: StartNode) -> None:
    first, second = start_node("n1"), start_node("n2")
    succeed(first, "POST", "/v1/projects", {"name": "shop"})
    client = new_token(first, "team", shop="operator")
    second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
    succeed(second, "POST", "/v1/vms", {"name": "web", "image": "tiny", "project": "shop", "memory_mb": 64})
    second.wait_for("/v1/vms/web", lambda vm: vm["state"] == "running")
    new_token(second, "stranger", shop="admin")
    join(second, first, "n2", confirm=True)
    assert first.wait_for("/v1/vms/web", lambda vm: "project" in vm)["project"] == "imported-shop"
    assert client.names("/v1/vms") == []
    assert [each["who"] for each in first.call("GET", "/v1/access?filter=scope=project")["items"]] == ["token:team"]


def test_session_that_begins_without_a_quorum_only_reads_its_projects(start_node: StartNode) -> None:
    node, *others = start_voters(start_node, 3).values()
    for name in ("shop", "vault"):
        succeed(node, "POST", "/v1/projects", {"name": name})
    add_user(node, "ada@example.org", shop="admin")
    for other in others:
        other.pause()
    try:
        node.wait_for("/v1/membership", lambda answer: not answer["quorum"] and not answer["leader"])
        session = log_in(node, "ada@example.org", PASSWORD)
    finally:
        for other in others:
            other.resume()
    client = Client(node, session["token"])
    assert (session["role"], client.names("/v1/projects")) == ("none", ["shop"])
    assert client.send("GET", "/v1/nodes").status == 403
    assert client.send("POST", "/v1/access/revoke", {"who": "ada@example.org", "project": "shop"}).status == 403
