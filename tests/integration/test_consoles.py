"""Consoles, load and changes of a VM on one node, used through another one."""

import asyncio
import contextlib
import http.client
import json
import os
import ssl
import subprocess
import sys

import aiohttp
import pytest

from girginosvm.core.errors import Problem
from girginosvm.http import websocket
from tests.support import consoles
from tests.support.crash_cases import run_operation
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import REPO, create_qcow2


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The VM web runs on the second one."""
    folder = tmp_path_factory.mktemp("consoles")
    with run_nodes(folder) as start:
        first, second = start("first").ready(), start("second").ready()
        join(second, first, "second")
        first.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 2)
        first.upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
        body = {"name": "web", "image": "tiny", "node": "second"}
        first.wait_until(lambda: "vm" in first.call("POST", "/v1/vms", body), "space on the second node")
        for node in (first, second):
            node.wait_for("/v1/vms/web", lambda reply: reply.get("state") == "running")
        yield first, second


async def test_users_on_both_nodes_share_the_serial_console(nodes):
    near, far = [await consoles.connect(node, consoles.create_ticket(node, "web")) for node in reversed(nodes)]
    async with asyncio.timeout(60):
        for channel in (near, far):
            assert await consoles.read_until(channel, b"login: \r\n")
        await far.send("çay".encode())
        assert [await consoles.read_until(each, "çay".encode()) for each in (near, far)] == ["çay".encode()] * 2
    await asyncio.gather(near.close(), far.close())
    opened = "/v1/events?filter=kind=vm.console-opened"
    event = nodes[0].wait_for(opened, lambda reply: reply["items"])["items"][0]
    assert event["text"] == "root opened the serial console of VM web"
    assert (event["actor"], event["actor_address"]) == ("root", "local")


async def test_ticket_works_once_and_on_its_node_only(nodes):
    path = consoles.create_ticket(nodes[0], "web")
    assert nodes[1].call("GET", path)["code"] == "ticket-invalid"
    await (await consoles.connect(nodes[0], path)).close()
    assert nodes[0].call("GET", path)["code"] == "ticket-invalid"


async def test_path_for_nodes_needs_the_certificate_of_a_member(nodes):
    vm = nodes[1].call("GET", "/v1/vms/web")["id"]
    assert nodes[1].call("GET", f"/v1/peer/consoles/{vm}/serial")["code"] == "peer-unknown"


async def test_problem_of_the_other_node_reaches_the_user(nodes):
    channel: websocket.WebSocketChannel = await consoles.connect(
        nodes[0], nodes[0].call("POST", "/v1/vms/web/console", {"kind": "vnc"})["path"]
    )
    with pytest.raises(Problem, match="has no screen"):
        await channel.receive()
    await channel.close()


def start_console(node, role):
    token = node.call("POST", "/v1/tokens", {"name": role, "role": role})["token"]
    remote = ("--url", f"https://127.0.0.1:{node.port}", "--token", token, "--root", str(node.root))
    command = ["timeout", "90", sys.executable, "-m", "girginosvm", "vm", "console", "web", *remote]
    return subprocess.Popen(command, cwd=REPO, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def test_viewer_gets_no_console_and_operator_loses_it_with_the_token(nodes):
    with start_console(nodes[0], "viewer") as console:
        assert console.wait() == 3
    with start_console(nodes[0], "operator") as console:
        assert b"Linux" in console.stdout.readline()
        nodes[0].call("DELETE", "/v1/tokens/operator")
        assert b"permission has ended" in console.stdout.read()
        assert console.wait() == 3


def test_load_of_a_vm_is_shown_by_every_node_and_exported_by_its_own(nodes):
    (row,) = nodes[0].wait_for("/v1/load", lambda reply: reply["items"])["items"]
    assert (row["name"], row["node"], row["cpu_percent"] > 0) == ("web", "second", True)
    assert len(nodes[0].call("GET", "/v1/vms/web/metrics?range=day")["times"]) == 144
    texts = [node.get_bytes("/metrics")[1].decode() for node in nodes]
    assert ['girginosvm_vm_cpus{id="' in text for text in texts] == [False, True]
    assert 'girginosvm_node_cpus{node="first"}' in texts[0]


def test_vm_with_added_devices_migrates(nodes):
    run_operation(nodes[0], "POST", "/v1/vms/web/disks", {"size_gb": 1})
    run_operation(nodes[0], "POST", "/v1/vms/web/nics", {"network": "default"})
    run_operation(nodes[0], "POST", "/v1/vms/web/migrate", {"target": "first"})
    shown = nodes[0].call("GET", "/v1/vms/web")
    assert (shown["node"], len(shown["disks"]), len(shown["nics"]), shown["restart_needed"]) == ("first", 2, 2, False)


async def test_ticket_of_a_revoked_token_opens_no_console(nodes):
    node = nodes[1]
    token = node.call("POST", "/v1/tokens", {"name": "revoked", "role": "operator"})["token"]
    tls = ssl.create_default_context(cafile=node.root / "var/lib/girginosvm/pki/ca.crt")
    url, headers = f"https://127.0.0.1:{node.port}/v1/vms/web/console", {"Authorization": f"Bearer {token}"}
    async with aiohttp.ClientSession() as session, session.post(url, json={}, headers=headers, ssl=tls) as answer:
        path = (await answer.json())["path"]
    assert node.request("DELETE", "/v1/tokens/revoked")[0] == 200

    async def read_output():
        async with contextlib.AsyncExitStack() as stack:
            channel = await consoles.connect(node, path)
            stack.push_async_callback(channel.close)
            return await channel.receive()

    with pytest.raises((ConnectionError, Problem)):
        await read_output()


def test_one_user_cannot_hold_all_tickets(nodes):
    node = nodes[1]
    token = node.call("POST", "/v1/tokens", {"name": "greedy", "role": "operator"})["token"]
    tls = ssl.create_default_context(cafile=node.root / "var/lib/girginosvm/pki/ca.crt")
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", node.port, context=tls)) as client:

        def ask():
            client.request("POST", "/v1/vms/web/console", headers={"Authorization": f"Bearer {token}"})
            return json.load(client.getresponse())

        assert any(ask().get("code") == "too-many-listeners" for _ in range(500))
    assert consoles.create_ticket(node, "web")


def test_terminal_gets_no_request_for_its_clipboard(nodes):
    primary, terminal = os.openpty()
    command = ["timeout", "90", sys.executable, "-m", "girginosvm", "vm", "console", "web", "--root", nodes[0].root]
    with subprocess.Popen(command, cwd=REPO, stdin=subprocess.PIPE, stdout=terminal) as console:
        os.close(terminal)
        console.stdin.write(b"a\x1b]52;c;ZWNobw==\x07b-end")  # the guest repeats it
        console.stdin.flush()
        output = b""
        while not output.endswith(b"-end"):
            output += os.read(primary, 4096)
        console.stdin.write(b"\x1d")
    os.close(primary)
    assert output.endswith(b"ab-end")
