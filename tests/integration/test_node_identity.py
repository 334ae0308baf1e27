"""The ports between nodes admit only members, and a member speaks only for itself.

The certificate of the other CA names the right cluster and member, so that only its signature is wrong.
"""

from __future__ import annotations

import socket
import sqlite3
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.ids import member_uri
from girginosvm.features.vm.vm.on_host import serial_log
from girginosvm.raft.messages import ForwardedBatch
from tests.support.certificates import Authority
from tests.support.feature_engine import FACTS
from tests.support.malicious_member import MaliciousMember, encode_command
from tests.support.node_cluster import join, membership, run_nodes, wait_for_voters
from tests.support.node_processes import REQUEST_TIMEOUT_S, Node
from tests.support.portal import unverified_tls
from tests.support.vm_pair import Pair, host_of, migrate, run_pair, run_vm

BOOT_ID = 4711


@pytest.fixture(scope="module")
def other_ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("other-ca"))


@pytest.fixture(scope="module")
def leader_and_absent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    """The only voter n1, and the member n2. That one is stopped, so that the tests can connect in its place."""
    with run_nodes(tmp_path_factory.mktemp("raft")) as start:
        leader, absent = (start(name, GIRGINOSVM_BIND="127.0.0.1").ready() for name in ("n1", "n2"))
        join(absent, leader, "n2")
        wait_for_voters(leader, 2)
        leader.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 2)
        leader.call("POST", "/v1/membership/drain", {"node": "n2"})
        wait_for_voters(leader, 1)
        absent.stop()
        yield leader, absent


@pytest.fixture
def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Pair]:
    monkeypatch.setenv("GIRGINOSVM_BIND", "127.0.0.1")
    with run_pair(tmp_path) as nodes:
        yield nodes


def member(node: Node, name: str) -> Any:
    return next(each for each in membership(node)["members"] if each["name"] == name)


def raft_port(node: Node, name: str) -> int:
    return int(member(node, name)["address"].rpartition(":")[2])


def certificate_of(node: Node) -> Path:
    return node.root / "var/lib/girginosvm/pki/server.pem"


def imitate_certificate(authority: Authority, node: Node, name: str) -> Path:
    """Return a certificate of this CA for the member ``name`` of the node's cluster."""
    uri = member_uri(membership(node)["cluster"], "")
    return authority.credentials(member(node, name)["id"], uri=uri).certificate_and_key


def is_answered(port: int, certificate: Path | None, request: bytes = b"") -> bool:
    """Whether a TLS client on loopback gets any data before the connection is closed. Silence raises TimeoutError."""
    context = unverified_tls()
    if certificate:
        context.load_cert_chain(certificate)
    with socket.create_connection(("127.0.0.1", port), timeout=REQUEST_TIMEOUT_S) as plain:
        try:
            with context.wrap_socket(plain) as connection:
                connection.sendall(request)
                return bool(connection.recv(1))
        except ssl.SSLError, ConnectionError:
            return False


def test_raft_port_answers_only_a_certificate_of_the_cluster(
    other_ca: Authority, leader_and_absent: tuple[Node, Node]
) -> None:
    """A leader sends its log to whomever it takes for a member, without being asked."""
    leader, absent = leader_and_absent
    port = raft_port(leader, "n1")
    strangers = {"no certificate": None, "another CA": imitate_certificate(other_ca, leader, "n2")}
    assert [name for name, certificate in strangers.items() if is_answered(port, certificate)] == []
    assert is_answered(port, certificate_of(absent))


def test_report_of_a_member_about_another_node_changes_nothing(leader_and_absent: tuple[Node, Node]) -> None:
    leader, absent = leader_and_absent
    facts = replace(FACTS, hostname="claimed")
    reports = tuple(
        encode_command("ReportNode", {"node": member(leader, name)["id"], "name": name, "facts": facts})
        for name in ("n1", "n2")
    )
    hostname, term = leader.call("GET", "/v1/nodes/n1")["hostname"], membership(leader)["term"]
    with MaliciousMember(absent.root, raft_port(leader, "n1")) as connection:
        assert connection.receive() is not None
        connection.send(term, ForwardedBatch(term, BOOT_ID, BOOT_ID << 32 | 1, reports))
        leader.wait_for("/v1/nodes/n2", lambda node: node["hostname"] == "claimed")  # its own report, the later one
    assert leader.call("GET", "/v1/nodes/n1")["hostname"] == hostname
    (refusal,) = leader.call("GET", "/v1/events?filter=kind=command.refused")["items"]
    assert f"spoke for node {member(leader, 'n1')['id']}" in refusal["text"]


def migration_port(node: Node) -> int:
    """Return the port on which the target of the only migration listens, or 0. No answer of the API has it."""
    with closing(sqlite3.connect(f"file:{node.root}/var/lib/girginosvm/db/state.db?mode=ro", uri=True)) as database:
        return int(database.execute("SELECT coalesce(max(port), 0) FROM vm_migration").fetchone()[0])


def test_target_of_a_migration_takes_data_only_from_the_source(other_ca: Authority, pair: Pair) -> None:
    """Disks, memory and the serial console log share the port and its check. The log shows whose data has arrived."""
    source, target = pair.values()
    vm = run_vm(pair)
    host_of(source).delay("migrations.prepare_source", 600_000)
    migrate(source, vm)
    target.wait_until(lambda: migration_port(target), "the target to listen")

    def is_stored(certificate: Path | None, text: str) -> bool:
        is_answered(migration_port(target), certificate, b"log\n" + len(text).to_bytes(4) + text.encode() + bytes(4))
        logs = target.root.rglob(serial_log.moved_path(Path(f"{vm}.log")).name)
        return any(text in log.read_text() for log in logs)

    strangers = {
        "no certificate": None,
        "another CA": imitate_certificate(other_ca, source, "n1"),
        "another member": certificate_of(target),
    }
    assert [name for name, certificate in strangers.items() if is_stored(certificate, name)] == []
    assert is_stored(certificate_of(source), "the source")
