"""Commands say where the bridge of a network has no card."""

import pytest

DEVICES = {
    "items": [{"node": "h1", "name": "br0", "kind": "bridge", "has_link": True, "ports": ["bond0"]}],
    "without_card": [
        {"network": "public", "bridge": "vmbr0", "node": "h1"},
        {"network": "public", "bridge": "vmbr0", "node": "h2"},
    ],
    "unknown": ["h3"],
}


@pytest.fixture(autouse=True)
def _answers(agent):
    agent.on("GET", "/v1/network-devices", (200, DEVICES))
    agent.on("POST", "/v1/networks", (201, {"network": "n1", "kind": "bridge"}))
    agent.on("GET", "/v1/networks/public", (200, {"name": "public", "kind": "bridge"}))


@pytest.mark.parametrize("line", ["net create public --bridge vmbr0", "net show public", "node network"])
def test_warning_names_the_nodes_and_the_bridges_with_a_card(run_cli, line):
    result = run_cli(line)
    assert result.code == 0
    for text in ("bridge vmbr0 has no network card on h1, h2", "has one: br0", "unknown: h3"):
        assert text in result.stderr


def test_other_network_gets_no_warning(run_cli):
    assert "Warning" not in run_cli("net create lan --bridge br0").stderr


def test_node_of_an_older_release_creates_the_network_without_a_warning(run_cli, agent):
    agent.on("GET", "/v1/network-devices", (404, {"code": "route-missing"}))
    result = run_cli("net create public --bridge vmbr0")
    assert (result.code, result.stderr) == (0, "")
