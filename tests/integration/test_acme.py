"""Centers that order their certificate, and that of the tenant portal, from an ACME server, with real processes."""

from __future__ import annotations

import hashlib
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.integration.test_center import promote_center
from tests.integration.test_center_certificate import curl, run_cli, start_center
from tests.support.node_cluster import StartNode, join, membership
from tests.support.node_processes import Node
from tests.support.pebble import Pebble
from tests.support.portal import PortalNode
from tests.support.ports import free_port
from tests.support.public_ca import PublicCa

NAME = "center.example.net"
# The steps between which the node that orders a certificate may stop.
ACME_FAILPOINTS = ("agent/acme.challenges:before", "agent/acme.finalize:before", "agent/acme.store:before")


@pytest.fixture
def pebble(tmp_path: Path) -> Iterator[Pebble]:
    with Pebble(tmp_path / "pebble", PEBBLE_AUTHZREUSE="0") as pebble:
        yield pebble


def start(start_node: StartNode, pebble: Pebble, name: str = "n1", **settings: str) -> Node:
    return start_node(
        name, SSL_CERT_FILE=str(pebble.api_ca), GIRGINOSVM_ACME_PORT=str(pebble.http_port), **settings
    ).ready()


def order(node: Node, pebble: Pebble, *options: str) -> str:
    """Order a certificate on the command line. Returns its output, after exit code and newline."""
    result = run_cli(node, "center", "certificate", "acme", "--directory", pebble.url, *options)
    return f"{result.returncode}\n{result.stdout}{result.stderr}"


def order_ok(node: Node, pebble: Pebble) -> None:
    done = order(node, pebble, "--agree-tos")
    assert done.startswith("0\n"), done


def write_root(pebble: Pebble, directory: Path) -> Path:
    """Write the root certificate of the CA to a file, and return its path."""
    root = directory / "acme-root.pem"
    root.write_text(pebble.root())
    return root


def trusts(node: Node, port: int, root: Path, address: str = "127.0.0.1") -> bool:
    resolve = f"{NAME}:{port}:{address}"
    return "sign-in-needed" in curl(f"https://{NAME}:{port}/v1/vms", root, "--resolve", resolve)


