"""These commands make a node a center, and an ordinary node again.

A center has no data of its own, so a cluster can have several.
"""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, NotFound, SafetyCheckFailed, field_error
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.parsing.host_port import is_host_port
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import service as auth
from girginosvm.features.access.center import service
from girginosvm.features.access.passkey.origins import count_unusable
from girginosvm.features.cluster.membership.records import find_member
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

NodeRef = Annotated[str, field("Node. Default: the connected node.", resource="member", max_length=63)]
Bind = Annotated[
    str,
    field(
        "IP address and port on which the node listens.",
        pattern=r"^(\d{1,3}(\.\d{1,3}){3}|\[[0-9a-f:]+\]):\d{1,5}$",
        pattern_help="an IP address and port such as 0.0.0.0:1997",
        max_length=64,
    ),
]
Url = Annotated[
    str,
    field(
        "URL under which users reach the panel.",
        pattern=r"^https://[A-Za-z0-9.\[\]:-]{1,250}/?$",
        pattern_help="an https URL without a path, such as https://center.example.net:1997",
        max_length=260,
    ),
]


class _Promotion(Record, frozen=True, kw_only=True):
    created_index: int
    at_ms: int


@action(
    "POST /v1/center/promote",
    cli="center promote",
    permission="center.promote",
    summary="Serve the cluster's panel and API on port 1997 from a node",
    audit="make node {node} a center",
    response=dict[str, str],
    levels=(1, 2),
    positionals=("node",),
    examples=("girginosvm cluster center promote --bind 0.0.0.0:1997 --public-url https://center.example.net:1997",),
)
class PromoteCenter(Command, frozen=True, kw_only=True):
    """Such a node is called a center; a cluster can have several. With --admin-password, this also creates the
    administrator, or sets the password of an existing one."""

    node: NodeRef = ""
    bind: Bind = "0.0.0.0:1997"
    public_url: Url
    admin_email: Annotated[str, field("Administrator's e-mail address.", max_length=254)] = "admin@local"
    admin_password: Annotated[
        str,
        field(
            "Administrator's password, 12 characters or more.",
            max_length=256,
            secret="hash",
            flag="admin-password",
            file="password",
        ),
    ] = ""

    def validate(self) -> None:
        """Check the public URL and the credentials. An invalid URL would also block the renewal of the certificate."""
        if not service.host_of(self.public_url):
            detail = phrase(
                "{public_url} is not a URL that a browser can open (example: https://HOST:PORT)",
                public_url=repr(self.public_url),
            )
            raise Invalid("body-invalid", detail, errors=(field_error("/public_url", detail),))
        if self.admin_password:
            auth.check_credentials(self.admin_email, self.admin_password, field_prefix="admin_")

    def apply(self, tx: Tx) -> dict[str, str]:
        name = _select_name(tx, self.node)
        if not is_host_port(self.bind):
            raise Invalid(
                "body-invalid",
                phrase("{bind} is not an IP address with port (example: 0.0.0.0:1997)", bind=repr(self.bind)),
            )
        if self.admin_password:
            auth.set_administrator(tx, self.admin_email, self.admin_password)
        previous = tx.load_one(_Promotion, "SELECT created_index, at_ms FROM center WHERE node = ?", (self.node,))
        tx.execute("DELETE FROM center WHERE node = ?", (self.node,))
        self._forget_report(tx)
        tx.insert(
            "center",
            node=self.node,
            created_index=previous.created_index if previous else tx.index,
            bind=self.bind,
            public_url=self.public_url.rstrip("/"),
            at_ms=previous.at_ms if previous else tx.log_time_ms,
        )
        tx.event(
            "center.promoted",
            "center",
            self.node,
            event_text("center.promoted", name=name, url=self.public_url, bind=self.bind),
        )
        return {"node": name, "bind": self.bind, "public_url": self.public_url, **_unusable_passkeys(tx)}

    @since(version=2)
    def _forget_report(self, tx: Tx) -> None:
        """Make the node report its center again, also if nothing has changed."""
        tx.execute("DELETE FROM center_found WHERE node = ?", (self.node,))


@action(
    "POST /v1/center/demote",
    cli="center demote",
    permission="center.demote",
    summary="Stop serving the cluster's panel and API on port 1997 from a node",
    audit="make node {node} an ordinary node again",
    response=dict[str, str],
    destructive=True,
    preview_path="/v1/centers",
    positionals=("node",),
    examples=("girginosvm cluster center demote --confirm",),
)
class DemoteCenter(Command, frozen=True, kw_only=True):
    """Users of this address lose their connection. No data is lost, since every node has all data of the cluster."""

    node: NodeRef = ""
    confirm: Annotated[bool, field("Confirm that the address is closed.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        name = _select_name(tx, self.node)
        if tx.one("SELECT 1 FROM center WHERE node = ?", (self.node,)) is None:
            raise NotFound("center-missing", phrase("node {name} is not a center", name=name))
        if not self.confirm:
            raise SafetyCheckFailed(
                "confirm-missing",
                phrase("node {name} is still a center: closing its address needs confirmation", name=name),
                hint="--confirm",
            )
        tx.execute("DELETE FROM center WHERE node = ?", (self.node,))
        tx.event("center.demoted", "center", self.node, event_text("center.demoted", name=name))
        return {"node": name, **_unusable_passkeys(tx)}


@action(
    "POST /v1/center/report",
    permission="center.report",
    summary="Report whether a node serves as a center",
    audit="report the center of node {node}",
    response=dict[str, str],
)
class ReportCenter(Command, frozen=True, kw_only=True):
    """Each node reports this for itself."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    bind: Annotated[str, field("Address on which it listens; empty if it does not.", max_length=64)] = ""
    problem: Annotated[str, field("Why it cannot listen.", max_length=500)] = ""
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "center", self.sequence)
        tx.execute("DELETE FROM center_found WHERE node = ?", (self.node,))
        if self.bind or self.problem:
            tx.insert("center_found", node=self.node, bind=self.bind, problem=self.problem, at_ms=tx.log_time_ms)
        return {"node": self.node}


def _unusable_passkeys(tx: Tx) -> dict[str, str]:
    count = count_unusable(tx, "panel")
    return {"unusable_passkeys": str(count)} if count else {}


def _select_name(tx: Tx, node: str) -> str:
    row = find_member(tx, node)
    if row is None:
        raise NotFound(
            "member-missing",
            phrase(
                "node {node} is not a member of the cluster yet: it has no address that other nodes can reach",
                node=node,
            ),
        )
    return row.name
