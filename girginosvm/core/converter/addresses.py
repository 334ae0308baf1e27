"""Parses the address of a source that is read over SSH, such as ``proxmox://root@pve1/100``."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import unquote

import msgspec

from girginosvm.core.converter.source import Platform
from girginosvm.core.errors import Invalid
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# The platform of each scheme, the pattern of its path, and an example.
_SCHEMES: Final[dict[str, tuple[Platform, str, str]]] = {
    "proxmox": ("proxmox", r"/([1-9][0-9]{2,8})/?", "proxmox://HOST/100"),
    "esxi": ("esxi", r"(/.+\.(?i:vmx))", "esxi://HOST/vmfs/volumes/DATASTORE/web/web.vmx"),
    "libvirt": ("libvirt", r"/([^/]+)/?", "libvirt://HOST/NAME"),
    "ssh": ("physical", r"(/dev/[^, ]+(?:, ?/dev/[^, ]+)*)", "ssh://HOST/dev/sda,/dev/sdb"),
}
_HOST_SCHEMES: Final = {name: (_SCHEMES[name][0], "/()", f"{name}://HOST") for name in ("proxmox", "esxi", "libvirt")}
_AUTHORITY: Final = re.compile(
    r"(?:(?P<user>[\w.@\\$-]{1,64})@)?"
    r"(?:(?P<name>\w[\w.-]{0,252})|\[(?P<ipv6>[0-9a-fA-F:.]{2,45})\])"
    r"(?::(?P<port>[0-9]{1,5}))?"
)
_MAX_LENGTH: Final = 2000


class SourceAddress(msgspec.Struct, frozen=True, kw_only=True):
    """Where a source is. ``path`` is the ID or the name of a VM, the path of its vmx file, or devices with commas."""

    platform: Platform
    host: str
    path: str
    user: str = "root"
    port: int = 22

    def __str__(self) -> str:
        scheme = "ssh" if self.platform == "physical" else self.platform
        user = "" if self.user == "root" else f"{self.user}@"
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = "" if self.port == 22 else f":{self.port}"
        return f"{scheme}://{user}{host}{port}/{self.path.removeprefix('/').replace('%', '%25')}"


def parse_source(url: str) -> SourceAddress:
    """Return the parts of an address. Raises Invalid ``import-source-invalid``, which never quotes a password."""
    return _parse(url, _SCHEMES, phrase("the address of the source does not say what to import"))


def parse_host(url: str) -> SourceAddress:
    """Return the parts of an address that names a host with VMs. Raises the errors of ``parse_source``."""
    return _parse(url, _HOST_SCHEMES, phrase("the address of a host must not name a VM"))


def host_of(url: str) -> str:
    """Return a stored address without its path."""
    return "/".join(url.split("/")[:3])


def _parse(url: str, schemes: dict[str, tuple[Platform, str, str]], wrong_path: Message) -> SourceAddress:
    scheme, _, rest = url.strip().partition("://")
    if scheme.lower() not in schemes:
        examples = ", ".join(example for _, _, example in schemes.values())
        raise _refusal(phrase("this kind of source is unknown"), examples)
    platform, pattern, example = schemes[scheme.lower()]
    authority, _, path = rest.partition("/")
    if ":" in authority.rpartition("@")[0]:
        raise _refusal(phrase("the address of a source must not contain a password, because it is stored"), example)
    parts = _AUTHORITY.fullmatch(unquote(authority))
    if not parts or not 0 < int(parts["port"] or 22) < 65536:
        raise _refusal(phrase("the user, host or port in the address of the source is not valid"), example)
    found = len(url) <= _MAX_LENGTH and re.fullmatch(pattern, "/" + unquote(path).lstrip("/"))
    if not found or re.search(r"[\x00-\x1f\x7f]", found[1]):
        raise _refusal(wrong_path, example)
    return SourceAddress(
        platform=platform,
        host=(parts["name"] or parts["ipv6"]).lower(),
        path=found[1].replace(" ", "") if platform == "physical" else found[1],
        user=parts["user"] or "root",
        port=int(parts["port"] or 22),
    )


def _refusal(reason: Message, example: str) -> Invalid:
    return Invalid("import-source-invalid", reason, hint=phrase("write it like this: {example}", example=example))
