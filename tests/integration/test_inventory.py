"""The inventory of two nodes with replicated, deleted and dual-stack VMs, as clients get it."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import json
import subprocess

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.daemon.api.streamed_queries import fetch_as_gzip
from girginosvm.features.administration.dcim import inventory_queries
from girginosvm.features.administration.dcim.inventory_responses import Inventory
from girginosvm.http.pages.static import SECURITY_HEADERS
from girginosvm.state.reader import ReaderPool
from tests.support.node_processes import UnixConnection
from tests.support.vm_pair import request_until_accepted, run_pair, run_vm, wait_for_end

PATH = "/v1/admin/inventory"
NETWORK = {"name": "office", "bridge": "br0", "cidr": "192.0.2.0/24", "gateway": "192.0.2.1"}
NETWORK6 = {"cidr6": "2001:db8::/64", "gateway6": "2001:db8::1"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with run_pair(tmp_path_factory.mktemp("inventory")) as pair:
        first = pair["n1"]
        first.call_ok("POST", "/v1/networks", NETWORK | NETWORK6)
        web, _, _, gone = (run_vm(pair, name=name, network="office") for name in ("web", "db", "mail", "gone"))
        for answer in (
            request_until_accepted(first, f"/v1/vms/{web}/replicas", target="n2"),
            first.call("DELETE", f"/v1/vms/{gone}", {"force": True}),
        ):
            assert wait_for_end(first, answer)["state"] == "done"
        yield first


def get(node, headers):
    connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
    try:
        connection.request("GET", PATH, headers=headers)
        response = connection.getresponse()
        return response.headers, response.read()
    finally:
        connection.close()


def test_inventory_has_what_the_lists_have(node):
    inventory = msgspec.convert(node.call("GET", PATH), Inventory)
    assert [(each.name, each.release) for each in inventory.members] == [("n1", __version__), ("n2", __version__)]
    assert [(each.name, each.vms) for each in inventory.nodes] == [("n1", 3), ("n2", 0)]
    assert msgspec.to_builtins(inventory.vms) == node.call("GET", "/v1/vms")["items"]
    assert {disk.vm: (disk.node, disk.replicas) for disk in inventory.disks} == {
        "web": ("n1", ["n2"]),
        "db": ("n1", []),
        "mail": ("n1", []),
    }
    assert [disk.vm for disk in inventory.retained_disks] == ["gone"]
    leases = {(each["address"], each["mac"], each["vm"]) for each in node.call("GET", "/v1/leases")["items"]}
    assert {(each.address, each.mac, each.vm) for each in inventory.addresses} == leases
    assert len(inventory.addresses) == 6
    assert "office" in [each.name for each in inventory.networks]
    assert [each.name for each in inventory.pools] == ["default"]


@pytest.mark.parametrize("path", [PATH, "/metrics"])
def test_response_in_pieces_has_the_security_headers_and_no_body_for_head(node, path):
    with contextlib.closing(UnixConnection(node.root / "run/girginosvm/agent.sock")) as connection:
        for method in ("HEAD", "GET"):  # a body after HEAD would be taken for the next response
            connection.request(method, path)
            response = connection.getresponse()
            assert (response.status, bool(response.read())) == (200, method == "GET")
            assert {name: response.headers[name] for name in SECURITY_HEADERS} == SECURITY_HEADERS


def test_size_of_the_pages_and_a_change_between_them_do_not_show(node, monkeypatch):
    readers = ReaderPool(node.root / "var/lib/girginosvm/db/state.db")

    def fetch(reader):
        whole = fetch_as_gzip(inventory_queries.ShowInventory(), reader)
        node.call_ok("POST", "/v1/networks", {"name": "late", "bridge": "br1"})
        monkeypatch.setattr(inventory_queries, "PAGE_ROWS", 1)
        return whole, fetch_as_gzip(inventory_queries.ShowInventory(), reader)

    try:
        whole, paged = asyncio.run(readers.read(fetch, deadline_s=90))
    finally:
        readers.close()
    assert json.loads(gzip.decompress(paged)) == json.loads(gzip.decompress(whole))


@pytest.mark.parametrize(
    ("accepted", "encoding"),
    [("identity", None), ("br, GZIP", "gzip"), ("gzip;q=0.5", "gzip"), ("gzip;q=0", None), ("x-gzip2", None)],
)
def test_answer_is_compressed_only_for_clients_that_accept_it(node, accepted, encoding):
    headers, body = get(node, {"Accept-Encoding": accepted})
    inventory = json.loads(gzip.decompress(body) if encoding else body)
    assert (headers["Content-Encoding"], headers["Content-Type"]) == (encoding, "application/json; charset=utf-8")
    assert inventory["applied_index"] == int(headers["X-Applied-Index"])


def test_fields_choose_parts_and_an_unknown_one_is_refused(node):
    assert list(node.call("GET", f"{PATH}?fields=Nodes,+vms,nodes&fresh=1")) == ["nodes", "vms"]
    status, answer = node.request("GET", f"{PATH}?fields=guests")
    assert (status, answer["code"]) == (422, "fields-unknown")
    assert "retained_disks" in answer["detail"]


def test_viewer_gets_it_with_curl_and_a_stranger_does_not(node):
    token = node.call("POST", "/v1/tokens", {"name": "billing", "role": "viewer"})["token"]
    address = next(each["api"] for each in node.call("GET", "/v1/membership")["members"] if each["name"] == "n1")

    def curl(token):
        options = ("-sSk", "--noproxy", "*", "-H", f"Authorization: Bearer {token}")
        return json.loads(subprocess.check_output(["curl", *options, f"https://{address}{PATH}"]))

    assert [vm["name"] for vm in curl(token)["vms"]] == ["web", "db", "mail"]
    assert curl(token[:-4])["status"] == 401
