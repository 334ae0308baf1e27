"""The parts of the Ansible collection that need no Ansible: its client, and its spelling of firewall rules."""

from __future__ import annotations

import http.client
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from girginosvm.features.network.firewall.rules import FirewallRule, normalize
from integrations.ansible.plugins.module_utils.api import Api, Problem
from integrations.ansible.plugins.module_utils.rules import normalize_rules, without_empty_fields
from tests.support.automation_node import AutomationNode, run_automation_node

PORTS = ["22", "022", "23", "20-25", "25:30", "31 – 40", "80-80", "65535"]
SOURCES = ["ANY", "network", "group:a-b", "0.0.0.0/0", "192.0.2.1/32", "192.0.2.1 - 192.0.2.9", "2001:DB8:0::/64"]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AutomationNode]:
    with run_automation_node(tmp_path_factory.mktemp("node")) as running:
        yield running


@given(st.lists(st.sampled_from(PORTS), min_size=1), st.lists(st.sampled_from(SOURCES), min_size=1))
def test_rules_are_spelled_as_the_cluster_stores_them(ports: list[str], sources: list[str]) -> None:
    [stored] = normalize([FirewallRule(protocol="tcp", ports=",".join(ports), source=",".join(sources))])
    [ours] = normalize_rules([{"protocol": "TCP", "ports": ports, "source": sources}])
    assert ours == without_empty_fields(msgspec.to_builtins(stored))
    assert normalize([FirewallRule(**ours)]) == (stored,)


@pytest.mark.parametrize(
    "rule",
    [
        {},
        {"port": 22},
        {"ports": 0},
        {"destination": "any"},
        *({"source": value} for value in (None, "", " , ", [], [None], "192.0.2.1/24", "192.0.2.1-::1")),
    ],
)
def test_rule_that_could_match_more_than_intended_is_refused(rule: dict[str, Any]) -> None:
    with pytest.raises(Problem, match="rule 2: "):
        normalize_rules([{"protocol": "icmp"}, rule])


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_token_and_ca_from_windows_files_work(node: AutomationNode, tmp_path: Path, encoding: str) -> None:
    (tmp_path / "ca").write_text("# Küme\n" + Path(node.ca).read_text(), encoding=encoding, newline="\r\n")
    api = Api(f"{node.url}/", f"\ufeff{node.token}\r\n", str(tmp_path / "ca"))
    assert [each["name"] for each in api.items("/v1/nodes")] == ["host-1"]


def test_wrong_connection_is_named_without_the_token(node: AutomationNode, tmp_path: Path) -> None:
    (tmp_path / "empty").touch()
    for code, arguments in {
        "url-invalid": (None, node.token, node.ca),
        "url-not-encrypted": (node.url.replace("https", "http"), node.token, node.ca),
        "token-invalid": (node.url, f"{node.token}\nmore", node.ca),
        "ca-unreadable": (node.url, node.token, str(tmp_path / "empty")),
        "certificate-untrusted": (node.url, node.token, None),
    }.items():
        with pytest.raises(Problem, match=code) as raised:
            Api(*arguments).get("/v1/vms")
        assert node.token not in str(raised.value)


def test_ca_file_may_be_in_der(node: AutomationNode, tmp_path: Path) -> None:
    (tmp_path / "ca.cer").write_bytes(ssl.PEM_cert_to_DER_cert(Path(node.ca).read_text()))
    assert "items" in Api(node.url, node.token, str(tmp_path / "ca.cer")).get("/v1/vms")


def test_refusal_names_each_wrong_field(node: AutomationNode) -> None:
    with pytest.raises(Problem, match=r"vcpu.*memory_mb"):
        Api(node.url, node.token, node.ca).change(
            "POST", "/v1/vms", {"name": "a", "image": "a", "vcpu": 0, "memory_mb": 1}, ""
        )


def test_change_whose_answer_is_lost_is_made_once(node: AutomationNode, monkeypatch: pytest.MonkeyPatch) -> None:
    def lose_answer(connection: http.client.HTTPSConnection) -> None:
        monkeypatch.undo()
        assert connection.getresponse().status == 202
        raise ConnectionResetError

    monkeypatch.setattr(http.client.HTTPSConnection, "getresponse", lose_answer)
    answer = Api(node.url, node.token, node.ca).change("POST", "/v1/vms", {"name": "once", "image": "debian-12"}, "")
    assert answer["vm"] == node.vm("once")["id"]
