"""The program, the firewalld service, the installer's message and the documentation name the same ports."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from pathlib import Path

from girginosvm.core.host.network_types import VXLAN_PORT
from girginosvm.core.host.probes import PROBE_PORT
from girginosvm.core.settings import Settings
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.replication.replica.service import PORTS as REPLICATION_PORTS
from girginosvm.hypervisor.encryption.interface import PORTS as TUNNEL_PORTS
from girginosvm.hypervisor.migration.channel import PORTS as MIGRATION_PORTS

ROOT = Path(__file__).parents[2]
DEFAULTS = Settings()
CENTER_PORT = int(PromoteCenter(public_url="https://center.example.net").bind.rpartition(":")[2])
TCP_PORTS = {DEFAULTS.acme_port, DEFAULTS.raft_port, DEFAULTS.port, CENTER_PORT, DEFAULTS.portal_port}
PORTS = {"tcp": {*TCP_PORTS, *REPLICATION_PORTS, *MIGRATION_PORTS, PROBE_PORT}, "udp": {DEFAULTS.raft_port, VXLAN_PORT}}
# In firewalld, the node itself opens the ports for encryption.
ALL_PORTS = PORTS | {"udp": {*PORTS["udp"], *TUNNEL_PORTS.values()}}


def numbers(*texts: str) -> set[int]:
    """The ports in texts such as ``80, 1995 to 1997`` and ``7789-7988``."""
    ranges = re.findall(r"(\d+)(?:(?: to |-)(\d+))?", ",".join(texts))
    return {port for first, last in ranges for port in range(int(first), int(last or first) + 1)}


def port_table(page: str) -> list[tuple[str, str]]:
    """The first two columns of the table of ports in a page."""
    table = (ROOT / "docs" / page).read_text().partition("\n| port |")[2].partition("\n\n")[0]
    return re.findall(r"^\| (\d.*?) \| (.*?) \|", table, re.MULTILINE)


def test_firewalld_service_opens_all_ports() -> None:
    service = ET.parse(ROOT / "packaging/rpm/girginosvm.firewalld.xml")
    opened = {name: service.findall(f"port[@protocol='{name}']") for name in PORTS}
    assert {name: numbers(*(port.attrib["port"] for port in ports)) for name, ports in opened.items()} == PORTS


def test_installer_names_all_ports() -> None:
    script = (ROOT / "packaging/install.sh").read_text()
    ((tcp, udp),) = re.findall(r'"TCP ports (.*) and UDP ports (.*)"', script)
    assert {"tcp": numbers(tcp), "udp": numbers(udp)} == PORTS
    (tunnels,) = re.findall(r"for encryption UDP ports ([\d, ]+)", script)
    assert numbers(udp, tunnels) == ALL_PORTS["udp"]


def test_installation_page_lists_all_ports() -> None:
    rows = port_table("start/install.md")
    assert {name: numbers(*(ports for ports, kinds in rows if name.upper() in kinds)) for name in PORTS} == ALL_PORTS


def test_architecture_page_lists_all_ports() -> None:
    rows = port_table("development/architecture.md")
    assert numbers(*(ports for ports, _ in rows)) == PORTS["tcp"] | PORTS["udp"]
    assert numbers(*(ports for ports, use in rows if "UDP" in use)) == PORTS["udp"]


def test_nothing_listens_on_the_port_of_probes() -> None:
    assert PROBE_PORT not in {*TCP_PORTS, *REPLICATION_PORTS, *MIGRATION_PORTS}
