"""These commands enable and disable the tenant portal, and change its name, logo and other settings."""

from __future__ import annotations

import base64
import ipaddress
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.parsing.brand import logo_media_type
from girginosvm.core.parsing.stable_text import ip_text
from girginosvm.core.texts.messages import MESSAGES, Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center.service import host_of
from girginosvm.features.access.portal import service
from girginosvm.features.access.portal.responses import PortalChanged, describe_change
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.tx import Tx

_MAX_LOGO_KIB: Final = 128


@action(
    "POST /v1/portal/enable",
    cli="portal enable",
    permission="portal.change",
    summary="Serve the tenant portal on port 1998 of the centers",
    audit="enable the tenant portal",
    response=PortalChanged,
    levels=(3,),
    examples=("girginosvm portal enable --public-url https://portal.example.net:1998",),
)
class EnablePortal(Command, frozen=True, kw_only=True):
    """In the portal, tenants (the users of customers) manage their own VMs. Repeat the command to change the URL."""

    public_url: Annotated[
        str,
        field(
            "URL under which customers reach the portal.",
            pattern=r"^https://[A-Za-z0-9.\[\]:-]{1,250}/?$",
            pattern_help=MESSAGES["wants.portal-url"],
            max_length=260,
        ),
    ]

    def validate(self) -> None:
        """Check that a certificate can name the host of the URL."""
        if not host_of(self.public_url):
            detail = phrase(
                "{public_url} is not a URL that a browser can open (example: https://HOST:PORT)",
                public_url=repr(self.public_url),
            )
            raise _invalid("public_url", detail)

    def apply(self, tx: Tx) -> PortalChanged:
        url = self.public_url.rstrip("/").lower().removesuffix(":443")  # as browsers write the origin
        _update(tx, {"public_url": url})
        tx.event("portal.enabled", "portal", "", event_text("portal.enabled", url=url))
        return describe_change(tx)


@action(
    "POST /v1/portal/disable",
    cli="portal disable",
    permission="portal.change",
    summary="Stop serving the tenant portal",
    audit="disable the tenant portal",
    response=PortalChanged,
    levels=(3,),
    destructive=True,
    preview_path="/v1/portal",
    examples=("girginosvm portal disable",),
)
class DisablePortal(Command, frozen=True, kw_only=True):
    """Customers lose their connections and consoles. Their VMs keep running, and their users and tokens stay, as do
    the portal's name, logo and certificate."""

    def apply(self, tx: Tx) -> PortalChanged:
        if service.public_url(tx):
            _update(tx, {"public_url": ""})
            tx.event("portal.disabled", "portal", "", event_text("portal.disabled"))
        return describe_change(tx)


