"""Other features and the daemon use these functions to read the centers, and to follow a node that is lost or
returns."""

from __future__ import annotations

import ipaddress
import re
from typing import Final
from urllib.parse import urlsplit

from girginosvm.core.parsing.stable_text import ip_text
from girginosvm.features.cluster.membership.records import find_member_by_name
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx

_LABEL: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


class DesiredCenter(Record, frozen=True):
    """The desired center of a node, and what the node last reported about it."""

    bind: str  # IP:port; empty if the node is not a center
    public_url: str
    reported_bind: str
    reported_problem: str

    @property
    def host(self) -> str:
        """The host in the public URL; empty if the URL is invalid."""
        return host_of(self.public_url)


def host_of(url: str) -> str:
    """Return the host of a URL.

    The result is empty unless it is an IP address or a DNS name (RFC 1123 2.1) and the port is valid.
    """
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        return ""
    if port == 0 or not host:
        return ""
    try:
        return ip_text(ipaddress.ip_address(host))
    except ValueError:
        labels = host.removesuffix(".").split(".")
        is_valid = len(host) <= 253 and all(_LABEL.fullmatch(label) for label in labels) and not labels[-1].isdigit()
        return host if is_valid else ""


def get_center(reader: Reader, node: str) -> DesiredCenter:
    """Return the center of a node; all fields are empty if it has none."""
    center = reader.load_one(
        DesiredCenter,
        "SELECT ifnull(c.bind, '') AS bind, ifnull(c.public_url, '') AS public_url, "
        "ifnull(f.bind, '') AS reported_bind, ifnull(f.problem, '') AS reported_problem FROM (SELECT ? AS node) n "
        "LEFT JOIN center c ON c.node = n.node LEFT JOIN center_found f ON f.node = n.node",
        (node,),
    )
    assert center is not None
    return center


def get_center_of(reader: Reader, name: str) -> DesiredCenter:
    """Return the center of the member with this name."""
    member = find_member_by_name(reader, name)
    return get_center(reader, member.id if member else "")


class CenterRow(Record, frozen=True):
    """A node that should be a center."""

    node: str
    bind: str
    public_url: str


def list_centers(reader: Reader) -> tuple[CenterRow, ...]:
    """Return every node that should be a center, in the order of their IDs.

    Lost nodes are included, for the case that their hosts return.
    """
    return tuple(reader.load(CenterRow, "SELECT * FROM center ORDER BY node"))


def close_center(tx: Tx, node: str) -> bool:
    """Delete the report of a lost node. Returns whether it should be a center; it is one again if its host returns."""
    tx.execute("DELETE FROM center_found WHERE node = ?", (node,))
    return tx.one("SELECT 1 FROM center WHERE node = ?", (node,)) is not None


def move_settings_to(tx: Tx, former_id: str, node: str) -> None:
    """Move the center of a host to its new node id."""
    tx.execute("UPDATE center SET node = ? WHERE node = ?", (node, former_id))