def served_certificate(port: int) -> tuple[str, bytes]:
    """Return fingerprint and public key of the certificate that the center shows to browsers."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with (
        socket.create_connection(("127.0.0.1", port), 5) as plain,
        context.wrap_socket(plain, server_hostname=NAME) as encrypted,
    ):
        certificate = encrypted.getpeercert(binary_form=True)
    assert certificate is not None
    key = x509.load_der_x509_certificate(certificate).public_key()
    return hashlib.sha256(certificate).hexdigest(), key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def test_center_gets_certificate_by_acme(start_node: StartNode, pebble: Pebble, tmp_path: Path) -> None:
    node = start(start_node, pebble)
    assert "center-name-missing" in order(node, pebble)
    port = start_center(node, NAME)
    refused = order(node, pebble)
    assert refused.startswith("10\n"), refused
    assert "terms of service" in refused
    done = order(node, pebble, "--email", "ops@example.net", "--agree-tos")
    assert done.startswith("0\n"), done

    root = write_root(pebble, tmp_path)
    node.wait_until(lambda: trusts(node, port, root), "the certificate")
    shown = node.call("GET", "/v1/center/certificate")
    assert (shown["source"], shown["names"], shown["problem"]) == ("acme", [NAME], "")
    # Port and challenges are only there during the order.
    node.wait_until(lambda: "Failed to connect" in curl(f"http://127.0.0.1:{pebble.http_port}/", root), "the port")


def test_any_center_answers_the_ca(start_node: StartNode, pebble: Pebble, tmp_path: Path) -> None:
    """The DNS name leads to a center that does not lead the cluster."""
    nodes = {name: start(start_node, pebble, name) for name in ("n1", "n2")}
    join(nodes["n2"], nodes["n1"], "n2")
    ports = {}
    for name, address in (("n1", "127.0.0.1"), ("n2", "127.0.0.2")):
        ports[name] = free_port()
        body = {"node": name, "bind": f"{address}:{ports[name]}", "public_url": f"https://{NAME}:{ports[name]}"}
        promote_center(nodes[name], body)
    pebble.set_address(NAME, "127.0.0.2")
    assert membership(nodes["n1"])["leader"] == "n1"
    order_ok(nodes["n1"], pebble)
    shown = nodes["n2"].wait_for("/v1/center/certificate", lambda reply: reply["source"] == "acme")
    assert (shown["names"], shown["problem"]) == ([NAME], "")
    root = write_root(pebble, tmp_path)
    nodes["n1"].wait_until(lambda: trusts(nodes["n1"], ports["n1"], root), "the certificate on n1")
    nodes["n2"].wait_until(lambda: trusts(nodes["n2"], ports["n2"], root, "127.0.0.2"), "the certificate on n2")


def test_failed_order_says_why_and_keeps_the_certificate(start_node: StartNode, pebble: Pebble, tmp_path: Path) -> None:
    node = start(start_node, pebble)
    port = start_center(node, NAME)
    root, chain, key = PublicCa().write_files(tmp_path, NAME)
    node.call("POST", "/v1/center/certificate", {"cert": chain.read_text(), "key": key.read_text()})
    with socket.create_server(("127.0.0.1", pebble.http_port)):
        failed = order(node, pebble, "--agree-tos")
    assert failed.startswith("9\n"), failed
    assert f"cannot listen on port {pebble.http_port}: Address already in use" in failed
    shown = node.call("GET", "/v1/center/certificate")
    assert (shown["source"], shown["problem_code"]) == ("file", "acme-challenge")
    assert shown["next_order"] > node.call("GET", "/v1/events?sort=-index&limit=1")["items"][0]["at"]
    assert trusts(node, port, root)
    (warning,) = [check for check in node.call("GET", "/v1/doctor")["checks"] if check["name"] == "center certificate"]
    assert "Address already in use" in warning["says"]
    # The administrator has removed the cause, and does not wait.
    done = run_cli(node, "center", "certificate", "acme")
    assert done.returncode == 0, done.stderr
    assert node.call("GET", "/v1/center/certificate")["source"] == "acme"


def test_certificate_is_renewed_after_two_thirds_of_its_validity(start_node: StartNode, tmp_path: Path) -> None:
    with Pebble(tmp_path / "pebble", config={"certificateValidityPeriod": 9}) as pebble:
        node = start(start_node, pebble)
        start_center(node, NAME)
        order_ok(node, pebble)
        first = node.call("GET", "/v1/center/certificate")
        second = node.wait_for("/v1/center/certificate", lambda reply: reply["fingerprint"] != first["fingerprint"])
        assert second["valid_from"] >= first["next_order"][:19]
        assert second["valid_from"] < first["valid_until"]


@pytest.mark.parametrize("point", ACME_FAILPOINTS)
def test_crash_during_order_keeps_the_old_certificate(
    start_node: StartNode, pebble: Pebble, tmp_path: Path, point: str
) -> None:
    node = start(start_node, pebble)
    port = start_center(node, NAME)
    root, chain, key = PublicCa().write_files(tmp_path, NAME)
    node.call("POST", "/v1/center/certificate", {"cert": chain.read_text(), "key": key.read_text()})
    (node.root / "fuse").write_text(point)
    body = {"directory": pebble.url, "agree_tos": True}
    node.call("POST", "/v1/center/certificate/acme", body)
    node.wait_until(lambda: node.killed, f"a kill at {point}")
    shown = node.wait_for("/v1/center/certificate", lambda reply: reply["problem_code"] == "acme-interrupted")
    assert shown["source"] == "file"
    node.wait_until(lambda: trusts(node, port, root), "the old certificate")
    order_ok(node, pebble)


def test_new_key_is_ordered_after_a_node_was_removed(start_node: StartNode, pebble: Pebble) -> None:
    first, second = (start(start_node, pebble, name) for name in ("n1", "n2"))
    join(second, first, "n2")
    port = start_center(first, NAME)
    order_ok(first, pebble)
    before = first.call("GET", "/v1/center/certificate")["fingerprint"]
    first.wait_until(lambda: served_certificate(port)[0] == before, "the first certificate")
    key_before = served_certificate(port)[1]
    (removed,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n2"]
    first.call("DELETE", f"/v1/membership/members/{removed}", {})
    after = first.wait_for("/v1/center/certificate", lambda reply: reply["fingerprint"] != before)["fingerprint"]
    first.wait_until(lambda: served_certificate(port)[0] == after, "the second certificate")
    assert served_certificate(port)[1] != key_before


def test_portal_gets_and_renews_a_certificate_of_its_own(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """The portal listens at another address than the center, and both order at the same time."""
    name, address = "portal.example.net", "127.0.0.2"
    with ExitStack() as stack:
        pebble = stack.enter_context(
            Pebble(tmp_path / "pebble", config={"certificateValidityPeriod": 24}, PEBBLE_AUTHZREUSE="0")
        )
        pebble.set_address(name, address)
        settings = {"SSL_CERT_FILE": str(pebble.api_ca), "GIRGINOSVM_ACME_PORT": str(pebble.http_port)}
        node = PortalNode(tmp_path_factory.mktemp("node"), GIRGINOSVM_PORTAL_BIND=address, **settings)
        stack.callback(node.remove)
        node.ready().start_portal()
        command = ("portal", "certificate", "acme", "--directory", pebble.url, "--agree-tos")
        assert "portal-name-missing" in run_cli(node, *command).stderr
        node.call("POST", "/v1/portal/enable", {"public_url": f"https://{name}:{node.portal_port}"})
        with socket.create_server((address, pebble.http_port)):
            assert "Address already in use" in run_cli(node, *command).stderr
        (check,) = [each for each in node.call("GET", "/v1/doctor")["checks"] if each["name"] == "portal certificate"]
        assert (check["state"], "Address already in use" in check["says"]) == ("warn", True)

        for holder in ("center", "portal"):
            node.call("POST", f"/v1/{holder}/certificate/acme", {"directory": pebble.url, "agree_tos": True})
        first = node.wait_for("/v1/portal", lambda status: status["certificate"] == "acme")
        assert (first["certificate_names"], first["acme"]["problem"], first["warnings"]) == ([name], "", [])
        assert node.wait_for("/v1/center/certificate", lambda reply: reply["source"] == "acme")["names"] == [NAME]
        node.wait_for("/v1/portal", lambda status: status["valid_until"] > first["valid_until"])
        node.wait_until(
            lambda: _end_of_served_certificate(node, address) > first["valid_until"][:19], "the second certificate"
        )
        url, resolve = f"https://{name}:{node.portal_port}/v1/vms", f"{name}:{node.portal_port}:{address}"
        assert "sign-in-needed" in curl(url, write_root(pebble, tmp_path), "--resolve", resolve)


def _end_of_served_certificate(node: PortalNode, address: str) -> str:
    served = x509.load_pem_x509_certificate(ssl.get_server_certificate((address, node.portal_port)).encode())
    return served.not_valid_after_utc.isoformat()[:19]
