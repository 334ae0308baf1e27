"""The addresses at which passkeys work. They come from the public URLs in the database, never from a request."""

from __future__ import annotations

import ipaddress
from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center.service import host_of
from girginosvm.features.access.passkey.records import Site
from girginosvm.state.records import Database

_PUBLIC_URLS: Final = {"panel": "SELECT public_url FROM center", "portal": "SELECT public_url FROM portal"}


def hosts_by_origin(db: Database, site: Site) -> dict[str, str]:
    """Return the public URLs that have a host name, as browsers write an origin, each with that name."""
    origins = sorted(url.lower().rstrip("/").removesuffix(":443") for url in db.column(_PUBLIC_URLS[site]))
    return {origin: host for origin in origins if (host := host_of(origin)) and not _is_ip_address(host)}


def host_at(db: Database, site: Site, origin: str) -> str:
    """Return the host name for a browser at ``origin``. Raises Conflict ``passkey-address`` if that is not public."""
    hosts = hosts_by_origin(db, site)
    if origin in hosts:
        return hosts[origin]
    if hosts:
        raise Conflict("passkey-address", phrase("passkeys do not work at this address; open {url}", url=min(hosts)))
    if site == "portal":
        detail = phrase("passkeys need a host name, and the portal has only an IP address")
        raise Conflict("passkey-address", detail, hint=phrase("contact your provider"))
    detail = phrase("passkeys need a center whose public URL has a host name, and the cluster has none")
    raise Conflict("passkey-address", detail, hint="girginosvm cluster center promote --public-url https://NAME:1997")


def count_unusable(db: Database, site: Site) -> int:
    """Return how many passkeys belong to a host name that is no longer public."""
    hosts = set(hosts_by_origin(db, site).values())
    counts = db.mapping("SELECT host, count(*) FROM passkey WHERE site = ? GROUP BY host", (site,))
    return sum(count for host, count in counts.items() if host not in hosts)


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