@action(
    "PATCH /v1/portal",
    cli="portal set",
    permission="portal.change",
    summary="Change the name, logo, colour and support contact of the tenant portal",
    audit="change the tenant portal",
    response=PortalChanged,
    levels=(3, 4),
    examples=(
        "girginosvm portal set --name 'Example Cloud' --colour '#0f766e' --support help@example.net",
        "girginosvm portal set --logo logo.png",
        "girginosvm portal set --trusted-proxies 192.0.2.10",
    ),
)
class ChangePortal(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change, and an empty value removes a setting. Everybody who opens the portal
    sees its name, logo, colour and support contact.
    """

    name: Annotated[str | None, field("Name that customers see, such as that of your company.")] = None
    colour: Annotated[str | None, field("Colour of buttons and links, such as #0f766e.")] = None
    support: Annotated[str | None, field("E-mail address, URL or phone number at which customers get help.")] = None
    logo: Annotated[
        str | None, field(f"PNG, JPEG or WebP image of at most {_MAX_LOGO_KIB} KiB. In JSON: base64.", file="logo")
    ] = None
    remove_logo: Annotated[bool, field("Show no logo.")] = False
    trusted_proxies: Annotated[
        tuple[str, ...] | None,
        field("Addresses or networks of reverse proxies whose X-Forwarded-For names the client.", separated=True),
    ] = None
    strict_contracts: Annotated[
        bool | None, field("Tenants get only what was sold or offered to them. On in a new cluster.", since=2)
    ] = None

    def validate(self) -> None:
        """Check all values."""
        if not self._changes() and self.strict_contracts is None:
            raise _invalid("name", phrase("nothing to change: give a name, colour, support contact, logo or proxies"))

    def apply(self, tx: Tx) -> PortalChanged:
        changes = self._changes()
        _update(tx, changes)
        names = list(changes)
        if self.strict_contracts is not None:
            tx.execute("DELETE FROM strict_contracts WHERE one = ?", (1,))
            if self.strict_contracts:
                tx.insert("strict_contracts", one=1)
            names.append("strict_contracts")
        tx.event("portal.changed", "portal", "", event_text("portal.changed", fields=", ".join(names)))
        return describe_change(tx)

    def _changes(self) -> dict[str, str]:
        """Return the given settings as they are stored. Raises Invalid."""
        changes = {}
        if self.name is not None:
            changes["name"] = _parse_line("name", self.name, 60)
        if self.colour is not None:
            changes["colour"] = _parse_colour(self.colour)
        if self.support is not None:
            changes["support"] = _parse_line("support", self.support, 200)
        if self.logo is not None or self.remove_logo:
            changes["logo"] = "" if self.remove_logo else _parse_logo(self.logo or "")
        if self.trusted_proxies is not None:
            changes["trusted_proxies"] = _parse_proxies(self.trusted_proxies)
        return changes


@action(
    "POST /v1/portal/report",
    permission="portal.report",
    summary="Report whether a node serves the tenant portal",
    audit="report the tenant portal of node {node}",
    response=dict[str, str],
    levels=(3,),
)
class ReportPortal(Command, frozen=True, kw_only=True):
    """Each center reports this for itself."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    state: Annotated[
        Literal["", "serving", "not-running", "port-taken"], field("Empty if the node has ended the portal.")
    ] = ""
    bind: Annotated[str, field("Address and port of the portal.", max_length=300)] = ""
    fingerprint: Annotated[str, field("SHA-256 fingerprint of its certificate.", max_length=64)] = ""
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "portal", self.sequence)
        tx.execute("DELETE FROM portal_found WHERE node = ?", (self.node,))
        if self.state:
            report = {"state": self.state, "bind": self.bind, "fingerprint": self.fingerprint}
            tx.insert("portal_found", node=self.node, at_ms=tx.log_time_ms, **report)
        return {"node": self.node}


def _update(tx: Tx, changes: dict[str, str]) -> None:
    settings = msgspec.structs.asdict(service.get_settings(tx)) | changes
    tx.execute("DELETE FROM portal WHERE one = ?", (1,))
    tx.insert("portal", one=1, **settings)


def _parse_line(name: str, text: str, max_length: int) -> str:
    line = text.strip()
    # str.isprintable differs between releases of Python, and every node has to come to the same result.
    if len(line) > max_length or any(letter < " " or "\x7f" <= letter <= "\x9f" for letter in line):
        raise _invalid(name, phrase("expected one line of at most {maximum} characters", maximum=max_length))
    return line


def _parse_colour(text: str) -> str:
    digits = text.strip().lower().removeprefix("#")
    if len(digits) not in (0, 3, 6) or digits.strip("0123456789abcdef"):
        raise _invalid("colour", phrase("{colour} is not a colour (example: #0f766e)", colour=repr(text[:40])))
    return digits and "#" + (digits if len(digits) == 6 else "".join(digit * 2 for digit in digits))


def _parse_logo(text: str) -> str:
    """Return the image in base64. It may be given as a data URL."""
    try:
        image = base64.b64decode("".join(text.rpartition("base64,")[2].split()), validate=True)
    except ValueError:
        image = b""
    if text and not logo_media_type(image):
        raise _invalid("logo", phrase("the logo is not a PNG, JPEG or WebP image; convert an SVG file to PNG"))
    if len(image) > _MAX_LOGO_KIB * 1024:
        raise _invalid("logo", phrase("the logo is larger than {maximum} KiB", maximum=_MAX_LOGO_KIB))
    return base64.b64encode(image).decode()


def _parse_proxies(entries: tuple[str, ...]) -> str:
    networks = []
    for entry in filter(None, map(str.strip, entries)):
        try:
            network = ipaddress.ip_network(entry, strict=False)
        except ValueError:
            detail = phrase("{entry} is not an IP address or network (example: 192.0.2.0/24)", entry=repr(entry[:60]))
            raise _invalid("trusted_proxies", detail) from None
        if not network.prefixlen:
            detail = phrase("with {entry}, every client could claim any address; name only your proxies", entry=entry)
            raise _invalid("trusted_proxies", detail)
        networks.append(ip_text(network))
    return " ".join(dict.fromkeys(networks))


def _invalid(name: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(f"/{name}", detail),))
